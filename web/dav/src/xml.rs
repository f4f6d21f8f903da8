//! Parses request bodies into a bounded tree, and writes elements.
//!
//! A name in a known namespace has our prefix, such as `D:href`. Any other is `{namespace}name`.
//! A document type declaration is refused, so no entity is ever defined or fetched (RFC 4918 20.6).

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use core_types::limits::{DAV_XML_DEPTH_MAX, DAV_XML_NODES_MAX, DAV_XML_TERMS_MAX};
use quick_xml::escape::{resolve_xml_entity, unescape};
use quick_xml::events::{BytesStart, Event};
use quick_xml::name::{LocalName, NamespaceResolver, ResolveResult};
use quick_xml::{NsReader, XmlVersion};

use crate::error::{Error, Result};

/// An element of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Element {
    pub(crate) name: String,
    pub(crate) attributes: Vec<(String, String)>,
    /// The text before the first child.
    pub(crate) text: String,
    pub(crate) children: Vec<Self>,
    /// The text between this element and the next tag.
    tail: String,
}

impl Element {
    /// The root of a document; `None` for an empty body.
    pub(crate) fn parse(body: &[u8]) -> Result<Option<Self>> {
        if body.trim_ascii().is_empty() {
            return Ok(None);
        }
        // A byte order mark selects UTF-16.
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(body);
        if is_malformed {
            return Err(malformed("it is neither UTF-8 nor UTF-16"));
        }
        let mut reader = NsReader::from_str(&text);
        reader.config_mut().expand_empty_elements = true;
        let mut tree = Tree::default();
        loop {
            match reader.read_event().map_err(malformed)? {
                Event::Start(tag) => tree.open(&tag, reader.resolver())?,
                Event::End(_) => tree.close(),
                Event::Text(text) => tree.text().push_str(&text.xml10_content()),
                Event::CData(text) => tree.text().push_str(&text.xml10_content()),
                Event::GeneralRef(name) => match name.resolve_char_ref().map_err(malformed)? {
                    Some(character) => tree.text().push(character),
                    None => tree
                        .text()
                        .push_str(resolve_xml_entity(&name).ok_or_else(|| malformed("unknown entity"))?),
                },
                Event::DocType(_) => return Err(Error::forbidden("D:no-external-entities")),
                Event::Eof if tree.ancestors.is_empty() && tree.current.children.len() == 1 => {
                    return Ok(tree.current.children.pop());
                }
                Event::Eof => return Err(malformed("it does not have one complete root element")),
                _ => {}
            }
        }
    }

    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|child| child.name == name)
    }

    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    pub(crate) fn attribute(&self, name: &str) -> Option<&str> {
        let found = self.attributes.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    }

    /// The element as XML, for use inside a [`document`].
    pub(crate) fn to_xml(&self) -> String {
        let attributes = self
            .attributes
            .iter()
            .enumerate()
            .map(|(index, (name, value))| match foreign(name) {
                Some((uri, local)) => format!(" xmlns:n{index}={} n{index}:{local}={}", quote(uri), quote(value)),
                None => format!(" {name}={}", quote(value)),
            });
        let children: String = self
            .children
            .iter()
            .map(|child| child.to_xml() + &escape(&child.tail))
            .collect();
        write(
            &self.name,
            &attributes.collect::<String>(),
            &(escape(&self.text) + &children),
        )
    }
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

/// Escapes character data. Characters that XML cannot carry are replaced, or one object would spoil a whole response.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len() + text.len() / 4);
    let mut rest = text;
    // 0xEF begins U+FFFE and U+FFFF.
    while let Some(plain) = rest
        .bytes()
        .position(|it| matches!(it, ..b' ' | b'<' | b'>' | b'&' | 0xEF))
    {
        let (plain, special) = rest.split_at(plain);
        escaped.push_str(plain);
        let mut characters = special.chars();
        match characters.next() {
            Some('<') => escaped.push_str("&lt;"),
            Some('>') => escaped.push_str("&gt;"),
            Some('&') => escaped.push_str("&amp;"),
            Some('\r') => escaped.push_str("&#13;"),
            Some(character @ ('\t' | '\n' | ' '..='\u{fffd}')) => escaped.push(character),
            _ => escaped.push(char::REPLACEMENT_CHARACTER),
        }
        rest = characters.as_str();
    }
    escaped + rest
}

