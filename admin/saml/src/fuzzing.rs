//! The properties of the SAML parsers, for the fuzz targets.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic is how a target fails"
)]

use admin_types::saml::SamlProvider;
use core_types::UnixMillis;

use crate::assertion::Expected;
use crate::xml::{self, Element, ElementExt};
use crate::{metadata, signature};

/// Takes a response or metadata. Returns whether any of it is usable.
pub fn run(data: &[u8]) -> bool {
    let Ok(root) = xml::parse(data) else { return false };
    assert_eq!(xml::parse(xml::serialize(&root).as_bytes()).unwrap(), root);
    let mut provider = SamlProvider::default();
    if metadata::import(&mut provider, data).is_ok() {
        let mut again = provider.clone();
        metadata::normalize(&mut again).unwrap();
        assert!(again == provider, "saving a provider changes it");
        return true;
    }
    let is_valid = root.one("saml:Assertion").is_ok_and(fits_only_its_login);
    prepares_a_plain_signature(root) || is_valid
}

/// `xmlsec1` is pointed at a signature over its parent, with our key and no transform that selects or computes.
fn prepares_a_plain_signature(response: Element) -> bool {
    let Ok(prepared) = signature::prepare(response, false) else {
        return false;
    };
    let root = xml::parse(prepared.document.as_bytes()).unwrap();
    let (mut parent, mut signature) = (&root, &root);
    for step in prepared.xpath.split("/*[").skip(1) {
        let position: usize = step.trim_end_matches(']').parse().unwrap();
        (parent, signature) = (signature, &signature.children[position - 1]);
    }
    let names = Vec::from_iter(signature.children.iter().map(|it| it.name.as_str()));
    assert_eq!(names, ["ds:SignedInfo", "ds:SignatureValue", "ds:KeyInfo"]);
    assert_eq!(xml::serialize(&signature.children[2]), crate::xmlsec::KEY_INFO);
    let reference = signature.children[0].one("ds:Reference").unwrap();
    assert_eq!(
        reference.attribute("URI").unwrap(),
        format!("#{}", parent.attribute("ID").unwrap_or_default())
    );
    for transform in signature.subtree().iter().filter(|it| it.name == "ds:Transform") {
        let algorithm = transform.attribute("Algorithm").unwrap();
        assert!(algorithm.contains("c14n") || algorithm.ends_with("#enveloped-signature"));
    }
    let assertions = |element: &Element| {
        element
            .subtree()
            .iter()
            .filter(|it| it.name == "saml:Assertion")
            .count()
    };
    assert_eq!(assertions(parent), assertions(&root), "an assertion is not covered");
    true
}

/// An accepted assertion is refused once any one expectation changes. No XML text can be a NUL.
fn fits_only_its_login(assertion: &Element) -> bool {
    let is_accepted = |[issuer, audience, domain, request, consumer_url]: [&str; 5], now| {
        let provider = SamlProvider {
            issuer: issuer.to_owned(),
            entity_id: audience.to_owned(),
            domains: vec![domain.to_owned()],
            ..SamlProvider::default()
        };
        let expected = Expected {
            provider: &provider,
            request,
            consumer_url,
            now: UnixMillis(now),
        };
        expected.check(assertion).is_ok()
    };
    let (login, now) = (
        ["urn:idp", "urn:sp", "example.test", "_request", "https://sp.test/acs"],
        1_767_225_600_000,
    );
    for index in 0..login.len() {
        let mut other = login;
        other[index] = "\0";
        assert!(!is_accepted(other, now), "{} is not checked", login[index]);
    }
    assert!(!is_accepted(login, u64::MAX / 2), "it never expires");
    is_accepted(login, now)
}
