//! The two steps of a login: the request and the response.
//!
//! The browser keeps a random cookie, from which the request's ID derives. A `site` is the URL above the login page. It
//! comes from the `Host` field, so it counts only if the provider's settings list it.

use std::io::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use admin_types::saml::SamlProvider;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::calendar::UtcTime;
use core_types::{BoxFuture, UnixMillis};
use directory::ClientNetwork;
use flate2::Compression;
use flate2::write::DeflateEncoder;
use sso::{Begun, Choice, Error, excerpt, https_url, invalid, require};

use crate::assertion::{Assertion, Expected, same};
use crate::metadata::POST_BINDING;
use crate::signature::{self, Prepared};
use crate::xml::{self, ASSERTION, Element, ElementExt, PROTOCOL, escape};
use crate::{Saml, xmlsec};

impl Saml {
    /// The providers of a site.
    pub async fn choices(&self, site: &str) -> Vec<Choice> {
        let all = self.providers().await.unwrap_or_default().into_iter();
        all.filter(|provider| serves(provider, site))
            .map(|SamlProvider { name, label, .. }| Choice { name, label })
            .collect()
    }

    /// Begins a login. `force_login` asks the provider to authenticate the user even if it has a session.
    pub fn begin<'a>(&'a self, name: &'a str, site: &'a str, force_login: bool) -> BoxFuture<'a, Result<Begun, Error>> {
        Box::pin(async move {
            let provider = self.provider_at(name, site).await?;
            let cookie = self.new_cookie().await;
            let request = request(&provider, site, &cookie, self.clock.now(), force_login);
            // SAML Bindings 3.4.4.1.
            let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
            let deflated = encoder.write_all(request.as_bytes()).and_then(|()| encoder.finish());
            let deflated = deflated.map_err(|error| Error::Unavailable(error.to_string()))?;
            let mut url = https_url(&provider.sso_url)?;
            url.query_pairs_mut()
                .append_pair("SAMLRequest", &STANDARD.encode(deflated));
            Ok(Begun {
                url: url.into(),
                cookie,
            })
        })
    }

    /// Checks the form field `SAMLResponse`. The caller must [`spend`](Self::spend) the assertion.
    ///
    /// Returns `None` if no login is under way and the response is unsolicited. Such a response proves nothing about
    /// this browser, so the caller begins a login instead.
    pub fn finish<'a>(
        &'a self,
        name: &'a str,
        site: &'a str,
        cookie: &'a str,
        field: &'a str,
        client: IpAddr,
    ) -> BoxFuture<'a, Result<Option<Assertion>, Error>> {
        Box::pin(async move {
            let mut provider = self.provider_at(name, site).await?;
            require(field.len() <= FIELD_BYTES_MAX, "the response is larger than 256 KiB")?;
            // Before the tree is built, so that a response that waits holds only its form.
            let _turn = self.queues.wait(ClientNetwork::of(client)).await?;
            let bytes = xml::decode_base64(field).ok_or_else(|| invalid("the response is not in base64"))?;
            let response = xml::parse(&bytes)?;
            if cookie.is_empty() && response.attribute("InResponseTo").is_none_or(str::is_empty) {
                return Ok(None);
            }
            require(!cookie.is_empty(), sso::OTHER_BROWSER)?;
            let consumer_url = provider.consumer_url(site);
            let request = request_id(&consumer_url, cookie);
            check_envelope(&response, &request, &consumer_url)?;
            let prepared = signature::prepare(response, provider.allow_sha1)?;
            let assertion = self.signed_assertion(&mut provider, &prepared).await?;
            let expected = Expected {
                provider: &provider,
                request: &request,
                consumer_url: &consumer_url,
                now: self.clock.now(),
            };
            Ok(Some(Assertion {
                pin: cookie.split_once('.').map(|(_, pin)| pin.to_owned()),
                ..expected.check(&assertion)?
            }))
        })
    }

    async fn provider_at(&self, name: &str, site: &str) -> Result<SamlProvider, Error> {
        let mut provider = self.find(name).await?;
        require(
            serves(&provider, site),
            "the provider is not set up for logins at this host",
        )?;
        self.refresh(&mut provider, FRESH_TIME).await;
        Ok(provider)
    }

    async fn signed_assertion(&self, provider: &mut SamlProvider, prepared: &Prepared) -> Result<Element, Error> {
        let Prepared { document, xpath } = prepared;
        let mut signed = xmlsec::verify(document, xpath, &provider.certificates).await?;
        if signed.is_none() && self.refresh(provider, FETCH_INTERVAL).await {
            signed = xmlsec::verify(document, xpath, &provider.certificates).await?;
        }
        let wrong = || invalid("the signature is wrong, or its certificate is not among the provider's");
        let signed = xml::parse(&signed.ok_or_else(wrong)?)?;
        if signed.name != "samlp:Response" {
            return Ok(signed);
        }
        match signed.one("saml:Assertion") {
            Ok(assertion) => Ok(assertion.clone()),
            Err(_) => self.key(provider).await?.decrypt(&signed, &*self.entropy).await,
        }
    }
}

