//! Imports the DKIM key of another server with its selector, so that DNS need not change.

use admin_types::dkim::ImportDkimKey;
use admin_types::values::trim;
use core_types::{BoxFuture, Domain, feature_level};
use directory::RecordError;

use super::pair::{Pair, PublicKey};
use super::private::{KeyMaterial, RSA};
use super::{KeyError, Keyring, Keys, LOOKUP_TIME, load, record_name};
use crate::lookup::Lookups;
use crate::sign;

/// What DNS has under a key's name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Published {
    ThisKey,
    OtherKey,
    Nothing,
    Unknown,
}

impl Keyring {
    /// Makes a key the domain's active one of its algorithm. Returns warnings.
    pub fn import<'a>(
        &'a self,
        domain: &'a Domain,
        request: &'a ImportDkimKey,
    ) -> BoxFuture<'a, Result<Vec<String>, KeyError>> {
        Box::pin(async move {
            let selector = parse_selector(&request.selector, domain).map_err(KeyError::NotImported)?;
            let key = KeyMaterial::parse(&request.key).map_err(KeyError::NotImported)?;
            if let Some(refusal) = self.level_refusal(feature_level::DKIM_IMPORT).await? {
                return Err(RecordError::from(refusal).into());
            }
            let mut record = load(self.store.directory(), domain).await?;
            let previous = match record.value.active.take() {
                Some(pair) => pair,
                None => self.generate(domain).await?,
            };
            let (mut has_published_key, mut unpublished) = (false, Vec::new());
            for old in previous.public_keys() {
                if old.selector == selector && old.algorithm != key.algorithm {
                    let text = format!(
                        "the domain's {} key has the selector {selector}; use another",
                        old.algorithm
                    );
                    return Err(KeyError::NotImported(text));
                }
                match self.published(domain, &old).await {
                    Published::ThisKey => has_published_key = true,
                    Published::Nothing | Published::OtherKey => unpublished.push(old.selector),
                    Published::Unknown => {}
                }
            }
            let public = PublicKey {
                algorithm: key.algorithm,
                selector: selector.clone(),
                data: &key.public,
                is_imported: true,
            };
            let (name, mut warnings) = (record_name(&selector, domain), Vec::new());
            match self.published(domain, &public).await {
                Published::ThisKey => {}
                found if !request.force && (found == Published::OtherKey || has_published_key) => {
                    return Err(KeyError::NotImported(format!(
                        "DNS does not show it at {name}; check the selector and the file, or force the import"
                    )));
                }
                _ => warnings.push(format!("signatures fail until DNS shows this key at {name}")),
            }
            if key.is_weak {
                warnings.push(format!(
                    "the key has fewer than 2048 bits: replace it with `everpost dkim rotate {domain}`"
                ));
            }
            if !sign::is_enabled(self.store.directory()).await? {
                warnings.push("nothing is signed while the setting dkim.sign is off".to_owned());
            }
            let mut next = previous.clone();
            next.since = self.now();
            // A generated Ed25519 key would need a new record. An RSA key is needed in any case.
            next.retain(&|old| old.algorithm == RSA || old.is_imported || !unpublished.contains(&old.selector));
            next.set(key, Some(selector));
            record.value.replace(previous, next, unpublished);
            self.save(domain, record).await?;
            Ok(warnings)
        })
    }

    pub(super) async fn published(&self, domain: &Domain, key: &PublicKey<'_>) -> Published {
        let dns = Lookups::within(self.dns.as_ref(), LOOKUP_TIME);
        match dns.texts(&record_name(&key.selector, domain)).await.as_deref() {
            Ok([]) => Published::Nothing,
            // RFC 6376 3.6.2.2: with several records, the result is undefined.
            Ok([record]) if key.is_in(record) => Published::ThisKey,
            Ok(_) => Published::OtherKey,
            Err(_) => Published::Unknown,
        }
    }
}

impl Keys {
    /// Retires the keys of `previous`, except those that stay active or whose selectors are to be `forgotten`.
    fn replace(&mut self, previous: Pair, next: Pair, mut forgotten: Vec<String>) {
        forgotten.extend(next.public_keys().into_iter().map(|key| key.selector));
        self.retire(Some(previous), next.since);
        self.retired.retain_mut(|pair| {
            pair.retain(&|key| !forgotten.contains(&key.selector));
            !pair.public_keys().is_empty()
        });
        // Pending keys would soon replace the imported one.
        (self.active, self.pending) = (Some(next), None);
    }
}

/// A selector (RFC 6376 3.1), which may be given as the name of its record.
fn parse_selector(text: &str, domain: &Domain) -> Result<String, String> {
    let text = trim(text).trim_end_matches('.').to_ascii_lowercase();
    let selector = text
        .strip_suffix(&record_name("", domain))
        .or_else(|| text.strip_suffix("._domainkey"))
        .unwrap_or(&text);
    let is_label = |label: &str| {
        label.len() <= 63
            && label.starts_with(|c: char| c.is_ascii_alphanumeric())
            && label
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
    };
    if !selector.split('.').all(is_label) || record_name(selector, domain).len() > 253 {
        return Err(format!(
            "the selector is malformed: for the record mail._domainkey.{domain}, it is `mail`"
        ));
    }
    Ok(selector.to_owned())
}
