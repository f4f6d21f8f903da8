//! The names by which the HTML of a message refers to its other parts (RFC 2392, RFC 2557).

use std::collections::BTreeMap;

use mime::{Kind, Part, Structure};

use crate::{body, header};

/// The index of the part for each Content-ID, Content-Location and file name, in this order of precedence.
///
/// Of parts with the same name, the one that shares the innermost multipart with the HTML counts.
#[must_use]
pub fn resources(structure: &Structure, html_index: usize) -> BTreeMap<String, usize> {
    let parent = |index: &usize| Some(structure.parts.get(*index)?.parent? as usize);
    let ancestors = |index: usize| std::iter::successors(parent(&index), parent);
    let distances = BTreeMap::from_iter(ancestors(html_index).zip(0_usize..));
    let mut parts = Vec::from_iter(structure.parts.iter().enumerate());
    parts.retain(|(_, part)| part.kind == Kind::Leaf);
    parts.sort_by_cached_key(|(index, _)| {
        let distance = ancestors(*index).find_map(|ancestor| distances.get(&ancestor).copied());
        (distance.unwrap_or(usize::MAX), *index < html_index)
    });
    let charset = structure.text_charset();
    let mut found = BTreeMap::new();
    for kind in 0..3 {
        for (index, part) in &parts {
            let name = match kind {
                0 => content_id(part),
                1 => location(part),
                _ => body::name(part, charset).filter(|_| !part.is_text()),
            };
            if let Some(name) = name {
                found.entry(name).or_insert(*index);
            }
        }
    }
    found
}

/// A `base` element for the Content-Location of an HTML part (RFC 2557 5), or nothing.
///
/// Append it to the HTML, so that the sender's own element comes first.
#[must_use]
pub fn base_element(part: &Part) -> String {
    let url = location(part).filter(|url| url.starts_with("http://") || url.starts_with("https://"));
    url.map(|url| format!("<base href=\"{}\">", xml::escape_html(&url)))
        .unwrap_or_default()
}

/// RFC 2557 4.4: a long URL is folded.
pub(crate) fn location(part: &Part) -> Option<String> {
    Some(header::text(part.location.as_ref()?, None).split_whitespace().collect())
}

fn content_id(part: &Part) -> Option<String> {
    let id = String::from_utf8_lossy(part.content_id.as_ref()?);
    Some(id.trim().trim_matches(['<', '>']).to_owned())
}
