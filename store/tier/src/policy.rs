//! The `storage` record of a domain: reading all of them, and changing one.

use std::collections::BTreeMap;
use std::path::Path;

use admin_types::storage::{AgeSince, DomainStorage, Durability, StorageChange, StoragePolicy};
use blobstore::BlobError;
use core_types::limits::{BLOB_COPIES, TIER_AGE_MIN};
use core_types::{BoxFuture, Domain, GroupId, feature_level};
use directory::{Directory, LookupError, RecordError, RecordType, Typed};
use serde::{Deserialize, Serialize};
use state::Refusal;
use state::records::{MergePolicy, RecordKey, Scope, Value};

use crate::archive::MARKER;
use crate::{Tier, failed};

/// The domains that have a record.
pub(crate) type Policies = BTreeMap<Domain, StoragePolicy>;

/// The storage policy of a domain.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PolicyRecord(pub(crate) StoragePolicy);

impl RecordType for PolicyRecord {
    const KIND: &'static str = "storage";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// Why a policy was not changed.
#[derive(Debug)]
pub enum PolicyError {
    /// A value is not acceptable.
    Invalid(String),
    /// The tier failed its test.
    Target(String),
    /// The directory refused, or is unavailable.
    Record(RecordError),
}

impl<E: Into<RecordError>> From<E> for PolicyError {
    fn from(error: E) -> Self {
        Self::Record(error.into())
    }
}

impl Tier {
    /// Changes a domain's policy. A tier is tested and marked first.
    ///
    /// # Errors
    /// [`PolicyError`]. The policy stays as it was.
    pub fn set(&self, domain: Domain, change: StorageChange) -> BoxFuture<'_, Result<DomainStorage, PolicyError>> {
        Box::pin(async move {
            let (directory, scope) = (self.store.directory(), Scope::Domain(domain.clone()));
            directory.confirm().await?;
            let is_strict = change.durability == Some(Durability::Strict);
            let level = if change.tier.as_deref().is_some_and(objects::has_addressing_option) {
                feature_level::S3_ADDRESSING
            } else if change.since == Some(AgeSince::Access) {
                feature_level::TIER_BY_ACCESS
            } else if change.tier.as_deref().is_some_and(objects::has_versions_option) {
                feature_level::S3_VERSIONS
            } else if is_strict {
                feature_level::STRICT_DURABILITY
            } else {
                feature_level::COLD_TIER
            };
            let level = self.store.groups().check_level(GroupId::DIRECTORY, level).await;
            if let Some(refusal) = level.map_err(|error| PolicyError::Target(error.to_string()))? {
                return Err(refusal.into());
            }
            if !directory.query(|reader| reader.is_local_domain(&domain)).await? {
                return Err(Refusal::NoSuchObject(format!("domain {domain}")).into());
            }
            let groups = directory.query(|reader| reader.groups()).await?;
            if is_strict
                && !groups
                    .iter()
                    .any(|row| row.site.is_some() && row.voters.len() >= BLOB_COPIES)
            {
                return Err(PolicyError::Invalid(
                    "strict durability would refuse all mail: no site has three nodes that store mail".to_owned(),
                ));
            }
            let mut record = directory.load::<PolicyRecord>(&scope, "").await?;
            let policy = changed(record.value.0.clone(), &change).map_err(PolicyError::Invalid)?;
            if let Some(target) = policy.tier.as_ref().filter(|_| change.tier.is_some()) {
                let prepared = self.prepare(target).await;
                prepared.map_err(|error| PolicyError::Target(error.to_string()))?;
            }
            record.value.0 = policy.clone();
            directory.save(&scope, record).await?;
            let domain = domain.to_string();
            tracing::info!(
                domain,
                compression = policy.compression,
                tier = policy.tier,
                durability = ?policy.durability,
                "storage policy changed"
            );
            Ok(DomainStorage { domain, policy })
        })
    }

    /// Tests and marks a target. One that is in use gets no new marker, which would make an empty mount point the tier.
    async fn prepare(&self, target: &str) -> Result<(), BlobError> {
        let archive = &self.mover.archive;
        if !archive.has_marker(target).await? {
            if target.starts_with('/') && !Path::new(target).is_dir() {
                return Err(failed(format!(
                    "{target} is not a folder on this node; create or mount it"
                )));
            }
            if self.has_stubs_for(target).await? {
                return Err(failed(format!(
                    "this node has messages in {target}, but the file {MARKER} is missing there; mount the tier, or if \
                     its contents are lost, create that file by hand"
                )));
            }
        }
        archive.prepare(target).await
    }

