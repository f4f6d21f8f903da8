//! Amazon Route 53's API of 2013-04-01: RRsets in XML, changed in atomic batches, signed with Signature Version 4.

use std::time::Duration;

use async_trait::async_trait;
use core_types::calendar::UtcTime;
use core_types::hex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use url::Url;
use xml::{Element, Options, Reader, escape};

use super::http::Http;
use super::{Api, Change, Listing, UpdateError};
use crate::record::plain;

pub(super) const ENDPOINT: &str = "https://route53.amazonaws.com";
const VERSION: &str = "2013-04-01";
/// All but the unreserved characters of RFC 3986 2.3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const THROTTLING_CODES: [&str; 2] = ["Throttling", "PriorRequestNotComplete"];
/// An account may send five requests a second.
const THROTTLING_PAUSE: Duration = Duration::from_secs(2);
/// A page has 300 RRsets of up to 400 records, with two elements each.
const OPTIONS: Options = Options {
    nodes_max: 500_000,
    ..Options::LENIENT
};

pub(super) struct Route53 {
    http: Http,
    /// When the session began, in seconds since 1970.
    now: u32,
    path: String,
}

impl Route53 {
    pub(super) fn new(http: Http, now: u32) -> Self {
        Self {
            http,
            now,
            path: String::new(),
        }
    }

    /// The parameters of a query must be sorted by name.
    async fn call(&self, method: &str, path: &str, body: String) -> Result<String, UpdateError> {
        let url = Url::parse(&format!("{}{path}", self.http.endpoint)).map_err(|_| UpdateError::Malformed)?;
        let (time, authorization) = sign(&self.http.secret, self.now, method, &url, &body);
        let headers = [
            ("x-amz-date", time.as_str()),
            ("authorization", &authorization),
            ("content-type", "application/xml"),
        ];
        let response = self.http.send(method, path, &headers, body).await?;
        // It throttles with status 400, not 429.
        let code = || field(&parse(&String::from_utf8_lossy(response.body()))?, "Code");
        if response.status() == 400 && code().is_ok_and(|code| THROTTLING_CODES.contains(&code.as_str())) {
            return Err(UpdateError::Throttled(THROTTLING_PAUSE));
        }
        let response = self.http.accept(method, response)?;
        String::from_utf8(response.into_body().into()).map_err(|_| UpdateError::Malformed)
    }

    /// The id of the public hosted zone, as `/hostedzone/ID`.
    async fn find_zone(&self, name: &str) -> Result<String, UpdateError> {
        let path = format!("/{VERSION}/hostedzonesbyname?dnsname={name}");
        let page = parse(&self.call("GET", &path, String::new()).await?)?;
        let mut found = Vec::new();
        for zone in elements(&page, "HostedZone") {
            if field(zone, "Name")?.trim_end_matches('.') == name && texts(zone, "PrivateZone") != ["true"] {
                found.push(field(zone, "Id")?);
            }
        }
        match found.len() {
            0 | 1 => found.pop().ok_or(UpdateError::NoZone),
            _ => Err(
                "it has several public hosted zones of this name: delete the unused ones"
                    .to_owned()
                    .into(),
            ),
        }
    }
}

#[async_trait]
impl Api for Route53 {
    async fn list(&mut self, zone: &mut Listing) -> Result<(), UpdateError> {
        self.path = format!("/{VERSION}{}/rrset", self.find_zone(&plain(&zone.apex)).await?);
        let mut path = self.path.clone();
        loop {
            let page = parse(&self.call("GET", &path, String::new()).await?)?;
            for set in elements(&page, "ResourceRecordSet") {
                let (name, kind) = (field(set, "Name")?.replace("\\052", "*"), field(set, "Type")?);
                let special = [
                    "AliasTarget",
                    "SetIdentifier",
                    "HealthCheckId",
                    "TrafficPolicyInstanceId",
                ];
                if special.iter().any(|name| set.child(name).is_some()) {
                    zone.special.extend(Listing::key(&name, &kind));
                    continue;
                }
                let ttl = field(set, "TTL")?.parse().map_err(|_| UpdateError::Malformed)?;
                for listed in texts(set, "Value") {
                    // A host name is absolute even without the final dot.
                    let value = super::http::with_final_dot(&kind, convert_escapes(&listed, 8));
                    zone.add(
                        &name,
                        &kind,
                        super::Row {
                            id: listed,
                            ttl,
                            value,
                            ..Default::default()
                        },
                    );
                }
            }
            if field(&page, "IsTruncated")? != "true" {
                return Ok(());
            }
            let mut query = Vec::new();
            for (key, tag) in [
                ("identifier", "NextRecordIdentifier"),
                ("name", "NextRecordName"),
                ("type", "NextRecordType"),
            ] {
                query.extend(
                    texts(&page, tag)
                        .pop()
                        .map(|value| format!("{key}={}", utf8_percent_encode(&value, ESCAPED))),
                );
            }
            path = format!("{}?{}", self.path, query.join("&"));
        }
    }

