//! Collects what a structure lacks, in one pass over a message: headers, decoded sizes and texts.
//!
//! Memory: the wanted headers and texts. Attachments are only counted.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use mime::{Charset, Encoding, Part, TransferDecoder};
use serde_json::Value;

use crate::body::Indexed;

/// The results are keyed by the index of the part. Parts may be asked for in any order.
#[derive(Default)]
pub(crate) struct Content<'a> {
    pending: VecDeque<(usize, Range<u64>, Target<'a>)>,
    pub(crate) headers: BTreeMap<usize, Vec<u8>>,
    pub(crate) sizes: BTreeMap<usize, u64>,
    /// Still encoded, and possibly only the start.
    pub(crate) texts: BTreeMap<usize, Vec<u8>>,
}

enum Target<'a> {
    Header,
    Body {
        counter: Option<Counter<'a>>,
        keep_bytes: usize,
    },
}

/// Finds the decoded size of a body.
enum Counter<'a> {
    /// With the digits since the last `=`. Attachments are large, and counting is faster than decoding.
    Base64(usize),
    Decoder(TransferDecoder<'a>),
}

impl Counter<'_> {
    /// The octets that the next piece adds.
    fn push(&mut self, bytes: &[u8], last: bool) -> usize {
        let digits = match self {
            Self::Base64(digits) => digits,
            Self::Decoder(decoder) => return decoder.push(bytes, last).len(),
        };
        let mut size = 0;
        for byte in bytes {
            // Without branches, which random digits would mispredict.
            let is_digit = ((*byte | 0x20).wrapping_sub(b'a') < 26) | (byte.wrapping_sub(b'/') < 11) | (*byte == b'+');
            *digits += usize::from(is_digit);
            if *byte == b'=' {
                size += std::mem::take(digits) * 3 / 4;
            }
        }
        if last { size + *digits * 3 / 4 } else { size }
    }
}

impl<'a> Content<'a> {
    pub(crate) fn want_header(&mut self, (index, part): Indexed<'a>) {
        self.want(index, part.header_start..part.body_start, Target::Header);
    }

    pub(crate) fn want_body(&mut self, (index, part): Indexed<'a>, size: bool, value_bytes_max: Option<usize>) {
        let counter = (size && is_encoded(part)).then(|| match part.encoding {
            Encoding::Base64 => Counter::Base64(0),
            _ => Counter::Decoder(TransferDecoder::new(&part.encoding)),
        });
        let keep_bytes = value_bytes_max.map_or(0, |max| max.saturating_add(256).saturating_mul(EXPANSION_MAX));
        self.texts.extend(value_bytes_max.map(|_| (index, Vec::new())));
        let end = match counter {
            Some(_) => part.end,
            None => part.end.min(part.body_start.saturating_add(keep_bytes as u64)),
        };
        self.want(index, part.body_start..end, Target::Body { counter, keep_bytes });
    }

    fn want(&mut self, index: usize, range: Range<u64>, target: Target<'a>) {
        if !range.is_empty() {
            let at = self.pending.partition_point(|(_, other, _)| other.start <= range.start);
            self.pending.insert(at, (index, range, target));
        }
    }

    /// The octets that it will keep, and those that it will read.
    pub(crate) fn pending_bytes(&self) -> (usize, usize) {
        self.pending.iter().fold((0, 0), |(kept, read), (_, range, target)| {
            let length = (range.end - range.start) as usize;
            match target {
                Target::Header => (kept + length, read + length),
                Target::Body { keep_bytes, .. } => (kept + length.min(*keep_bytes), read + length),
            }
        })
    }

    /// The end of the last octets that it wants.
    pub(crate) fn end(&self) -> Option<u64> {
        self.pending.iter().map(|(_, range, _)| range.end).max()
    }

    pub(crate) fn position(&self) -> Option<u64> {
        self.pending.front().map(|(_, range, _)| range.start)
    }

    /// Takes octets from [`Self::position`] on.
    pub(crate) fn feed(&mut self, piece: &[u8]) {
        let Some(start) = self.position() else { return };
        let end = start + piece.len() as u64;
        while let Some((index, range, target)) = self.pending.front_mut()
            && (start..end).contains(&range.start)
        {
            let within = (range.start - start) as usize..(range.end.min(end) - start) as usize;
            let bytes = piece.get(within).unwrap_or_default();
            range.start = range.end.min(end);
            match target {
                Target::Header => self.headers.entry(*index).or_default().extend_from_slice(bytes),
                Target::Body { counter, keep_bytes } => {
                    if let Some(counter) = counter {
                        *self.sizes.entry(*index).or_default() += counter.push(bytes, range.is_empty()) as u64;
                    }
                    if let Some(text) = self.texts.get_mut(index) {
                        let rest = bytes.len() + (range.end - range.start) as usize;
                        text.reserve_exact(rest.min(*keep_bytes - text.len()));
                        text.extend_from_slice(bytes.get(..*keep_bytes - text.len()).unwrap_or(bytes));
                    }
                }
            }
            if range.is_empty() {
                self.pending.pop_front();
            }
        }
    }
}

/// The EmailBodyValue of a part whose body starts with `bytes`.
pub(crate) fn body_value(part: &Part, mut bytes: Vec<u8>, bytes_max: usize) -> Value {
    let is_whole = bytes.len() as u64 == part.body_bytes();
    let mut is_problem = matches!(part.encoding, Encoding::Other(_))
        || part.charset().is_some_and(|label| Charset::for_label(label).is_none());
    if is_encoded(part) {
        let decoded = mime::decode_transfer(&bytes, &part.encoding);
        is_problem |= decoded.damaged && is_whole;
        bytes = decoded.bytes;
    }
    let mut text = mime::decode_part_charset(part, &bytes);
    // A replacement character that the sender wrote is no problem.
    let is_verbatim = text.as_bytes() == bytes;
    drop(bytes);
    text = text.replace("\r\n", "\n");
    let is_truncated = text.len() > bytes_max || !is_whole;
    if is_truncated {
        text.truncate(text.floor_char_boundary(bytes_max));
        if part.content_type.sub == "html" {
            text.truncate(open_tag(&text).unwrap_or(text.len()));
        }
        text.shrink_to_fit();
    }
    is_problem |= !is_verbatim && text.contains('\u{fffd}');
    // `json!` would copy the text.
    Value::from_iter([
        ("value", Value::from(text)),
        ("isEncodingProblem", is_problem.into()),
        ("isTruncated", is_truncated.into()),
    ])
}

/// The start of the tag in which the text ends.
fn open_tag(html: &str) -> Option<usize> {
    html.rfind('<').filter(|start| html.rfind('>') < Some(*start))
}

/// RFC 8621 4.1.4: an unknown encoding is treated as none.
fn is_encoded(part: &Part) -> bool {
    matches!(part.encoding, Encoding::Base64 | Encoding::QuotedPrintable)
}

/// Stored octets for one octet of a value: a line end in UTF-16 and quoted-printable, with soft line breaks.
const EXPANSION_MAX: usize = 13;
