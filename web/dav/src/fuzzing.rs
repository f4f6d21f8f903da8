//! The properties of XML trees and filters, for the fuzz targets.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic is how a target fails"
)]

use groupware::Kind;
use vobject::{CompFilter, Component, Zone};

use crate::filter;
use crate::xml::{self, Element, document};

/// An element comes back as the client wrote it, as a dead property must (RFC 4918 4.3).
pub fn tree(data: &[u8]) -> bool {
    let Ok(Some(root)) = xml::parse(data) else {
        return false;
    };
    let written = document("D:prop", &xml::serialize(&root));
    let again = match xml::parse(written.as_bytes()) {
        // The element around it counts against the limits.
        Err(error) if error.detail.contains("too many elements") => return true,
        other => other.unwrap().unwrap().children.remove(0),
    };
    if !written.contains(char::REPLACEMENT_CHARACTER) {
        let content = |it: Element| (it.name, it.attributes, it.text, it.children);
        assert_eq!(content(again), content(root));
    }
    true
}

/// A filter keeps each test of the query, and their order does not change what it matches.
pub fn query(data: &[u8]) -> bool {
    let Ok(Some(root)) = xml::parse(data) else {
        return false;
    };
    let (kind, prefix, object) = match root.child("CR:filter") {
        Some(_) => (Kind::AddressBook, "CR:", CARD),
        None => (Kind::Calendar, "C:", EVENT),
    };
    let (Some(element), Ok(mut parsed)) = (root.child(&format!("{prefix}filter")), filter::parse(kind, &root)) else {
        return false;
    };
    match kind {
        Kind::AddressBook => compare(element, &parsed, prefix),
        _ => element.all("C:comp-filter").for_each(|it| compare(it, &parsed, prefix)),
    }
    let object = Component::parse(object.as_bytes()).unwrap();
    let before = parsed.matches(&object, &Zone::UTC);
    reverse(&mut parsed);
    if let (Ok(before), Ok(after)) = (before, parsed.matches(&object, &Zone::UTC)) {
        assert_eq!(before, after);
    }
    true
}

fn compare(element: &Element, filter: &CompFilter, prefix: &str) {
    let all = |parent: &Element, name: &str| Vec::from_iter(parent.all(&format!("{prefix}{name}")).cloned());
    let properties = all(element, "prop-filter");
    assert_eq!(properties.len(), filter.properties.len());
    for (element, filter) in properties.iter().zip(&filter.properties) {
        assert!(element.attribute("name").unwrap().eq_ignore_ascii_case(&filter.name));
        assert_eq!(all(element, "is-not-defined").is_empty(), !filter.not_defined);
        assert_eq!(all(element, "param-filter").len(), filter.parameters.len());
        let texts = all(element, "text-match");
        let texts = texts
            .iter()
            .map(|it| (&it.text, it.attribute("negate-condition") == Some("yes")));
        assert!(texts.eq(filter.texts.iter().map(|it| (&it.text, it.negate))));
    }
    if prefix == "C:" {
        assert_eq!(all(element, "time-range").is_empty(), filter.time_range.is_none());
        let components = all(element, "comp-filter");
        assert_eq!(components.len(), filter.components.len());
        for (element, filter) in components.iter().zip(&filter.components) {
            compare(element, filter, prefix);
        }
    }
}

fn reverse(filter: &mut CompFilter) {
    filter.properties.reverse();
    for property in &mut filter.properties {
        property.texts.reverse();
        property.parameters.reverse();
    }
    filter.components.reverse();
    filter.components.iter_mut().for_each(reverse);
}

const CARD: &str = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:1\r\nFN:Ann Lee\r\nEMAIL;TYPE=work:ann@a.test\r\nEND:VCARD\r\n";
const EVENT: &str = "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nBEGIN:VEVENT\r\nUID:1\r\nDTSTART:20260105T100000Z\r\n\
                     RRULE:FREQ=WEEKLY;COUNT=9\r\nSUMMARY;LANGUAGE=en:Team lunch\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n";
