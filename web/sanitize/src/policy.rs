//! What becomes of the value of each allowed attribute, and of each URL.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use percent_encoding::percent_decode_str;
use url::Url;

use crate::{Images, css};

/// Begins the `src` of a remote image in the editor, since ammonia cannot rename attributes. No parsed text has it.
pub(crate) const REMOTE_MARK: char = '\0';

#[derive(Default)]
pub(crate) struct Policy {
    /// `None` for the editor.
    pub(crate) images: Option<Images>,
    pub(crate) has_blocked_images: AtomicBool,
    pub(crate) has_colors: AtomicBool,
    pub(crate) part_references: AtomicUsize,
}

impl Policy {
    pub(crate) fn is_for_editor(&self) -> bool {
        self.images.is_none()
    }

    pub(crate) fn note_color(&self) {
        self.has_colors.store(true, Relaxed);
    }

    /// `None` removes the attribute.
    pub(crate) fn attribute(&self, name: &str, value: &str) -> Option<String> {
        if matches!(name, "color" | "bgcolor" | "text" | "background") {
            self.note_color();
        }
        match name {
            "id" | "name" | "background" | "usemap" if self.is_for_editor() => None,
            "style" => Some(css::attribute(value, self)).filter(|it| !it.is_empty()),
            "src" | "background" => self.image(value),
            "data-remote-src" => absolute(value)
                .filter(|url| self.is_for_editor() && is_remote(url))
                .map(String::from),
            "href" if value.starts_with('#') => (!self.is_for_editor()).then(|| value.to_owned()),
            "href" => absolute(value)
                .filter(|url| LINK_SCHEMES.contains(&url.scheme()))
                .map(String::from),
            _ => Some(value.to_owned()),
        }
    }

    /// The URL to load an image from, if any.
    pub(crate) fn image(&self, text: &str) -> Option<String> {
        let url = absolute(text)?;
        match (url.scheme(), &self.images) {
            ("data", _) => is_raster(url.path()).then(|| url.into()),
            ("cid", None) => Some(text.trim_matches(|it| it <= ' ').to_owned()),
            ("cid", _) if self.part_references.fetch_add(1, Relaxed) >= PART_REFERENCES_MAX => None,
            // RFC 2392 2: the Content-ID is percent-encoded. Many senders do not encode it.
            ("cid", Some(images)) => {
                let id = text.split_once(':')?.1.trim();
                let decoded = percent_decode_str(id).decode_utf8_lossy();
                images.parts.get(id).or_else(|| images.parts.get(&*decoded)).cloned()
            }
            _ if !is_remote(&url) => None,
            (_, None) => Some(format!("{REMOTE_MARK}{url}")),
            (_, Some(images)) if !images.allows_remote => {
                self.has_blocked_images.store(true, Relaxed);
                None
            }
            (_, Some(images)) => {
                let is_ours = |own: Url| own.host() == url.host() && own.port() == url.port();
                (!Url::parse(&images.own_origin).is_ok_and(is_ours)).then(|| url.into())
            }
        }
    }
}

/// A relative URL would lead into our own origin.
fn absolute(text: &str) -> Option<Url> {
    match text.trim_start().strip_prefix("//") {
        Some(rest) => Url::parse(&format!("https://{rest}")).ok(),
        None => Url::parse(text).ok(),
    }
}

fn is_remote(url: &Url) -> bool {
    matches!(url.scheme(), "http" | "https")
}

fn is_raster(data: &str) -> bool {
    let media_type = data
        .split([';', ','])
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase();
    matches!(
        media_type.strip_prefix("image/"),
        Some("png" | "jpeg" | "jpg" | "gif" | "webp" | "avif" | "bmp")
    )
}

pub(crate) const LINK_SCHEMES: &[&str] = &["http", "https", "mailto", "tel", "sms", "ftp", "webcal", "xmpp", "sip"];

/// `cid:` URLs in one document. Each is replaced by a much longer URL.
const PART_REFERENCES_MAX: usize = 20_000;
