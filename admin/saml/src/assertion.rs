//! When a signed assertion proves an address (SAML Profiles 4.1.4.2 and 4.1.4.3).

use admin_types::saml::SamlProvider;
use chrono::DateTime;
use core_types::{Address, UnixMillis};
use sso::{Error, excerpt, invalid, require};

use crate::xml::{Element, ElementExt};

/// A valid assertion, which may have been used before.
#[derive(Debug, PartialEq, Eq)]
pub struct Assertion {
    /// The address that it proves.
    pub address: Address,
    /// When the provider has authenticated its user, in milliseconds since 1970.
    pub authenticated: Option<u64>,
    /// When it was issued.
    pub(crate) issued: u64,
    /// The ID of the request that it answers.
    pub(crate) request: String,
    /// The only process that may accept it.
    pub(crate) pin: Option<String>,
}

/// The login that an assertion must belong to.
pub(crate) struct Expected<'a> {
    pub(crate) provider: &'a SamlProvider,
    pub(crate) request: &'a str,
    pub(crate) consumer_url: &'a str,
    pub(crate) now: UnixMillis,
}

impl Expected<'_> {
    pub(crate) fn check(&self, assertion: &Element) -> Result<Assertion, Error> {
        let is_assertion = assertion.name == "saml:Assertion" && assertion.attribute("Version") == Some("2.0");
        require(is_assertion, "this is no SAML 2.0 assertion")?;
        same("issuer", assertion.one("saml:Issuer")?.text(), &self.provider.issuer)?;
        let issued = time(assertion, "IssueInstant")?.ok_or_else(|| invalid("the assertion has no IssueInstant"))?;
        self.check_period(Some(issued), None)?;
        self.check_conditions(assertion.one("saml:Conditions")?)?;
        let statement = assertion.all("saml:AuthnStatement").next();
        let statement = statement.ok_or_else(|| invalid("the assertion has no AuthnStatement"))?;
        self.check_period(None, time(statement, "SessionNotOnOrAfter")?)?;
        let subject = assertion.one("saml:Subject")?;
        let mut confirmed = Err(invalid("the assertion has no bearer confirmation"));
        for confirmation in subject.all("saml:SubjectConfirmation") {
            if confirmed.is_err() && confirmation.attribute("Method") == Some(BEARER) {
                confirmed = self.check_confirmation(confirmation);
            }
        }
        confirmed?;
        Ok(Assertion {
            address: self.address(assertion, subject)?,
            authenticated: time(statement, "AuthnInstant").ok().flatten(),
            issued,
            request: self.request.to_owned(),
            pin: None,
        })
    }

    /// SAML Core 2.5.1: every condition must be understood and hold.
    fn check_conditions(&self, conditions: &Element) -> Result<(), Error> {
        self.check_period(time(conditions, "NotBefore")?, time(conditions, "NotOnOrAfter")?)?;
        let own = &self.provider.entity_id;
        let refusal = format!("the assertion's audience must be {own}");
        for condition in &conditions.children {
            match condition.name.as_str() {
                "saml:AudienceRestriction" => {
                    require(condition.all("saml:Audience").any(|it| it.text() == own), &refusal)?;
                }
                "saml:OneTimeUse" | "saml:ProxyRestriction" => {}
                _ => return Err(invalid("the assertion has an unknown condition")),
            }
        }
        require(conditions.all("saml:AudienceRestriction").next().is_some(), &refusal)
    }

    fn check_confirmation(&self, confirmation: &Element) -> Result<(), Error> {
        let data = confirmation.one("saml:SubjectConfirmationData")?;
        same(
            "recipient",
            data.attribute("Recipient").unwrap_or_default(),
            self.consumer_url,
        )?;
        require(data.attribute("InResponseTo") == Some(self.request), sso::OTHER_BROWSER)?;
        let end = time(data, "NotOnOrAfter")?;
        require(end.is_some(), "the assertion never expires")?;
        self.check_period(time(data, "NotBefore")?, end)
    }

    fn check_period(&self, start: Option<u64>, end: Option<u64>) -> Result<(), Error> {
        let has_begun = start.is_none_or(|start| start <= self.now.0 + SKEW_MILLIS);
        require(has_begun, "the assertion is not valid yet: check the clocks")?;
        let lasts = end.is_none_or(|end| self.now.0 < end + SKEW_MILLIS);
        require(lasts, "the assertion has expired: try again, or check the clocks")
    }

    fn address(&self, assertion: &Element, subject: &Element) -> Result<Address, Error> {
        let parse = |element: &Element| Address::parse(element.text()).ok();
        let values = |name: &str| -> Vec<Address> {
            let attributes = assertion
                .all("saml:AttributeStatement")
                .flat_map(|it| it.all("saml:Attribute"));
            let named = attributes.filter(|it| it.attribute("Name") == Some(name));
            named
                .flat_map(|it| it.all("saml:AttributeValue"))
                .filter_map(parse)
                .collect()
        };
        let attribute = self.provider.address_attribute.as_deref();
        let mut addresses = match (attribute, subject.one("saml:NameID").ok().and_then(parse)) {
            (Some(name), _) => values(name),
            (None, Some(address)) => vec![address],
            (None, None) => ADDRESS_ATTRIBUTES
                .into_iter()
                .map(values)
                .find(|it| !it.is_empty())
                .unwrap_or_default(),
        };
        let check = |address: &Address| sso::check_domain(&self.provider.domains, address);
        if addresses.iter().any(|address| check(address).is_ok()) {
            addresses.retain(|address| check(address).is_ok());
        }
        let place = attribute.unwrap_or("the NameID or a standard attribute");
        let address = addresses.pop();
        let address = address.ok_or_else(|| Error::Invalid(format!("the provider sent no address in {place}")))?;
        check(&address)?;
        let is_only = addresses.iter().all(|other| *other == address);
        require(
            is_only,
            "the provider sent several addresses: choose an address attribute with one value",
        )?;
        Ok(address)
    }
}

pub(crate) fn same(what: &str, found: &str, expected: &str) -> Result<(), Error> {
    require(
        found == expected,
        &format!("the {what} is {}, but must be {expected}", excerpt(found)),
    )
}

/// SAML Core 1.3.3: times are in UTC, which they need not say.
fn time(element: &Element, name: &str) -> Result<Option<u64>, Error> {
    let Some(text) = element.attribute(name) else {
        return Ok(None);
    };
    let time = DateTime::parse_from_rfc3339(text).or_else(|_| DateTime::parse_from_rfc3339(&format!("{text}Z")));
    let time = time.map_err(|_| Error::Invalid(format!("{name} is not a time: {}", excerpt(text))))?;
    Ok(Some(u64::try_from(time.timestamp_millis()).unwrap_or_default()))
}

const BEARER: &str = "urn:oasis:names:tc:SAML:2.0:cm:bearer";
/// The first of these that holds an address counts.
const ADDRESS_ATTRIBUTES: [&str; 6] = [
    "urn:oid:0.9.2342.19200300.100.1.3",
    "urn:mace:dir:attribute-def:mail",
    "urn:oid:1.2.840.113549.1.9.1",
    "http://schemas.xmlsoap.org/ws/2005/05/identity/claims/emailaddress",
    "mail",
    "email",
];
/// By how much the provider's clock may differ.
const SKEW_MILLIS: u64 = 60_000;
