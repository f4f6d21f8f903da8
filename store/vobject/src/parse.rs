//! Unfolds content lines and nests them into components, without interpreting values.

use std::borrow::Cow;

use core_types::limits::{VOBJECT_BYTES_MAX, VOBJECT_PARTS_MAX};
use mime::{Encoding, decode_body, decode_charset};

use crate::error::excerpt;
use crate::{Component, Error, Parameter, Property};

/// How to treat what the current formats do not allow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Strict,
    /// Decodes quoted-printable and charsets, and takes a malformed line for more of the previous value.
    Import,
}

/// Reads exactly one component.
pub(crate) fn parse(bytes: &[u8], mode: Mode, first_line: usize) -> Result<Component, Error> {
    if bytes.len() > VOBJECT_BYTES_MAX {
        return Err(Error::TooLarge);
    }
    let mut lines = Lines::new(bytes, mode);
    lines.number = first_line;
    let mut open: Vec<Component> = Vec::new();
    let mut part_count = 0;
    while let Some(line) = lines.next() {
        let invalid = |what: &str| {
            let text = excerpt(&String::from_utf8_lossy(&line.bytes));
            Err(Error::Invalid(format!("line {} {what}: {text:?}", line.number)))
        };
        if let Some(name) = line.delimiter("BEGIN:") {
            if open.len() == DEPTH_MAX {
                return invalid("is nested too deeply");
            }
            open.push(Component::new(&name));
        } else if let Some(name) = line.delimiter("END:") {
            let Some(closed) = open.pop().filter(|closed| closed.name == name) else {
                return invalid("does not match the last BEGIN");
            };
            match open.last_mut() {
                Some(parent) => parent.components.push(closed),
                None if lines.next().is_some() => return invalid("ends the object, but more text follows"),
                None => return Ok(closed),
            }
        } else {
            let Some(component) = open.last_mut() else {
                return invalid("is not BEGIN:VCALENDAR or BEGIN:VCARD");
            };
            match (line.property(mode), component.properties.last_mut()) {
                (Some(property), _) => {
                    part_count += property.parameters.len();
                    component.push(property);
                }
                (None, Some(previous)) if mode == Mode::Import && !SINGLE_LINE.contains(&previous.name.as_str()) => {
                    previous.value.push('\n');
                    previous.value.push_str(&decode_charset(&line.bytes, None));
                }
                (None, _) => return invalid("is not of the form NAME:value"),
            }
        }
        part_count += 1;
        if part_count > VOBJECT_PARTS_MAX {
            return Err(Error::TooLarge);
        }
    }
    Err(Error::Invalid(match open.last() {
        Some(component) => format!("END:{} is missing", excerpt(&component.name)),
        None => "it is empty".to_owned(),
    }))
}

/// An unfolded line.
pub(crate) struct Line<'a> {
    pub(crate) number: usize,
    /// Where it starts in the input.
    pub(crate) offset: usize,
    pub(crate) bytes: Cow<'a, [u8]>,
}

impl Line<'_> {
    /// The name of the component, if the line is its BEGIN or END.
    pub(crate) fn delimiter(&self, prefix: &str) -> Option<String> {
        let (start, name) = self.bytes.split_at_checked(prefix.len())?;
        let name = start.eq_ignore_ascii_case(prefix.as_bytes()).then_some(name)?;
        parse_name(name).map(str::to_ascii_uppercase)
    }

    /// Whether it is UTF-8, or names its charset.
    pub(crate) fn has_known_charset(&self) -> bool {
        str::from_utf8(&self.bytes).is_ok()
            || parse_head(&self.bytes).is_some_and(|(head, _)| head.parameter("CHARSET").is_some())
    }

    pub(crate) fn property(&self, mode: Mode) -> Option<Property> {
        let (mut property, value) = parse_head(&self.bytes)?;
        if mode == Mode::Strict {
            property.value = decode_charset(value, None);
            return Some(property);
        }
        let charset = property.parameter("CHARSET");
        let charset = charset.as_deref().map(str::as_bytes);
        property.value = if property.has_parameter("ENCODING", QUOTED_PRINTABLE) {
            decode_body(value, &Encoding::QuotedPrintable, charset)
        } else {
            // A file that was saved again as Unicode keeps its old labels.
            decode_charset(
                value,
                charset.filter(|_| value.is_ascii() || str::from_utf8(value).is_err()),
            )
        };
        property.remove_parameter("CHARSET");
        if [QUOTED_PRINTABLE, "8BIT", "7BIT"]
            .iter()
            .any(|name| property.has_parameter("ENCODING", name))
        {
            property.remove_parameter("ENCODING");
        }
        Some(property)
    }
}

/// The lines that are not blank. They are unfolded as bytes, because some programs fold inside a character.
#[derive(Clone)]
pub(crate) struct Lines<'a> {
    input_bytes: usize,
    rest: &'a [u8],
    number: usize,
    mode: Mode,
}

impl<'a> Lines<'a> {
    pub(crate) fn new(input: &'a [u8], mode: Mode) -> Self {
        Self {
            input_bytes: input.len(),
            rest: input,
            number: 1,
            mode,
        }
    }

    /// Where the next line starts in the input.
    pub(crate) fn offset(&self) -> usize {
        self.input_bytes - self.rest.len()
    }

    /// Takes a physical line and the line breaks after it, and counts those.
    fn physical(&mut self) -> (&'a [u8], usize) {
        let (line, rest) = split_before(self.rest, |byte| matches!(byte, b'\r' | b'\n'));
        let (breaks, rest) = split_before(rest, |byte| !matches!(byte, b'\r' | b'\n'));
        let break_count = match breaks.iter().filter(|byte| **byte == b'\n').count() {
            0 => breaks.len(),
            count => count,
        };
        self.rest = rest;
        self.number += break_count;
        (line, break_count)
    }

