//! Erases what a versioned bucket keeps of deleted objects. `object_store` has no calls for versions.
//!
//! Only versions behind a delete marker are erased, each by its id, so a concurrent upload is safe. The markers go last,
//! and only if no version remains: otherwise the object would reappear. Object Lock is never bypassed.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use object_store::client::{HttpRequest, HttpRequestBody, HttpResponse, HttpService};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::Reader;
use quick_xml::events::Event;

use super::{Bucket, Versions, cause};
use crate::{Retained, S3_REQUESTS};

/// The versions of one key.
#[derive(Default)]
struct History {
    /// The latest version is a delete marker.
    is_deleted: bool,
    versions: Vec<String>,
    markers: Vec<String>,
}

/// Where a listing continues: a key and a version id.
type Position = (String, String);

impl Bucket {
    pub(crate) async fn erase_deleted(
        &self,
        prefix: &str,
        is_unused: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Retained, String> {
        let mut retained = Retained::default();
        if !self.transport.is_versioned() {
            return Ok(retained);
        }
        // Old versions may be the administrator's protection against a mistaken or malicious deletion.
        if self.versions != Some(Versions::Erase) {
            retained.is_kept_by_default = self.versions.is_none();
            return Ok(retained);
        }
        let root = format!("{}/", self.prefix);
        let root = root.trim_start_matches('/');
        let (mut histories, mut position) = (BTreeMap::new(), None::<Position>);
        loop {
            let mut query = format!("?versions=&prefix={}{}", encode(root), encode(prefix));
            if let Some((key, id)) = &position {
                query += &format!("&key-marker={}", encode(key));
                if !id.is_empty() {
                    query += &format!("&version-id-marker={}", encode(id));
                }
            }
            let response = self.request(Method::GET, &query).await?;
            if !response.status().is_success() {
                // Some servers name versions, but keep none and cannot list them.
                retained.is_unlisted = response.status() != 501;
                return Ok(retained);
            }
            let page = response.into_body().bytes().await.map_err(|error| cause(&error))?;
            let next = read_page(&String::from_utf8_lossy(&page), &mut histories)
                .filter(|next| next.is_none() || *next != position)
                .ok_or("the listing of versions is malformed")?;
            // The last key may have more versions on the next page.
            let unfinished = next.as_ref().and_then(|_| histories.pop_last());
            let mut erasures = Vec::new();
            for (key, history) in std::mem::replace(&mut histories, unfinished.into_iter().collect()) {
                let name = key.strip_prefix(root).filter(|name| name.starts_with(prefix));
                // A URL with a dot segment would name another key.
                if history.is_deleted && name.is_some_and(|name| crate::is_name(name) && is_unused(name)) {
                    erasures.push(self.erase(key, history));
                }
            }
            let kept: Vec<u64> = stream::iter(erasures)
                .buffer_unordered(S3_REQUESTS)
                .try_collect()
                .await?;
            retained.versions += kept.iter().sum::<u64>();
            if next.is_none() {
                return Ok(retained);
            }
            position = next;
        }
    }

    /// Returns how many versions the bucket refuses to erase.
    async fn erase(&self, key: String, history: History) -> Result<u64, String> {
        let mut kept = 0;
        for id in &history.versions {
            kept += u64::from(!self.delete_version(&key, id).await?);
        }
        for id in &history.markers {
            // While versioning is suspended, a new upload takes over the id `null`.
            if kept == 0 && id != "null" {
                self.delete_version(&key, id).await?;
            }
        }
        Ok(kept)
    }

    /// Whether the version is gone. Servers differ in the status with which they protect one.
    async fn delete_version(&self, key: &str, id: &str) -> Result<bool, String> {
        let target = format!("/{}?versionId={}", encode(key).replace("%2F", "/"), encode(id));
        let status = self.request(Method::DELETE, &target).await?.status();
        Ok(status.is_success() || status == 404)
    }

    async fn request(&self, method: Method, target: &str) -> Result<HttpResponse, String> {
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = method;
        *request.uri_mut() = format!("{}{target}", self.url)
            .parse()
            .map_err(|_| "the URL of a version is invalid")?;
        self.transport.call(request).await.map_err(|error| cause(&error))
    }
}

/// Adds a page of `ListObjectVersions`, and returns where the next one starts. `None` if it is malformed.
fn read_page(xml: &str, histories: &mut BTreeMap<String, History>) -> Option<Option<Position>> {
    let (mut reader, mut fields) = (Reader::from_str(xml), BTreeMap::new());
    loop {
        match reader.read_event().ok()? {
            Event::Start(start) => {
                if let Some(name) = FIELDS.into_iter().find(|name| *name == start.local_name().as_ref()) {
                    let text = reader.read_text(start.name()).ok()?;
                    fields.insert(name, quick_xml::escape::unescape(&text).ok()?.into_owned());
                }
            }
            Event::End(end) => match end.local_name().as_ref() {
                kind @ ("Version" | "DeleteMarker") => {
                    let history = histories.entry(fields.remove("Key")?).or_default();
                    let id = fields.remove("VersionId").filter(|id| !id.is_empty())?;
                    let is_latest = fields.remove("IsLatest").as_deref() == Some("true");
                    if is_latest {
                        history.is_deleted = kind == "DeleteMarker";
                    }
                    match kind {
                        "Version" => history.versions.push(id),
                        _ => history.markers.push(id),
                    }
                }
                "ListVersionsResult" | "ListObjectVersionsResult" | "ListBucketResult" => break,
                _ => {}
            },
            Event::Eof => return None,
            _ => {}
        }
    }
    if fields.remove("IsTruncated").as_deref() != Some("true") {
        return Some(None);
    }
    Some(Some((
        fields.remove("NextKeyMarker")?,
        fields.remove("NextVersionIdMarker").unwrap_or_default(),
    )))
}

/// Escapes all but unreserved characters, as signatures require.
fn encode(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

const FIELDS: [&str; 6] = [
    "Key",
    "VersionId",
    "IsLatest",
    "IsTruncated",
    "NextKeyMarker",
    "NextVersionIdMarker",
];
