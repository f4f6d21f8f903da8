//! Chooses the signature of a response, and holds it to the XML Signature profile (SAML Core 5.4).

use sso::{Error, excerpt, invalid, require};

use crate::xml::{self, Element, ElementExt};
use crate::xmlsec::KEY_INFO;

/// What `xmlsec1` is asked to verify.
pub(crate) struct Prepared {
    pub(crate) document: String,
    /// The place of the signature.
    pub(crate) xpath: String,
}

/// Takes the response's signature, which covers the assertion too, or else the assertion's.
pub(crate) fn prepare(mut response: Element, allow_sha1: bool) -> Result<Prepared, Error> {
    let is_assertion = |it: &Element| matches!(it.name.as_str(), "saml:Assertion" | "saml:EncryptedAssertion");
    let count = response.subtree().into_iter().filter(|it| is_assertion(it)).count();
    let position = response.children.iter().position(is_assertion).filter(|_| count == 1);
    let position = position.ok_or_else(|| invalid("the response must have exactly one assertion"))?;
    let xpath = if response.all("ds:Signature").next().is_some() {
        format!("/*/*[{}]", restrict(&mut response, allow_sha1)?)
    } else {
        // Nothing unsigned is decrypted, so errors reveal nothing about a ciphertext.
        let assertion = response
            .children
            .get_mut(position)
            .filter(|it| it.name == "saml:Assertion");
        let assertion = assertion.ok_or_else(|| invalid("a response with an encrypted assertion must be signed"))?;
        format!("/*/*[{}]/*[{}]", position + 1, restrict(assertion, allow_sha1)?)
    };
    Ok(Prepared {
        document: xml::serialize(&response),
        xpath,
    })
}

/// Checks an element's signature for its form and removes its unsigned parts. Returns its position, from 1.
fn restrict(signed: &mut Element, allow_sha1: bool) -> Result<usize, Error> {
    let id = signed.attribute("ID").unwrap_or_default().to_owned();
    let found = signed
        .children
        .iter_mut()
        .zip(1..)
        .find(|(it, _)| it.name == "ds:Signature");
    let (signature, position) = found.ok_or_else(|| invalid("neither the response nor the assertion is signed"))?;
    let info = signature.one("ds:SignedInfo")?;
    // SAML Core 5.4.2. The ID must be a plain name, because `xmlsec1` puts it into an XPointer expression.
    let target = info
        .one("ds:Reference")?
        .attribute("URI")
        .and_then(|uri| uri.strip_prefix('#'));
    let is_own = target == Some(id.as_str()) && xml::is_name(&format!("_{id}"));
    require(is_own, "the signature does not refer to the element that holds it")?;
    let parts = info.subtree();
    require(
        parts.len() <= SIGNED_INFO_ELEMENTS_MAX,
        "the signature has too many transforms",
    )?;
    for part in parts {
        check_part(part, allow_sha1)?;
    }
    let value = signature.one("ds:SignatureValue")?;
    require(!value.text().is_empty(), "the signature has no value")?;
    signature.children = vec![info.clone(), value.clone(), xml::parse(KEY_INFO.as_bytes())?];
    signature
        .attributes
        .retain(|(name, _)| name == "xmlns" || name.starts_with("xmlns:"));
    Ok(position)
}

fn check_part(part: &Element, allow_sha1: bool) -> Result<(), Error> {
    // libxml2 finds an attribute by its local name, so `x:Algorithm` could stand in for the one that is checked here.
    let is_plain = |name: &str| !name.contains(':') || name.starts_with("xmlns:");
    require(
        part.attributes.iter().all(|(name, _)| is_plain(name)),
        "the signature has a foreign attribute",
    )?;
    let algorithm = part.attribute("Algorithm").unwrap_or_default();
    let short = algorithm.strip_prefix("http://www.w3.org/").unwrap_or_default();
    let is_allowed = match (part.name.as_str(), short) {
        ("ds:SignedInfo" | "ds:Reference" | "ds:Transforms" | "ds:DigestValue" | "ec:InclusiveNamespaces", _)
        | ("ds:Transform", "2000/09/xmldsig#enveloped-signature") => true,
        ("ds:CanonicalizationMethod" | "ds:Transform", _) => CANONICALIZATIONS.contains(&short),
        ("ds:SignatureMethod", "2000/09/xmldsig#rsa-sha1") | ("ds:DigestMethod", "2000/09/xmldsig#sha1") => {
            return require(
                allow_sha1,
                "the provider signs with SHA-1: change it to SHA-256, or allow SHA-1 here",
            );
        }
        ("ds:SignatureMethod", _) => {
            let method = short
                .strip_prefix("2001/04/xmldsig-more#")
                .and_then(|it| it.split_once('-'));
            matches!(method, Some(("rsa" | "ecdsa", "sha256" | "sha384" | "sha512")))
        }
        ("ds:DigestMethod", _) => DIGESTS.contains(&short),
        _ => false,
    };
    require(
        is_allowed,
        &format!("the signature's {} {} is not supported", part.name, excerpt(algorithm)),
    )
}

/// SAML Core 5.4.3 and 5.4.4, and Canonical XML 1.0. All of them keep the whole element.
const CANONICALIZATIONS: [&str; 3] = [
    "2001/10/xml-exc-c14n#",
    "2001/10/xml-exc-c14n#WithComments",
    "TR/2001/REC-xml-c14n-20010315",
];
const DIGESTS: [&str; 3] = [
    "2001/04/xmlenc#sha256",
    "2001/04/xmldsig-more#sha384",
    "2001/04/xmlenc#sha512",
];
/// What two transforms and two lists of namespace prefixes need.
const SIGNED_INFO_ELEMENTS_MAX: usize = 11;