    fn unfold(&mut self) -> Cow<'a, [u8]> {
        // Where files were joined, the next one can follow on the same line.
        for end in ["END:VCARD", "END:VCALENDAR"].map(str::as_bytes) {
            if let Some(rest) = self.rest.strip_prefix(end) {
                self.rest = rest;
                return Cow::Borrowed(end);
            }
        }
        let (first, mut break_count) = self.physical();
        let has_soft_breaks = self.mode == Mode::Import
            && first.trim_ascii_end().ends_with(b"=")
            && parse_head(first).is_some_and(|(head, _)| head.has_parameter("ENCODING", QUOTED_PRINTABLE));
        let mut bytes = Cow::Borrowed(
            first
                .strip_prefix("\u{feff}".as_bytes())
                .unwrap_or(first)
                .trim_ascii_start(),
        );
        let mut last = first;
        loop {
            if has_soft_breaks && let Some(kept) = last.trim_ascii_end().strip_suffix(b"=") {
                let length = bytes.len().saturating_sub(last.len() - kept.len());
                bytes.to_mut().truncate(length);
                // Android can end a value with a soft line break.
                if break_count != 1 || self.rest.starts_with(b"END:V") {
                    return bytes;
                }
            } else if let [b' ' | b'\t', rest @ ..] = self.rest {
                self.rest = rest;
            } else {
                return bytes;
            }
            (last, break_count) = self.physical();
            bytes.to_mut().extend_from_slice(last);
        }
    }
}

impl<'a> Iterator for Lines<'a> {
    type Item = Line<'a>;

    fn next(&mut self) -> Option<Line<'a>> {
        while !self.rest.is_empty() {
            let (number, offset) = (self.number, self.offset());
            let mut bytes = self.unfold();
            // An indented first line after an empty one continues nothing.
            if bytes.first().is_some_and(u8::is_ascii_whitespace) {
                bytes = Cow::Owned(bytes.trim_ascii_start().to_vec());
            }
            if !bytes.is_empty() {
                return Some(Line { number, offset, bytes });
            }
        }
        None
    }
}

/// Reads up to the colon, and returns the value's bytes.
fn parse_head(line: &[u8]) -> Option<(Property, &[u8])> {
    let (name, mut rest) = split_before(line, |byte| matches!(byte, b';' | b':'));
    let name = parse_name(name)?;
    let (group, name) = name
        .rsplit_once('.')
        .map_or((None, name), |(group, name)| (Some(group), name));
    let mut property = Property::new(name, "");
    property.group = group.map(str::to_owned);
    if name.is_empty() || property.is("BEGIN") || property.is("END") {
        return None;
    }
    while let [b';', parameter @ ..] = rest
        && property.parameters.len() <= PARAMETERS_MAX
    {
        let (name, after) = split_before(parameter, |byte| matches!(byte, b'=' | b';' | b':'));
        rest = after;
        let (name, value) = match after {
            [b'=', after @ ..] => {
                let value;
                (value, rest) = split_parameter_value(after);
                (parse_name(name)?.to_ascii_uppercase(), value)
            }
            _ if name.is_empty() => continue,
            // vCard 2.1 leaves out the names of these two parameters.
            _ => match name.to_ascii_uppercase().as_slice() {
                b"QUOTED-PRINTABLE" | b"BASE64" | b"8BIT" | b"7BIT" => ("ENCODING".to_owned(), name),
                _ if name.contains(&b'"') => return None,
                _ => ("TYPE".to_owned(), name),
            },
        };
        property.parameters.push(Parameter {
            name,
            // The writer would drop these two, and a quote after one would then open.
            value: decode_charset(value, None).replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}"),
        });
    }
    Some((property, rest.strip_prefix(b":")?))
}

/// A quote opens only at the start of a value: programs leave others unescaped in names.
fn split_parameter_value(bytes: &[u8]) -> (&[u8], &[u8]) {
    let (mut is_quoted, mut previous) = (false, b',');
    split_before(bytes, |byte| {
        if byte == b'"' {
            is_quoted = !is_quoted && previous == b',';
        }
        // The writer drops control characters, which must not change where a value ends.
        if byte >= b' ' {
            previous = byte;
        }
        !is_quoted && matches!(byte, b';' | b':')
    })
}

fn parse_name(bytes: &[u8]) -> Option<&str> {
    let bytes = bytes.trim_ascii();
    // An experimental name can hold the label that a user gave a field.
    let is_label = |byte: &u8| bytes.starts_with(b"X-") && (*byte == b' ' || !byte.is_ascii());
    let is_name = bytes
        .iter()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(byte) || is_label(byte));
    str::from_utf8(bytes).ok().filter(|name| is_name && !name.is_empty())
}

fn split_before(bytes: &[u8], is_end: impl FnMut(u8) -> bool) -> (&[u8], &[u8]) {
    bytes.split_at(bytes.iter().copied().position(is_end).unwrap_or(bytes.len()))
}

const QUOTED_PRINTABLE: &str = "QUOTED-PRINTABLE";
/// Properties that a stray line would corrupt.
const SINGLE_LINE: &[&str] = &[
    "UID",
    "ORGANIZER",
    "ATTENDEE",
    "STATUS",
    "CLASS",
    "TRANSP",
    "EMAIL",
    "TEL",
    "URL",
];
/// Components inside each other. RFC 9073 needs four.
const DEPTH_MAX: usize = 8;
/// Parameters of one property. An ATTENDEE has up to fifteen.
const PARAMETERS_MAX: usize = 100;
