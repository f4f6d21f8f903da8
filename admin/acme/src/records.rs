//! The directory records of ACME. Those with keys do not implement `Debug`, so that no log shows them.

use std::collections::BTreeMap;

use core_types::hex;
use core_types::limits::RECORDS_PER_PAGE_MAX;
use directory::{Directory, RecordError, RecordType, Typed};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, MergePolicy, Scope, Value};

use crate::plan::Plan;
use crate::{DAY, HOUR, MINUTE};

/// The certificate of the host that names the record.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Certificate {
    /// PEM; empty until the first is issued.
    pub(crate) chain: String,
    pub(crate) not_before: u64,
    pub(crate) not_after: u64,
    /// The directory URL of the authority that issued it.
    pub(crate) authority: String,
    pub(crate) key: Key,
    /// Exists from the start, so that its TLSA record is published long before it is used.
    pub(crate) next_key: Key,
    /// The administrator wants it renewed now.
    pub(crate) is_requested: bool,
    /// The administrator wants `next_key` used.
    pub(crate) wants_new_key: bool,
    pub(crate) failure: Option<Failure>,
}

impl RecordType for Certificate {
    const KIND: &'static str = "acme-certificate";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// The failed orders since the last success.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Failure {
    pub(crate) count: u32,
    pub(crate) reason: String,
    pub(crate) node: u64,
    pub(crate) retry_at: u64,
    /// [`Plan::method`] at the time. Another method need not wait.
    pub(crate) method: String,
}

/// A certificate's key.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Key {
    pub(crate) pem: String,
    /// Of the SubjectPublicKeyInfo, hexadecimal.
    pub(crate) sha256: String,
    pub(crate) created: u64,
}

/// The account at the authority whose directory URL names the record.
#[derive(Default, Serialize, Deserialize)]
pub struct Account {
    /// As `instant_acme` serializes them, with the key; empty without an account.
    pub(crate) credentials: String,
    pub(crate) contact: Option<String>,
}

impl RecordType for Account {
    const KIND: &'static str = "acme-account";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// What the node whose id names the record serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub(crate) is_front: bool,
    pub(crate) has_http: bool,
    pub(crate) has_https: bool,
    /// The hash of its key for each MX name for which it serves an ACME certificate.
    pub(crate) keys: BTreeMap<String, String>,
}

impl RecordType for Report {
    const KIND: &'static str = "acme-node";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Certificate {
    pub(crate) fn is_issued(&self) -> bool {
        !self.chain.is_empty()
    }

    /// Whether the next order uses the next key. A change that fails must not hold up a renewal that is due.
    pub(crate) fn changes_key(&self, now: u64) -> bool {
        self.wants_new_key && (self.failure.is_none() || now < last_part(self.not_before, self.not_after, 3))
    }

    /// When it is to be ordered; `now` if that is overdue.
    pub(crate) fn next_order(&self, plan: &Plan, now: u64) -> u64 {
        let is_current = self.is_issued() && !self.is_requested && self.authority == plan.url;
        let due = if is_current {
            last_part(self.not_before, self.not_after, 3)
        } else {
            now
        };
        // A later time was written by a node with a wrong clock.
        let holds = |failure: &&Failure| failure.method == plan.method() && failure.retry_at <= now + RETRY_MAX;
        let retry_at = self.failure.as_ref().filter(holds).map(|failure| failure.retry_at);
        due.max(now).max(retry_at.unwrap_or(0))
    }
}

/// When one of so many parts of a lifetime is left.
pub(crate) fn last_part(not_before: u64, not_after: u64, parts: u64) -> u64 {
    not_after - not_after.saturating_sub(not_before) / parts
}

/// The pause after so many failures in a row. Let's Encrypt allows five failed validations of a name per hour, and
/// suspends a name that keeps failing more than once a day.
pub(crate) fn backoff(failures: u32) -> u64 {
    match failures {
        0..8 => (5 * MINUTE) << failures.saturating_sub(1),
        8..48 => 6 * HOUR,
        _ => DAY,
    }
}

/// The longest pause that an authority can ask for. Let's Encrypt counts certificates by the week.
pub(crate) const RETRY_MAX: u64 = 7 * DAY;

impl Key {
    /// ECDSA P-256, which every TLS 1.2 client supports.
    pub(crate) fn generate(now: u64) -> Result<Self, rcgen::Error> {
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(Self {
            pem: pair.serialize_pem(),
            sha256: hex::encode(digest(&SHA256, &pair.subject_public_key_info()).as_ref()),
            created: now,
        })
    }
}

/// All certificates, by name.
pub(crate) async fn certificates(directory: &Directory) -> Result<BTreeMap<String, Typed<Certificate>>, RecordError> {
    let mut all = BTreeMap::<String, _>::new();
    loop {
        let after = all.keys().next_back().map(String::as_str);
        let page = directory.records(&Scope::Cluster, Certificate::KIND, "", after, RECORDS_PER_PAGE_MAX);
        let page = page.await?;
        for record in page.records {
            let bytes = match &record.value {
                Value::Bytes(bytes) => Some((record.version, bytes.as_slice())),
                Value::Blob { .. } => None,
            };
            let certificate = Typed::decode(&record.name, bytes)?;
            all.insert(record.name, certificate);
        }
        if !page.more {
            return Ok(all);
        }
    }
}

/// The report of every member; `None` for one that has made none.
pub(crate) async fn reports(directory: &Directory) -> Result<Vec<Option<Report>>, RecordError> {
    let mut reports = Vec::new();
    for row in directory.query(|reader| reader.nodes()).await? {
        let report = directory.load(&Scope::Cluster, &row.node.0.to_string()).await?;
        reports.push(report.version().map(|_| report.value));
    }
    Ok(reports)
}

/// The compare-and-set that stores a record.
pub(crate) fn put<T: RecordType>(record: &Typed<T>) -> Result<DirectoryChange, RecordError> {
    Ok(DirectoryChange {
        value: Some(record.encode()?),
        ..delete(record)
    })
}

/// The compare-and-set that deletes a record.
pub(crate) fn delete<T: RecordType>(record: &Typed<T>) -> DirectoryChange {
    DirectoryChange {
        scope: Scope::Cluster,
        key: record.key().clone(),
        expected: record.expected(),
        value: None,
    }
}

/// Whether another writer was first.
pub(crate) fn is_conflict(error: &RecordError) -> bool {
    matches!(error, RecordError::Refused(state::Refusal::RecordConflict(_)))
}