    /// Looks at a sample of the blobs. Their ids are hashes, so the first ones are as good as any.
    async fn has_stubs_for(&self, target: &str) -> Result<bool, BlobError> {
        let (blobs, mut seen) = (self.store.blobs(), 0);
        if !blobs.has_used_tier().await? {
            return Ok(false);
        }
        for byte in 0..=u8::MAX {
            for (id, forms) in blobs.forms(byte).await? {
                if forms.stub && blobs.stub(id).await?.is_some_and(|stub| stub.target == target) {
                    return Ok(true);
                }
                seen += 1;
                if seen == SAMPLE_BLOBS {
                    return Ok(false);
                }
            }
        }
        Ok(false)
    }
}

fn changed(mut policy: StoragePolicy, change: &StorageChange) -> Result<StoragePolicy, String> {
    policy.compression = change.compression.unwrap_or(policy.compression);
    policy.after_seconds = change.after_seconds.unwrap_or(policy.after_seconds);
    policy.since = change.since.unwrap_or(policy.since);
    policy.durability = change.durability.unwrap_or(policy.durability);
    if let Some(text) = &change.tier {
        policy.tier = parse_target(text)?;
    }
    if policy.after_seconds < TIER_AGE_MIN.as_secs() {
        return Err("the age must be at least one day; write a unit, as in 90d".to_owned());
    }
    if (change.after_seconds.is_some() || change.since == Some(AgeSince::Access)) && policy.tier.is_none() {
        return Err("an age needs a tier; add --tier".to_owned());
    }
    Ok(policy)
}

fn parse_target(text: &str) -> Result<Option<String>, String> {
    let text = admin_types::values::trim(text);
    if text.eq_ignore_ascii_case("off") {
        return Ok(None);
    }
    let target = if text.contains('?') {
        text
    } else {
        text.trim_end_matches('/')
    };
    if target.len() > TARGET_BYTES_MAX || target.contains(char::is_control) {
        return Err(format!(
            "a tier has at most {TARGET_BYTES_MAX} bytes, and no control characters"
        ));
    }
    objects::Store::check(target).map_err(|error| error.to_string())?;
    if !target.starts_with('/') && !target.contains("://") {
        return Err(format!(
            "{text:?} is not a tier; expected an absolute folder, s3://BUCKET/PREFIX or off"
        ));
    }
    Ok(Some(target.to_owned()))
}

/// A record that cannot be decoded counts as the default, which keeps messages local.
pub(crate) async fn read_all(directory: &Directory) -> Result<Policies, LookupError> {
    let key = RecordKey::new(PolicyRecord::KIND, "");
    directory
        .query(|reader| {
            let mut policies = Policies::new();
            for row in reader.domains()? {
                if let Some(record) = reader.record(&Scope::Domain(row.domain.clone()), &key)?
                    && let Value::Bytes(bytes) = &record.value
                {
                    let decoded = Typed::<PolicyRecord>::decode("", Some((record.version, bytes.as_slice())));
                    policies.insert(row.domain, decoded.map(|typed| typed.value.0).unwrap_or_default());
                }
            }
            Ok(policies)
        })
        .await
}

/// A stub must fit into the 4 KiB that are read of it.
const TARGET_BYTES_MAX: usize = 1024;
const SAMPLE_BLOBS: usize = 2000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_matches_its_fixture() {
        let bytes = fixtures::v5!().bytes("policy", "record", Vec::new);
        let record = Typed::<PolicyRecord>::decode("", Some((state::records::Version::default(), bytes.as_slice())));
        let expected = StoragePolicy {
            compression: false,
            tier: Some("/mnt/cold".to_owned()),
            after_seconds: 86_400,
            since: AgeSince::Arrival,
            durability: Durability::Normal,
        };
        assert_eq!((PolicyRecord::KIND, record.unwrap().value.0), ("storage", expected));
    }

    #[test]
    fn a_change_is_normalised_or_refused() {
        let change = |tier: &str, after_seconds| {
            let change = StorageChange {
                compression: None,
                durability: None,
                since: None,
                tier: Some(tier.to_owned()),
                after_seconds,
            };
            changed(StoragePolicy::default(), &change).map(|policy| policy.tier)
        };
        assert_eq!(change(" /mnt/cold/ ", Some(86_400)), Ok(Some("/mnt/cold".to_owned())));
        assert_eq!(change("s3://mail/cold/", None), Ok(Some("s3://mail/cold".to_owned())));
        assert_eq!(change("OFF", None), Ok(None));
        for tier in ["", "/", "cold", "/mnt/a\nb", "ftp://host/cold", &"/a".repeat(513)] {
            assert!(change(tier, None).is_err(), "{tier}");
        }
        assert!(change("/mnt/cold", Some(86_399)).is_err());
        assert!(change("off", Some(86_400)).is_err());
    }
}
