//! Sorts a message's parts into body and attachments (RFC 8621 4.1.4).

use mime::{Kind, Part, Structure};

use crate::header;

/// Whether the message has an attachment other than a signature or a resource of its HTML.
#[must_use]
pub fn has_attachment(structure: &Structure) -> bool {
    Body::of(structure).has_attachment()
}

/// A part with its index in the structure, which is its `partId`.
pub(crate) type Indexed<'a> = (usize, &'a Part);

pub(crate) struct Body<'a> {
    structure: &'a Structure,
    children: Vec<Vec<u32>>,
    /// The parts in order, except for those inside attached messages.
    pub(crate) all: Vec<Indexed<'a>>,
    pub(crate) text: Vec<Indexed<'a>>,
    pub(crate) html: Vec<Indexed<'a>>,
    pub(crate) attachments: Vec<Indexed<'a>>,
}

/// The renditions to which the parts of a multipart belong.
#[derive(Clone, Copy)]
struct Branch {
    text: bool,
    html: bool,
    in_alternative: bool,
}

impl<'a> Body<'a> {
    pub(crate) fn of(structure: &'a Structure) -> Self {
        let [all, text, html, attachments] = <[Vec<_>; 4]>::default();
        let mut body = Self {
            structure,
            children: structure.child_lists(),
            all,
            text,
            html,
            attachments,
        };
        let root = structure.root().map(|root| (0, root));
        body.sort(
            root.as_slice(),
            "mixed",
            Branch {
                text: true,
                html: true,
                in_alternative: false,
            },
        );
        body
    }

    pub(crate) fn children(&self, index: usize) -> Vec<Indexed<'a>> {
        let indexes = self
            .children
            .get(index)
            .into_iter()
            .flatten()
            .map(|child| *child as usize);
        indexes
            .filter_map(|child| Some((child, self.structure.parts.get(child)?)))
            .collect()
    }

    pub(crate) fn has_attachment(&self) -> bool {
        self.attachments.iter().any(|(_, part)| {
            let parent = part.parent.and_then(|parent| self.structure.parts.get(parent as usize));
            let is_in = |subtype| parent.is_some_and(|parent| parent.content_type.sub == subtype);
            let is_embedded = match disposition(part) {
                Some("attachment") => false,
                _ if is_in("related") => part.content_id.is_some() || part.location.is_some(),
                _ => is_in("alternative") && part.is_text() && part.content_type.sub != "calendar",
            };
            !(is_embedded || is_in("signed") && part.content_type.sub.ends_with("-signature"))
        })
    }

    /// The scanner limits the depth.
    fn sort(&mut self, parts: &[Indexed<'a>], subtype: &str, mut branch: Branch) {
        let is_alternative = subtype == "alternative";
        branch.in_alternative |= is_alternative;
        let (text_start, html_start) = (self.text.len(), self.html.len());
        for (position, &item @ (index, part)) in parts.iter().enumerate() {
            self.all.push(item);
            let kind = &part.content_type;
            if part.kind == Kind::Multipart {
                self.sort(&self.children(index), &kind.sub, branch);
                continue;
            }
            let (is_plain, is_html) = (kind.is("text", "plain"), kind.is("text", "html"));
            let is_media = matches!(kind.main.as_str(), "image" | "audio" | "video");
            let is_inline = disposition(part) != Some("attachment")
                && (is_plain || is_html || is_media)
                && (position == 0 || subtype != "related" && (is_media || name(part, None).is_none()));
            let (to_text, to_html) = if !is_inline {
                (false, false)
            } else if is_alternative {
                (is_plain && branch.text, is_html && branch.html)
            } else {
                branch.text &= !(branch.in_alternative && is_html);
                branch.html &= !(branch.in_alternative && is_plain);
                (branch.text, branch.html)
            };
            self.text.extend(to_text.then_some(item));
            self.html.extend(to_html.then_some(item));
            let is_shown = if is_media {
                to_text && to_html
            } else {
                to_text || to_html
            };
            self.attachments.extend((!is_shown).then_some(item));
        }
        // The only alternative serves as both renditions.
        if is_alternative && branch.text && branch.html {
            if self.text.len() == text_start {
                self.text.extend(self.html.iter().skip(html_start));
            } else if self.html.len() == html_start {
                self.html.extend(self.text.iter().skip(text_start));
            }
        }
    }
}

pub(crate) fn disposition(part: &Part) -> Option<&str> {
    Some(part.disposition.as_ref()?.kind.as_str()).filter(|kind| !kind.is_empty())
}

/// The file name. `charset` is the guess for octets that are not UTF-8.
pub(crate) fn name(part: &Part, charset: Option<&[u8]>) -> Option<String> {
    let read = |parameters: &[mime::Parameter], key: &str, decoded: Option<String>| {
        let plain = parameters.iter().find(|parameter| parameter.name == key);
        let name = match (decoded?, plain) {
            (name, Some(plain)) if name.contains(['\u{fffd}', '\u{1b}']) => header::text(&plain.value, charset),
            (name, _) => header::normalize(name),
        };
        (!name.is_empty()).then_some(name)
    };
    let (disposition, kind) = (part.disposition.as_ref(), &part.content_type);
    disposition
        .and_then(|field| read(&field.parameters, "filename", field.parameter_text("filename")))
        .or_else(|| read(&kind.parameters, "name", kind.parameter_text("name")))
}
