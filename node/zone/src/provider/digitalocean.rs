//! DigitalOcean's API v2: one request for each record.

use async_trait::async_trait;
use hickory_proto::rr::{RData, RecordType};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::http::{Http, join_fields, split_fields};
use super::{Api, Change, Listing, Row, UpdateError};
use crate::record::{Entry, unquote};

pub(super) const ENDPOINT: &str = "https://api.digitalocean.com/v2";
/// Of a TXT record with its quotes. A DKIM key of RSA-2048 fits.
const TXT_BYTES_MAX: usize = 509;

pub(super) struct DigitalOcean {
    http: Http,
    path: String,
}

#[derive(Deserialize)]
struct Page {
    domain_records: Vec<Record>,
    #[serde(default)]
    links: Value,
}

#[derive(Deserialize)]
struct Record {
    id: u64,
    name: String,
    r#type: String,
    ttl: u32,
    #[serde(flatten)]
    rest: Value,
}

impl DigitalOcean {
    pub(super) fn new(http: Http, zone: &str) -> Self {
        Self {
            http,
            path: format!("/domains/{zone}/records"),
        }
    }
}

#[async_trait]
impl Api for DigitalOcean {
    async fn list(&mut self, zone: &mut Listing) -> Result<(), UpdateError> {
        for number in 1.. {
            let page: Page = self
                .http
                .get(&format!("{}?per_page=200&page={number}", self.path))
                .await?;
            for Record {
                id,
                name,
                r#type: kind,
                ttl,
                rest,
            } in page.domain_records
            {
                let (id, value) = (id.to_string(), join_fields(&kind, &rest, fields(&kind)));
                zone.add(
                    &zone.absolute(&name),
                    &kind,
                    Row {
                        id,
                        ttl,
                        value,
                        ..Row::default()
                    },
                );
            }
            if !page.links.pointer("/pages/next").is_some_and(Value::is_string) {
                break;
            }
        }
        Ok(())
    }

    async fn apply(&self, changes: &[Change]) -> Result<(), UpdateError> {
        let path = |row: &Row| format!("{}/{}", self.path, row.id);
        for change in changes {
            // A new value overwrites an old one, so that the name never has both or neither.
            let mut removed = change.removed.iter();
            for value in &change.added {
                match removed.next() {
                    Some(row) => self.http.call("PUT", &path(row), record(change, value)?).await?,
                    None => self.http.call("POST", &self.path, record(change, value)?).await?,
                };
            }
            for row in removed {
                self.http.call("DELETE", &path(row), Value::Null).await?;
            }
            for row in &change.retimed {
                self.http.call("PUT", &path(row), record(change, &row.value)?).await?;
            }
        }
        Ok(())
    }

    fn ttl_min(&self) -> u32 {
        30
    }

    fn supports(&self, entry: &Entry) -> bool {
        supports(entry)
    }
}

/// One record that DigitalOcean refuses would hold up all changes behind it.
pub(super) fn supports(entry: &Entry) -> bool {
    match &entry.data {
        RData::A(_) | RData::AAAA(_) | RData::CNAME(_) | RData::NS(_) => true,
        RData::MX(mx) => !mx.exchange.is_root(),
        RData::SRV(srv) => srv.port != 0 && !srv.target.is_root(),
        RData::CAA(_) => !entry.value.contains(';'),
        RData::TXT(text) => {
            let mut bytes = text.txt_data.iter().flat_map(|string| string.iter());
            entry.zone_value().len() <= TXT_BYTES_MAX && !bytes.any(|byte| *byte == b'\\')
        }
        _ => false,
    }
}

fn record(change: &Change, value: &str) -> Result<Value, UpdateError> {
    let kind = change.kind.to_string();
    let mut record = match change.kind {
        RecordType::TXT => Map::from_iter([("data".to_owned(), unquote(value)?.into())]),
        _ => split_fields(value, fields(&kind)),
    };
    // It wants an issuer's name with the final dot, and lists it without.
    if change.kind == RecordType::CAA
        && record.get("tag").is_some_and(|tag| tag != "iodef")
        && let Some(Value::String(issuer)) = record.get_mut("data")
    {
        issuer.push('.');
    }
    let common = [
        ("name", json!(change.relative)),
        ("type", json!(kind)),
        ("ttl", json!(change.ttl)),
    ];
    record.extend(common.map(|(key, value)| (key.to_owned(), value)));
    Ok(record.into())
}

/// The fields of a type in the order of a zone file.
fn fields(kind: &str) -> &'static [&'static str] {
    match kind {
        "MX" => &["priority", "data"],
        "SRV" => &["priority", "weight", "port", "data"],
        "CAA" => &["flags", "tag", "data"],
        _ => &["data"],
    }
}