/// The envelope may be unsigned, so it can only cause a refusal.
fn check_envelope(response: &Element, request: &str, consumer_url: &str) -> Result<(), Error> {
    require(response.name == "samlp:Response", "this is no SAML 2.0 response")?;
    require(response.attribute("InResponseTo") == Some(request), sso::OTHER_BROWSER)?;
    // SAML Core 3.2.2.
    same(
        "destination",
        response.attribute("Destination").unwrap_or(consumer_url),
        consumer_url,
    )?;
    let status = response.one("samlp:Status")?;
    if status.one("samlp:StatusCode")?.attribute("Value") == Some(SUCCESS) {
        return Ok(());
    }
    let codes = status
        .subtree()
        .into_iter()
        .filter_map(|it| it.attribute("Value")?.rsplit(':').next());
    let reasons = Vec::from_iter(codes.chain(status.all("samlp:StatusMessage").map(Element::text)));
    Err(Error::Invalid(format!(
        "the provider refused the login: {}",
        excerpt(&reasons.join(", "))
    )))
}

/// It asks for no name format and no way of authentication, since a provider refuses those that it lacks.
fn request(provider: &SamlProvider, site: &str, cookie: &str, now: UnixMillis, force_login: bool) -> String {
    let force = if force_login { " ForceAuthn=\"true\"" } else { "" };
    let time @ UtcTime { year, month, day, .. } = UtcTime::from_unix_seconds((now.0 / 1000).cast_signed());
    let consumer_url = provider.consumer_url(site);
    format!(
        "<samlp:AuthnRequest xmlns:samlp=\"{PROTOCOL}\" xmlns:saml=\"{ASSERTION}\" Version=\"2.0\" ID=\"{}\" \
         IssueInstant=\"{year}-{month:02}-{day:02}T{}Z\" Destination=\"{}\" ProtocolBinding=\"{POST_BINDING}\" \
         AssertionConsumerServiceURL=\"{}\"{force}><saml:Issuer>{}</saml:Issuer></samlp:AuthnRequest>",
        request_id(&consumer_url, cookie),
        time.time_of_day(),
        escape(&provider.sso_url),
        escape(&consumer_url),
        escape(&provider.entity_id),
    )
}

/// An ID must not start with a digit.
fn request_id(consumer_url: &str, cookie: &str) -> String {
    format!("_{}", blake3::hash(format!("{consumer_url} {cookie}").as_bytes()))
}

fn serves(provider: &SamlProvider, site: &str) -> bool {
    provider.sites().iter().any(|own| own == site)
}

const SUCCESS: &str = "urn:oasis:names:tc:SAML:2.0:status:Success";
/// The size of a response in base64.
const FIELD_BYTES_MAX: usize = 256 << 10;
/// How long metadata are used without asking, and so how long a withdrawn certificate is still trusted.
const FRESH_TIME: Duration = Duration::from_secs(10 * 60);
/// The least time between two fetches. Anybody can cause one with a wrong signature.
const FETCH_INTERVAL: Duration = Duration::from_secs(5);
