//! Erases what a versioned bucket keeps of deleted objects. `object_store` has no calls for versions.
//!
//! Only versions behind a delete marker are erased, each by its id, so a concurrent upload is safe. The markers go last,
//! and only if no version remains: otherwise the object would reappear. Object Lock is never bypassed.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use object_store::client::{HttpRequest, HttpRequestBody, HttpResponse, HttpService};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use xml::{Element, Options, Reader};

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
fn read_page(page: &str, histories: &mut BTreeMap<String, History>) -> Option<Option<Position>> {
    let mut reader = Reader::new(page, OPTIONS);
    let root = reader.read_element(&mut |_, _| Ok(true)).ok()?;
    if !["ListVersionsResult", "ListObjectVersionsResult", "ListBucketResult"].contains(&root.name.as_str()) {
        return None;
    }
    for entry in root.subtree() {
        let is_marker = entry.name == "DeleteMarker";
        if is_marker || entry.name == "Version" {
            let history = histories.entry(field(entry, "Key")?).or_default();
            let id = field(entry, "VersionId")?;
            if field(entry, "IsLatest").as_deref() == Some("true") {
                history.is_deleted = is_marker;
            }
            match is_marker {
                true => history.markers.push(id),
                false => history.versions.push(id),
            }
        }
    }
    if field(&root, "IsTruncated").as_deref() != Some("true") {
        return Some(None);
    }
    let id = field(&root, "NextVersionIdMarker").unwrap_or_default();
    Some(Some((field(&root, "NextKeyMarker")?, id)))
}

fn field(parent: &Element, name: &str) -> Option<String> {
    Some(parent.child(name)?.text.clone()).filter(|text| !text.is_empty())
}

/// Escapes all but unreserved characters, as signatures require.
fn encode(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// A page has 1,000 versions of about a dozen elements.
const OPTIONS: Options = Options {
    nodes_max: 500_000,
    ..Options::LENIENT
};
