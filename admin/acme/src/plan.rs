//! Which certificates the cluster wants, and how it gets them, from its settings and domains.

use std::collections::BTreeSet;

use admin_types::certificates::{
    ACME_CHALLENGE, ACME_CONTACT, ACME_DIRECTORY, ACME_EAB_KEY_ID, ACME_EAB_MAC_KEY, ACME_EXTRA_NAMES, ACME_PROFILE,
    ACME_RSA, ACME_SKIP_NAMES,
};
use admin_types::settings::OFF;
use core_types::{Domain, feature_level};
use directory::{Directory, RecordError};

use crate::binding::Binding;
use crate::records::{self, CertificateId, Report};

/// The settings of ACME while it is on.
pub(crate) struct Plan {
    /// The authority's directory.
    pub(crate) url: String,
    pub(crate) contact: Option<String>,
    pub(crate) binding: Binding,
    pub(crate) profile: Option<String>,
    /// DNS-01, or else HTTP-01.
    pub(crate) uses_dns: bool,
    /// Whether a node serves clients and cannot answer HTTP-01.
    pub(crate) lacks_http: bool,
    /// The most important first.
    pub(crate) wanted: Vec<CertificateId>,
    /// Those of their names that MX records may point to.
    pub(crate) mx: Vec<String>,
    /// The host names and extra names. The others are the optional web names of the domains.
    pub(crate) needed: BTreeSet<String>,
}

impl Plan {
    /// `None` while ACME is off.
    pub(crate) async fn read(directory: &Directory) -> Result<Option<Self>, RecordError> {
        let setting = |name: &'static str| directory.query(move |reader| reader.setting(name));
        let Some(url) = setting(ACME_DIRECTORY.name).await? else {
            return Ok(None);
        };
        let list = |text: Option<String>| text.and_then(|text| parse_names(&text)).unwrap_or_default();
        let skipped = list(setting(ACME_SKIP_NAMES.name).await?);
        let is_wanted = |name: &String| !skipped.iter().any(|skipped| is_within(name, skipped));
        let hosts = directory.host_names().await?;
        let layers = hosts
            .iter()
            .flat_map(|hosts| hosts.layers.values())
            .map(ToString::to_string)
            .collect();
        let hosts = hosts.into_iter().flat_map(|hosts| hosts.mx);
        let mx: Vec<String> = hosts.map(|host| host.to_string()).filter(is_wanted).collect();
        let mut names = [mx.clone(), layers, list(setting(ACME_EXTRA_NAMES.name).await?)].concat();
        let needed: BTreeSet<String> = names.iter().cloned().collect();
        let has_rsa = setting(ACME_RSA.name).await?.as_deref() != Some(OFF)
            && directory
                .query(|reader| reader.has_level(feature_level::ACME_RSA))
                .await?;
        // Not the three web names of each domain, which would double the orders of a large site.
        let rsa = Vec::from_iter(
            names
                .iter()
                .filter(|_| has_rsa)
                .map(|name| CertificateId::new(name, true)),
        );
        let reports = records::reports(directory).await?;
        let may_serve_https = |report: &Option<Report>| report.as_ref().is_none_or(|report| report.has_https);
        let has_https = reports.iter().any(may_serve_https);
        for row in directory.domains().await?.into_iter().filter(|_| has_https) {
            let labels = ["mta-sts", "autoconfig", "autodiscover"];
            names.extend(labels.map(|label| format!("{label}.{}", row.domain)));
        }
        let mut seen = BTreeSet::new();
        let mut wanted = Vec::from_iter(names.iter().map(|name| CertificateId::new(name, false)).chain(rsa));
        wanted.retain(|id| is_wanted(&id.name) && Domain::parse(&id.name).is_ok() && seen.insert(id.clone()));
        let uses_dns = match setting(ACME_CHALLENGE.name).await? {
            Some(challenge) => challenge == "dns-01",
            None => !reports.iter().flatten().any(|report| report.has_http),
        };
        let mut fronts = reports.iter().flatten().filter(|report| report.is_front);
        let lacks_http = fronts.any(|report| !report.has_http);
        let contact = setting(ACME_CONTACT.name).await?;
        let binding = Binding {
            key_id: setting(ACME_EAB_KEY_ID.name).await?,
            mac_key: setting(ACME_EAB_MAC_KEY.name).await?,
        };
        let profile = setting(ACME_PROFILE.name).await?;
        Ok(Some(Self {
            url,
            contact,
            binding,
            profile,
            uses_dns,
            lacks_http,
            wanted,
            mx,
            needed,
        }))
    }

    pub(crate) async fn is_on(directory: &Directory) -> Result<bool, RecordError> {
        Ok(directory
            .query(|reader| reader.setting(ACME_DIRECTORY.name))
            .await?
            .is_some())
    }

    /// The settings that decide whether an order succeeds.
    pub(crate) fn method(&self) -> String {
        let challenge = if self.uses_dns { "dns-01" } else { "http-01" };
        let mut method = format!("{challenge} {} {}", self.url, self.contact.as_deref().unwrap_or("-"));
        // Older nodes compare the text too, so it grows only with the settings that they lack.
        if let Some(profile) = &self.profile {
            method += &format!(" profile={profile}");
        }
        if self.binding.is_set() {
            method += &format!(" binding={}", self.binding.fingerprint());
        }
        method
    }
}

/// The full host names in a list with commas or spaces between; `None` if it has none, or anything else.
#[must_use]
pub fn parse_names(text: &str) -> Option<Vec<String>> {
    let words = admin_types::values::trim(text).split(|c: char| c == ',' || c.is_whitespace());
    let name = |word| {
        let name = Domain::parse(word).ok().filter(|name| !name.is_literal())?.to_string();
        (name.contains('.') && name.parse::<std::net::IpAddr>().is_err()).then_some(name)
    };
    let names: Option<Vec<String>> = words.filter(|word| !word.is_empty()).map(name).collect();
    names.filter(|names| !names.is_empty())
}

/// Whether a name is the domain, or below it.
pub(crate) fn is_within(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain)
        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}