/// An attribute's value with its quotes.
pub(crate) fn quote(text: &str) -> String {
    // XML 1.0 3.3.3: a parser reads a plain tab or line end as a space.
    let escaped = escape(text).replace('\t', "&#9;").replace('\n', "&#10;");
    format!("\"{}\"", escaped.replace('"', "&quot;"))
}

/// Our form of a name. It is checked, because responses repeat it.
pub(crate) fn name(uri: &str, local: &str) -> Result<String> {
    let is_start = |it: char| it == '_' || it.is_ascii_alphabetic() || (it >= 'À' && it.is_alphabetic());
    let is_name = local.starts_with(is_start)
        && local
            .chars()
            .all(|it| is_start(it) || matches!(it, '0'..='9' | '-' | '.'));
    let is_plain = |it: char| matches!(it, ' '..='\u{fffd}' | '\u{10000}'..);
    if !is_name || !uri.chars().all(is_plain) || uri.len() + local.len() > NAME_BYTES_MAX {
        return Err(malformed("a name is invalid or too long"));
    }
    Ok(match NAMESPACES.iter().find(|(_, known)| *known == uri) {
        Some((prefix, _)) => format!("{prefix}:{local}"),
        None if uri.is_empty() => local.to_owned(),
        None if uri == "http://www.w3.org/XML/1998/namespace" => format!("xml:{local}"),
        None if uri == "http://www.w3.org/2000/xmlns/" => return Err(malformed("a namespace is reserved")),
        None => format!("{{{uri}}}{local}"),
    })
}

/// A document while it is parsed. At first, `current` is the parent of the root.
#[derive(Default)]
struct Tree {
    ancestors: Vec<Element>,
    current: Element,
    node_count: usize,
    term_count: usize,
}

impl Tree {
    fn open(&mut self, tag: &BytesStart<'_>, resolver: &NamespaceResolver) -> Result<()> {
        let name = resolved(resolver.resolve_element(tag.name()))?;
        self.node_count += 1;
        self.term_count += usize::from(name != "D:href" || self.ancestors.len() != 1);
        for (count, limit, what) in [
            (self.ancestors.len() + 1, DAV_XML_DEPTH_MAX, "inside each other"),
            (self.node_count, DAV_XML_NODES_MAX, "with their attributes"),
            (self.term_count, DAV_XML_TERMS_MAX, "beside the URLs of a multiget"),
        ] {
            if count > limit {
                return Err(malformed(format!("it has too many elements: over {limit} {what}")));
            }
        }
        let mut attributes: Vec<(String, String)> = Vec::new();
        for attribute in tag.attributes() {
            let attribute = attribute.map_err(malformed)?;
            if attribute.key.as_namespace_binding().is_none() {
                let key = resolved(resolver.resolve_attribute(attribute.key))?;
                if attributes.len() >= ATTRIBUTES_MAX || attributes.iter().any(|(other, _)| *other == key) {
                    return Err(malformed("an element has too many attributes, or one twice"));
                }
                let value = attribute.normalized_value(XmlVersion::Implicit1_0).map_err(malformed)?;
                attributes.push((key, value.into_owned()));
            }
        }
        self.node_count += attributes.len();
        let element = Element {
            name,
            attributes,
            ..Element::default()
        };
        self.ancestors.push(std::mem::replace(&mut self.current, element));
        Ok(())
    }

    fn close(&mut self) {
        if let Some(parent) = self.ancestors.pop() {
            let child = std::mem::replace(&mut self.current, parent);
            self.current.children.push(child);
        }
    }

    fn text(&mut self) -> &mut String {
        match self.current.children.last_mut() {
            Some(child) => &mut child.tail,
            None => &mut self.current.text,
        }
    }
}

fn resolved((namespace, local): (ResolveResult<'_>, LocalName<'_>)) -> Result<String> {
    match namespace {
        // Escaping makes up to six bytes of one.
        ResolveResult::Bound(uri) if uri.0.len() <= 6 * NAME_BYTES_MAX => {
            name(&unescape(uri.0).map_err(malformed)?, local.into_inner())
        }
        ResolveResult::Unbound => name("", local.into_inner()),
        _ => Err(malformed("a namespace is undeclared or too long")),
    }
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

fn malformed(reason: impl std::fmt::Display) -> Error {
    Error::bad_request(format!("cannot read the XML body: {reason}"))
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
const ATTRIBUTES_MAX: usize = 16;
