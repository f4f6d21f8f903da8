//! Reads the members of a folder from the response to PROPFIND (RFC 4918 9.1). Declared entities are not expanded.

use percent_encoding::percent_decode_str;
use serde::Serialize;
use xml::{Options, Reader};

use crate::api::Upload;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    name: String,
    is_folder: bool,
    size: Option<u64>,
    media_type: String,
    /// The number of segments in its URL.
    #[serde(skip)]
    level: usize,
}

pub(super) const REQUEST: &str = r#"<?xml version="1.0" encoding="utf-8"?>
<propfind xmlns="DAV:"><prop><resourcetype/><getcontentlength/><getcontenttype/></prop></propfind>"#;

/// `None` unless the body is a complete `multistatus`.
pub(super) fn parse(body: &Upload) -> Option<Vec<Entry>> {
    let document = String::from_utf8_lossy(&body.bytes);
    let (mut entries, mut entry) = (Vec::new(), Entry::default());
    let root = Reader::new(&document, Options::LENIENT).read_element(&mut |element, ancestors| {
        let text = element.text.trim();
        match (ancestors.len(), element.name.as_str()) {
            (1, "response") if entry.level > 0 => entries.push(std::mem::take(&mut entry)),
            (2, "href") => entry.locate(text),
            (4, "getcontentlength") => entry.size = text.parse().ok(),
            (4, "getcontenttype") => entry.media_type = text.split(';').next().unwrap_or(text).trim().to_owned(),
            (5, "collection") => entry.is_folder = true,
            _ => {}
        }
        Ok(false)
    });
    root.ok().filter(|root| root.name == "multistatus")?;
    // The folder itself is listed too. Behind a proxy, its URL may differ from the one that was asked for.
    let own = entries.iter().map(|entry| entry.level).min()?;
    entries.retain(|entry| entry.level > own);
    Some(entries)
}

impl Entry {
    fn locate(&mut self, href: &str) {
        let mut segments = href.trim_end_matches('/').rsplit('/');
        self.name = percent_decode_str(segments.next().unwrap_or_default())
            .decode_utf8_lossy()
            .into_owned();
        self.level = segments.count() + 1;
    }
}
