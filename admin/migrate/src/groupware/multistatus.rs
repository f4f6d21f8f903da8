//! Reads a WebDAV multistatus (RFC 4918 14.16). The names that the import asks for need no namespace to be unique.

use std::collections::BTreeMap;

use xml::{Element, Options, Reader};

/// One `response`.
#[derive(Debug, Default)]
pub(super) struct Resource {
    pub(super) href: String,
    /// It has an error instead of properties, as at the end of a listing that the server has cut short.
    pub(super) is_failed: bool,
    /// Those that were found.
    properties: BTreeMap<String, Property>,
}

#[derive(Debug, Default)]
struct Property {
    text: String,
    /// Of each child: the text of an `href`, the name that a `comp` gives, or its own name.
    items: Vec<String>,
}

impl Resource {
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        Some(self.properties.get(name)?.text.trim()).filter(|text| !text.is_empty())
    }

    pub(super) fn items(&self, name: &str) -> &[String] {
        self.properties
            .get(name)
            .map(|property| property.items.as_slice())
            .unwrap_or_default()
    }

    /// Whether its `resourcetype` includes this.
    pub(super) fn is(&self, name: &str) -> bool {
        self.items("resourcetype").iter().any(|item| item == name)
    }
}

/// A document that ends early is an error, or its missing objects would count as deleted.
pub(super) fn parse(text: &str) -> Result<Vec<Resource>, String> {
    let mut parser = Parser::default();
    match Reader::new(text, OPTIONS).read_element(&mut |element, ancestors| parser.close(element, ancestors.len())) {
        Ok(root) if root.name == "multistatus" => Ok(parser.resources),
        Err(error) if text.contains("multistatus") => Err(error.to_string()),
        // A login page is seldom well-formed.
        _ => Err("it is not a WebDAV response".to_owned()),
    }
}

#[derive(Default)]
struct Parser {
    items: Vec<String>,
    /// Those of the open `propstat`, whose status comes last.
    properties: BTreeMap<String, Property>,
    is_refused: bool,
    resource: Resource,
    resources: Vec<Resource>,
    /// The properties and items that are kept.
    count: usize,
}

impl Parser {
    fn close(&mut self, element: &mut Element, depth: usize) -> Result<bool, xml::Error> {
        self.count += usize::from(matches!(depth, 1 | 4 | 5));
        if self.count > ELEMENTS_MAX {
            return Err(xml::Error::invalid("it has too many elements"));
        }
        let text = std::mem::take(&mut element.text);
        let is_error = || !text.split_whitespace().nth(1).is_some_and(|code| code.starts_with('2'));
        match (depth, element.name.as_str()) {
            (1, "response") => self.resources.push(std::mem::take(&mut self.resource)),
            (2, "href") => text.trim().clone_into(&mut self.resource.href),
            (2, "status") => self.resource.is_failed = is_error(),
            (2, "propstat") if std::mem::take(&mut self.is_refused) => self.properties.clear(),
            (2, "propstat") => self.resource.properties.append(&mut self.properties),
            (3, "status") => self.is_refused = is_error(),
            (4, _) => {
                let items = std::mem::take(&mut self.items);
                self.properties.insert(element.name.clone(), Property { text, items });
            }
            (5, "href") => self.items.push(text.trim().to_owned()),
            (5, name) => self.items.push(element.attribute("name").unwrap_or(name).to_owned()),
            _ => {}
        }
        Ok(false)
    }
}

const OPTIONS: Options = Options {
    depth_max: 33,
    attributes_max: 32,
    ..Options::LENIENT
};
/// The largest account has three for each object.
const ELEMENTS_MAX: usize = 4 * core_types::limits::GROUPWARE_OBJECTS_MAX;

#[cfg(test)]
mod tests {
    use super::*;

    const DOCUMENT: &str = r#"<?xml version="1.0"?><D:multistatus xmlns:D="DAV:" xmlns:C="urn:c">
        <D:response><D:href> /a%20b/ </D:href>
          <D:propstat><D:prop><D:getetag>old</D:getetag></D:prop>
            <D:status>HTTP/1.1 404 Not Found</D:status></D:propstat>
          <D:propstat><D:prop>
            <D:displayname>R&amp;D &#252; <![CDATA[<x>]]></D:displayname>
            <D:resourcetype><D:collection/><C:calendar/></D:resourcetype>
            <D:owner><D:href>/ann/</D:href></D:owner>
            <C:set><C:comp name="VTODO"/></C:set>
          </D:prop><D:status>HTTP/1.1 200 OK</D:status></D:propstat></D:response>
        <D:response><D:href>/c</D:href><D:status>HTTP/1.1 507 Insufficient Storage</D:status></D:response>
        </D:multistatus>"#;

    #[test]
    fn only_the_properties_that_were_found_are_read() {
        let [first, second] = <[Resource; 2]>::try_from(parse(DOCUMENT).unwrap()).unwrap();
        assert_eq!(
            (first.href.as_str(), first.is_failed, second.is_failed),
            ("/a%20b/", false, true)
        );
        assert_eq!(
            (first.text("displayname"), first.text("getetag")),
            (Some("R&D ü <x>"), None)
        );
        assert_eq!([first.items("owner"), first.items("set")].concat(), ["/ann/", "VTODO"]);
        assert!(first.is("calendar") && !first.is("addressbook"));
    }

    #[test]
    fn a_cut_or_foreign_document_is_no_listing() {
        for end in 0..DOCUMENT.len() {
            assert!(parse(&DOCUMENT[..end]).is_err(), "{end}");
        }
        assert!(parse("<html></html>").is_err());
        assert!(
            parse(&format!("<multistatus>{}", "<a>".repeat(100)))
                .unwrap_err()
                .contains("too many")
        );
    }
}