    async fn apply(&self, changes: &[Change]) -> Result<(), UpdateError> {
        let mut xml = String::new();
        for change in changes {
            // A deletion must name the RRset exactly, so the batch fails if someone else has just changed it.
            let ttl = change.before().next().map_or(0, |row| row.ttl);
            xml += &action("DELETE", change, ttl, change.before().map(|row| row.id.clone()));
            let staying = change.kept.iter().chain(&change.retimed).map(|row| row.id.clone());
            let added = change.added.iter().map(|value| convert_escapes(value, 10));
            xml += &action("CREATE", change, change.ttl, staying.chain(added));
        }
        let body = format!(
            "<ChangeResourceRecordSetsRequest xmlns=\"{ENDPOINT}/doc/{VERSION}/\">\
             <ChangeBatch><Changes>{xml}</Changes></ChangeBatch></ChangeResourceRecordSetsRequest>"
        );
        self.call("POST", &format!("{}/", self.path), body).await.map(drop)
    }

    fn ttl_min(&self) -> u32 {
        0
    }
}

fn action(action: &str, change: &Change, ttl: u32, values: impl Iterator<Item = String>) -> String {
    let record = |value: String| format!("<ResourceRecord><Value>{}</Value></ResourceRecord>", escape(&value));
    let (records, Change { name, kind, .. }) = (String::from_iter(values.map(record)), change);
    if records.is_empty() {
        return records;
    }
    format!(
        "<Change><Action>{action}</Action><ResourceRecordSet><Name>{name}.</Name><Type>{kind}</Type><TTL>{ttl}</TTL>\
         <ResourceRecords>{records}</ResourceRecords></ResourceRecordSet></Change>"
    )
}

/// Route 53 writes `\DDD` in octal, and RFC 1035 5.1 in decimal. Converts from `radix` to the other one.
pub(super) fn convert_escapes(mut rest: &str, radix: u32) -> String {
    let mut converted = String::new();
    while let Some((before, after)) = rest.split_once('\\') {
        let (escaped, length) = match after.get(..3).and_then(|digits| u8::from_str_radix(digits, radix).ok()) {
            Some(byte) if radix == 8 => (format!("{byte:03}"), 3),
            Some(byte) => (format!("{byte:03o}"), 3),
            None if after.starts_with('\\') => ("\\".to_owned(), 1),
            None => (String::new(), 0),
        };
        converted += &format!("{before}\\{escaped}");
        rest = after.get(length..).unwrap_or_default();
    }
    converted + rest
}

/// The values of `X-Amz-Date` and `Authorization`.
pub(super) fn sign(key: &str, now: u32, method: &str, url: &Url, body: &str) -> (String, String) {
    let (id, secret) = key.split_once(':').unwrap_or_default();
    let now = UtcTime::from_unix_seconds(now.into());
    let day = format!("{}{:02}{:02}", now.year, now.month, now.day);
    let time = format!("{day}T{:02}{:02}{:02}Z", now.hour, now.minute, now.second);
    let hash = |text: &str| hex::encode(digest::digest(&digest::SHA256, text.as_bytes()).as_ref());
    let (host, path, query) = (url.authority(), url.path(), url.query().unwrap_or_default());
    let request = format!(
        "{method}\n{path}\n{query}\nhost:{host}\nx-amz-date:{time}\n\nhost;x-amz-date\n{}",
        hash(body)
    );
    let scope = format!("{day}/us-east-1/route53/aws4_request");
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hash(&request));
    let mac = |key: Vec<u8>, part: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes())
            .as_ref()
            .to_vec()
    };
    let signature = hex::encode(&mac(
        scope.split('/').fold(format!("AWS4{secret}").into_bytes(), mac),
        &text,
    ));
    (
        time,
        format!("AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders=host;x-amz-date, Signature={signature}"),
    )
}

fn parse(text: &str) -> Result<Element, UpdateError> {
    let root = Reader::new(text, OPTIONS).read_element(&mut |_, _| Ok(true));
    root.map_err(|_| UpdateError::Malformed)
}

/// The elements of this name, at any depth.
fn elements<'a>(root: &'a Element, name: &str) -> Vec<&'a Element> {
    root.subtree().into_iter().filter(|it| it.name == name).collect()
}

fn texts(root: &Element, name: &str) -> Vec<String> {
    elements(root, name).iter().map(|it| it.text.clone()).collect()
}

fn field(root: &Element, name: &str) -> Result<String, UpdateError> {
    texts(root, name).into_iter().next().ok_or(UpdateError::Malformed)
}
