//! The thread of a message, as a function of that message alone (RFC 8621 3).
//!
//! Clients store these ids, and nodes of different versions must agree on them. The function must never change.

use std::fmt;

use mime::{Envelope, Structure};

/// A hash of the conversation's first message id and of its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ThreadId(pub u64);

impl ThreadId {
    /// The thread of a message.
    #[must_use]
    pub fn of(structure: &Structure) -> Self {
        let none = Envelope::default();
        let envelope = structure.envelope().unwrap_or(&none);
        let subject = envelope.subject.as_deref().unwrap_or_default();
        let mut hasher = blake3::Hasher::new();
        hasher.update(topic(&mime::decode_header_text_in(subject, structure.text_charset())).as_bytes());
        hasher.update(b"\n");
        let root = structure.references.first().map(Vec::as_slice);
        match root
            .or_else(|| first_id(envelope.in_reply_to.as_deref()?))
            .or_else(|| first_id(envelope.message_id.as_deref()?))
        {
            // The structure has lost the oldest references, so the first one differs in each reply.
            Some(_) if structure.references.len() >= REFERENCES_KEPT => {}
            Some(root) => {
                hasher.update(root);
            }
            None => {
                hasher
                    .update(subject)
                    .update(envelope.date.as_deref().unwrap_or_default());
                for address in &envelope.from {
                    if let mime::Address::Mailbox { mailbox, host, .. } = address {
                        hasher.update(mailbox).update(host);
                    }
                }
            }
        }
        Self::from_bytes(hasher.finalize().as_bytes())
    }

    /// The inverse of `to_string`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let id = Self(u64::from_str_radix(text.strip_prefix('T')?, 16).ok()?);
        (id.to_string() == text).then_some(id)
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        Self(u64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_default()))
    }
}

impl fmt::Display for ThreadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "T{:016x}", self.0)
    }
}

/// Some programs leave out the angle brackets.
fn first_id(field: &[u8]) -> Option<&[u8]> {
    let bare = Some(field.trim_ascii()).filter(|id| id.contains(&b'@') && !id.contains(&b' '));
    mime::message_ids(field)
        .map(<[u8]>::trim_ascii)
        .find(|id| !id.is_empty())
        .or(bare)
}

/// What replies keep of a subject: the text after its last colon, without tags in brackets and without white space.
/// That drops `Re:` and `Fwd:` in every language.
fn topic(subject: &str) -> String {
    let (mut topic, mut depth) = (String::new(), 0_usize);
    for char in mime::base_subject(subject).0.chars() {
        match char {
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            _ if depth > 0 || char.is_whitespace() => {}
            ':' => topic.clear(),
            _ => topic.push(char),
        }
    }
    topic
}

const REFERENCES_KEPT: usize = 100;
const _: () = assert!(REFERENCES_KEPT <= core_types::limits::MIME_REFERENCES_MAX);
