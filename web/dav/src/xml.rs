//! Parses request bodies into a bounded tree, and writes elements.
//!
//! A name in a known namespace has our prefix, such as `D:href`. Any other is `{namespace}name`.
//! A document type declaration is refused, so no entity is ever defined or fetched (RFC 4918 20.6).

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use core_types::limits::{DAV_XML_DEPTH_MAX, DAV_XML_NODES_MAX, DAV_XML_TERMS_MAX};
pub(crate) use xml::{Element, escape_text as escape};
use xml::{Names, Options, Reader};

use crate::error::{Error, Result};

/// The root of a document; `None` for an empty body.
pub(crate) fn parse(body: &[u8]) -> Result<Option<Element>> {
    if body.trim_ascii().is_empty() {
        return Ok(None);
    }
    // A byte order mark selects UTF-16.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(body);
    if is_malformed {
        return Err(xml::Error::invalid("it is neither UTF-8 nor UTF-16").into());
    }
    let mut term_count = 0;
    let root = Reader::new(&text, OPTIONS).read_document(&mut |element, ancestors| {
        term_count += usize::from(element.name != "D:href" || ancestors.len() != 1);
        if term_count > DAV_XML_TERMS_MAX {
            let reason = format!("it has too many elements: over {DAV_XML_TERMS_MAX} beside the URLs of a multiget");
            return Err(xml::Error::Invalid(reason));
        }
        Ok(true)
    })?;
    Ok(Some(root))
}

/// The element as XML, for use inside a [`document`].
pub(crate) fn serialize(element: &Element) -> String {
    let attributes = element.attributes.iter().enumerate();
    let attributes = attributes.map(|(index, (name, value))| match foreign(name) {
        Some((uri, local)) => format!(" xmlns:n{index}={} n{index}:{local}={}", quote(uri), quote(value)),
        None => format!(" {name}={}", quote(value)),
    });
    let children = element.children.iter().map(|it| serialize(it) + &escape(&it.tail));
    let content = escape(&element.text) + &String::from_iter(children);
    write(&element.name, &String::from_iter(attributes), &content)
}

/// An element around content that is already XML.
pub(crate) fn element(name: &str, content: &str) -> String {
    write(name, "", content)
}

/// As [`element`], for a name with our prefix. It makes no copy of the content, which may be a large object.
pub(crate) fn wrap(name: &str, mut content: String) -> String {
    content.insert_str(0, &["<", name, ">"].concat());
    content + "</" + name + ">"
}

/// An element around text.
pub(crate) fn text(name: &str, text: &str) -> String {
    element(name, &escape(text))
}

pub(crate) fn href(url: &str) -> String {
    text("D:href", url)
}

/// The XML declaration and the start tag of the root, which declares our prefixes.
pub(crate) fn prologue(root: &str) -> String {
    let prefixes = NAMESPACES
        .map(|(prefix, uri)| format!(" xmlns:{prefix}=\"{uri}\""))
        .concat();
    format!("<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<{root}{prefixes}>")
}

pub(crate) fn document(root: &str, content: &str) -> String {
    format!("{}{content}</{root}>\n", prologue(root))
}

pub(crate) fn respond(status: StatusCode, root: &str, content: &str) -> Response {
    (status, [(header::CONTENT_TYPE, MEDIA_TYPE)], document(root, content)).into_response()
}

/// An attribute's value with its quotes.
pub(crate) fn quote(text: &str) -> String {
    format!("\"{}\"", xml::escape(text))
}

/// Our form of a name. It is checked, because responses repeat it.
pub(crate) fn name(uri: &str, local: &str) -> std::result::Result<String, xml::Error> {
    let is_start = |it: char| it == '_' || it.is_ascii_alphabetic() || (it >= 'À' && it.is_alphabetic());
    let is_name = local.starts_with(is_start)
        && local
            .chars()
            .all(|it| is_start(it) || matches!(it, '0'..='9' | '-' | '.'));
    let is_plain = |it: char| matches!(it, ' '..='\u{fffd}' | '\u{10000}'..);
    if !is_name || !uri.chars().all(is_plain) || uri.len() + local.len() > NAME_BYTES_MAX {
        return Err(xml::Error::invalid("a name is invalid or too long"));
    }
    Ok(match NAMESPACES.iter().find(|(_, known)| *known == uri) {
        Some((prefix, _)) => format!("{prefix}:{local}"),
        None if uri.is_empty() => local.to_owned(),
        None if uri == "http://www.w3.org/XML/1998/namespace" => format!("xml:{local}"),
        None if uri == "http://www.w3.org/2000/xmlns/" => return Err(xml::Error::invalid("a namespace is reserved")),
        None => format!("{{{uri}}}{local}"),
    })
}

fn foreign(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix('{')?.rsplit_once('}')
}

fn write(name: &str, attributes: &str, content: &str) -> String {
    match foreign(name) {
        Some((uri, local)) => write(
            &format!("X:{local}"),
            &format!(" xmlns:X={}{attributes}", quote(uri)),
            content,
        ),
        None if content.is_empty() => ["<", name, attributes, "/>"].concat(),
        None => ["<", name, attributes, ">", content, "</", name, ">"].concat(),
    }
}

impl From<xml::Error> for Error {
    fn from(error: xml::Error) -> Self {
        match error {
            xml::Error::Doctype => Self::forbidden("D:no-external-entities"),
            _ => Self::bad_request(format!("cannot read the XML body: {error}")),
        }
    }
}

pub(crate) const MEDIA_TYPE: &str = "application/xml; charset=utf-8";
/// Stored dead properties use these prefixes, so the list never changes.
const NAMESPACES: [(&str, &str); 5] = [
    ("D", "DAV:"),
    ("C", "urn:ietf:params:xml:ns:caldav"),
    ("CR", "urn:ietf:params:xml:ns:carddav"),
    ("CS", "http://calendarserver.org/ns/"),
    ("I", "http://apple.com/ns/ical/"),
];
const NAME_BYTES_MAX: usize = 256;
const OPTIONS: Options = Options {
    names: Names::Resolved(name),
    depth_max: DAV_XML_DEPTH_MAX,
    nodes_max: DAV_XML_NODES_MAX,
    attributes_max: 16,
    refuses_doctype: true,
    replacement: None,
};
