//! The records of the providers, and the validation of their settings.

use admin_types::oidc::OidcProvider;
use admin_types::values::{clean_address, trim};
use core_types::{BoxFuture, Domain};
use directory::{Directory, RecordError, RecordType, Typed};
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, Expected, MergePolicy, RecordKey, Scope, Value};

use crate::client::{DISCOVERY_PATH, https_url};
use crate::{Error, Oidc, excerpt, require};

/// A provider as it is stored.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Stored(OidcProvider);

impl RecordType for Stored {
    const KIND: &'static str = "oidc-provider";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Oidc {
    /// The providers, without their secrets.
    pub async fn providers(&self) -> Result<Vec<OidcProvider>, Error> {
        let mut providers = all(&self.directory).await?;
        for provider in &mut providers {
            provider.client_secret = None;
        }
        Ok(providers)
    }

    /// Creates or replaces a provider. A new issuer or authority has to pass [`Self::test`].
    pub fn set(&self, provider: OidcProvider) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let mut new = normalize(provider)?;
            self.directory.confirm().await?;
            let mut record: Typed<Stored> = self.directory.load(&Scope::Cluster, &new.name).await?;
            let has_room = record.version().is_some() || all(&self.directory).await?.len() < PROVIDERS_MAX;
            require(
                has_room,
                &format!("there are {PROVIDERS_MAX} providers already: remove one"),
            )?;
            let old = &record.value.0;
            if new.client_secret.is_none() && old.client_secret.is_some() {
                // The stored secret must not be sent to another host.
                require(
                    old.issuer == new.issuer,
                    "the issuer has changed: enter the client secret again",
                )?;
                new.client_secret.clone_from(&old.client_secret);
            }
            new.client_secret = new.client_secret.filter(|secret| !secret.is_empty());
            if (&old.issuer, &old.ca_certificates) != (&new.issuer, &new.ca_certificates) {
                self.clients.uncached(new.clone())?.discover().await?;
            }
            let (name, mail) = (new.name.clone(), new.mail);
            record.value.0 = new;
            let value = record.encode().map_err(RecordError::from)?;
            self.write(&name, record.expected(), Some(value), mail).await
        })
    }

    /// Fetches a provider's discovery document and keys.
    pub fn test<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let client = self.clients.uncached(self.find(name).await?)?;
            client.discover().await.map(drop)
        })
    }

    /// Removes a provider.
    pub async fn remove(&self, name: &str) -> Result<(), Error> {
        self.directory.confirm().await?;
        let name = self.find(name).await?.name;
        self.write(&name, Expected::Any, None, false).await
    }

    pub(crate) async fn find(&self, name: &str) -> Result<OidcProvider, Error> {
        let mut providers = all(&self.directory).await?.into_iter();
        let found = providers.find(|provider| provider.name.eq_ignore_ascii_case(name));
        found.ok_or_else(|| Error::NoSuchProvider(name.chars().take(NAME_LENGTH_MAX).collect()))
    }

    async fn write(&self, name: &str, expected: Expected, value: Option<Vec<u8>>, mail: bool) -> Result<(), Error> {
        let change = |kind: &str, expected, value| DirectoryChange {
            scope: Scope::Cluster,
            key: RecordKey::new(kind, name),
            expected,
            value,
        };
        let marker = change(MAIL_KIND, Expected::Any, mail.then(|| b"{}".to_vec()));
        let changes = vec![change(Stored::KIND, expected, value), marker];
        self.directory.change_records(changes).await?;
        Ok(())
    }
}

pub(crate) async fn all(directory: &Directory) -> Result<Vec<OidcProvider>, Error> {
    let (mut providers, mut after) = (Vec::new(), None::<String>);
    loop {
        let page = directory
            .records(&Scope::Cluster, Stored::KIND, "", after.as_deref(), PROVIDERS_MAX)
            .await?;
        for record in page.records {
            if let Value::Bytes(bytes) = &record.value {
                providers.extend(serde_json::from_slice::<OidcProvider>(bytes).ok());
            }
            after = Some(record.name);
        }
        if !page.more {
            return Ok(providers);
        }
    }
}

/// Whether the mail protocols accept the tokens of any provider.
pub(crate) async fn any_for_mail(directory: &Directory) -> bool {
    let page = directory.records(&Scope::Cluster, MAIL_KIND, "", None, 1).await;
    page.is_ok_and(|page| !page.records.is_empty())
}

fn normalize(given: OidcProvider) -> Result<OidcProvider, Error> {
    let filled = |text: String| Some(trim(&text).to_owned()).filter(|text| !text.is_empty());
    let domains = given.domains.iter().map(|text| {
        let domain = Domain::parse(clean_address(text).trim_start_matches('@'));
        domain
            .map(|domain| domain.to_string())
            .map_err(|_| Error::Invalid(format!("{} is not a domain name", excerpt(text))))
    });
    let new = OidcProvider {
        name: trim(&given.name).to_ascii_lowercase(),
        issuer: trim(&given.issuer)
            .trim_end_matches(DISCOVERY_PATH)
            .trim_end_matches('/')
            .to_owned(),
        client_id: trim(&given.client_id).to_owned(),
        client_secret: given.client_secret.map(|secret| trim(&secret).to_owned()),
        domains: domains.collect::<Result<_, _>>()?,
        label: given.label.and_then(filled),
        audiences: given.audiences.into_iter().filter_map(filled).collect(),
        address_claim: given.address_claim.and_then(filled),
        ca_certificates: given.ca_certificates.and_then(filled),
        ..given
    };
    let is_name = (1..=NAME_LENGTH_MAX).contains(&new.name.len())
        && new
            .name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    require(
        is_name,
        &format!("a provider's name has 1 to {NAME_LENGTH_MAX} Latin letters, digits, - and _"),
    )?;
    require(
        https_url(&new.issuer)?.query().is_none(),
        "the issuer's URL must have no query",
    )?;
    require(!new.client_id.is_empty(), "the client ID is empty")?;
    require(
        !new.domains.is_empty(),
        "name at least one domain that the provider may log in",
    )?;
    let is_label = new
        .label
        .as_ref()
        .is_none_or(|label| label.chars().count() <= NAME_LENGTH_MAX);
    require(is_label, &format!("a label has at most {NAME_LENGTH_MAX} characters"))?;
    Ok(new)
}

/// Marks the providers for mail, so that a new connection decodes no record.
const MAIL_KIND: &str = "oidc-mail";
/// Providers of a cluster. A login with a token reads them all.
pub(crate) const PROVIDERS_MAX: usize = 100;
/// Characters of a name or a label.
const NAME_LENGTH_MAX: usize = 64;
