//! A bounded XML tree that can be written out again without breaking a signature.
//!
//! `xmlsec1` gets only what this module writes, so both see the same elements, whatever the input's syntax was.
//! Comments are dropped, and the text around them is joined. A document type declaration is refused.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sso::Error;
pub(crate) use xml::{Element, escape};
use xml::{Names, Options, Reader};

pub(crate) fn parse(bytes: &[u8]) -> Result<Element, Error> {
    parse_within(bytes, &[])
}

/// Parses an element that may use the namespace declarations of `context`, outermost first.
///
/// Its names have our prefix from [`NAMESPACES`], such as `saml:Issuer`. In other namespaces the prefix is `?`.
pub(crate) fn parse_within(bytes: &[u8], context: &[&Element]) -> Result<Element, Error> {
    if bytes.len() > BYTES_MAX {
        return Err(malformed("it is larger than 1 MiB"));
    }
    let text = str::from_utf8(bytes).map_err(|_| malformed("it is not UTF-8"))?;
    let root = Reader::new(text.trim_start_matches('\u{feff}'), OPTIONS).read_document(&mut |element, ancestors| {
        check(element)?;
        let declaration = match element.tag.split_once(':') {
            Some((prefix, _)) => format!("xmlns:{prefix}"),
            None => "xmlns".to_owned(),
        };
        let scope = context.iter().copied().chain(ancestors).chain([&*element]);
        let uri = scope.rev().find_map(|it| it.attribute(&declaration));
        let known = NAMESPACES.iter().find(|(_, known)| Some(*known) == uri);
        element.name = format!("{}:{}", known.map_or("?", |(prefix, _)| prefix), element.name);
        Ok(true)
    });
    root.map_err(|error| malformed(&sso::excerpt(&error.to_string())))
}

/// Access that leaves no choice between elements or pieces of text.
pub(crate) trait ElementExt {
    /// The only child of this name.
    fn one(&self, name: &'static str) -> Result<&Self, Error>;
    /// The text without the space around it. It is empty if there are children, so it is never only a part.
    fn text(&self) -> &str;
}

impl ElementExt for Element {
    fn one(&self, name: &'static str) -> Result<&Self, Error> {
        let mut all = self.all(name);
        let only = all.next().filter(|_| all.next().is_none());
        only.ok_or_else(|| Error::Invalid(format!("{} must have exactly one {name}", self.name)))
    }

    fn text(&self) -> &str {
        if self.children.is_empty() {
            self.text.trim_ascii()
        } else {
            ""
        }
    }
}

pub(crate) fn serialize(element: &Element) -> String {
    let mut xml = format!("<{}", element.tag);
    for (name, value) in &element.attributes {
        xml += &format!(" {name}=\"{}\"", escape(value));
    }
    xml = xml + ">" + &escape(&element.text);
    for child in &element.children {
        xml = xml + &serialize(child) + &escape(&child.tail);
    }
    xml + "</" + &element.tag + ">"
}

/// Decodes base64 that may be folded.
pub(crate) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(String::from_iter(text.split_ascii_whitespace())).ok()
}

/// A qualified name in ASCII, as all of SAML's are.
pub(crate) fn is_name(name: &str) -> bool {
    let is_part = |part: &str| {
        part.starts_with(|it: char| it == '_' || it.is_ascii_alphabetic())
            && part
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"_-.".contains(&it))
    };
    name.len() <= NAME_BYTES_MAX && name.splitn(2, ':').all(is_part)
}

fn check(element: &Element) -> Result<(), xml::Error> {
    if !is_name(&element.tag) || !element.attributes.iter().all(|(name, _)| is_name(name)) {
        return Err(xml::Error::invalid("a name is invalid or too long"));
    }
    let values = element.attributes.iter().map(|(_, value)| value);
    let tails = element.children.iter().map(|child| &child.tail);
    let mut texts = values.chain(tails).chain([&element.text]);
    if !texts.all(|text| text.chars().all(xml::is_char)) {
        return Err(xml::Error::invalid("it has a control character"));
    }
    Ok(())
}

fn malformed(reason: &str) -> Error {
    Error::Invalid(format!("cannot read the XML: {reason}"))
}

pub(crate) const ASSERTION: &str = "urn:oasis:names:tc:SAML:2.0:assertion";
pub(crate) const PROTOCOL: &str = "urn:oasis:names:tc:SAML:2.0:protocol";
pub(crate) const METADATA: &str = "urn:oasis:names:tc:SAML:2.0:metadata";
pub(crate) const SIGNATURE: &str = "http://www.w3.org/2000/09/xmldsig#";
pub(crate) const ENCRYPTION: &str = "http://www.w3.org/2001/04/xmlenc#";
const NAMESPACES: [(&str, &str); 7] = [
    ("saml", ASSERTION),
    ("samlp", PROTOCOL),
    ("md", METADATA),
    ("ds", SIGNATURE),
    ("xenc", ENCRYPTION),
    ("xenc11", "http://www.w3.org/2009/xmlenc11#"),
    ("ec", "http://www.w3.org/2001/10/xml-exc-c14n#"),
];
/// The size of a document.
pub(crate) const BYTES_MAX: usize = 1 << 20;
const OPTIONS: Options = Options {
    names: Names::Verbatim,
    depth_max: 32,
    nodes_max: 10_000,
    attributes_max: 32,
    refuses_doctype: true,
    replacement: None,
};
const NAME_BYTES_MAX: usize = 256;
