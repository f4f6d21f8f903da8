//! The directory records of ACME. Those with keys do not implement `Debug`, so that no log shows them.

use std::collections::BTreeMap;

use core_types::hex;
use core_types::limits::RECORDS_PER_PAGE_MAX;
use directory::{Directory, RecordError, RecordType, Typed};
use rcgen::{KeyPair, PublicKeyData};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, MergePolicy, Record, RecordKey, Scope, Value};

use crate::plan::Plan;
use crate::renewal::Schedule;
use crate::{DAY, HOUR, MINUTE};

/// Which certificate of which host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CertificateId {
    pub(crate) name: String,
    pub(crate) is_rsa: bool,
}

impl CertificateId {
    pub(crate) fn new(name: &str, is_rsa: bool) -> Self {
        Self {
            name: name.to_owned(),
            is_rsa,
        }
    }

    pub(crate) fn label(&self) -> String {
        match self.is_rsa {
            true => admin_types::certificates::rsa_label(&self.name),
            false => self.name.clone(),
        }
    }

    pub(crate) async fn load(&self, directory: &Directory) -> Result<Typed<Certificate>, RecordError> {
        let key = RecordKey::new(kind(self.is_rsa), &self.name);
        decode(&self.name, directory.record(&Scope::Cluster, &key).await?.as_ref())
    }

    /// Stores the record, unless it was written since it was loaded.
    pub(crate) async fn save(&self, directory: &Directory, record: &Typed<Certificate>) -> Result<(), RecordError> {
        directory
            .change_records(vec![self.address(put(record)?)])
            .await
            .map(drop)
    }

    /// Directs a change to this certificate's kind of record.
    pub(crate) fn address(&self, change: DirectoryChange) -> DirectoryChange {
        let key = RecordKey::new(kind(self.is_rsa), &self.name);
        DirectoryChange { key, ..change }
    }
}

fn kind(is_rsa: bool) -> &'static str {
    if is_rsa {
        "acme-rsa-certificate"
    } else {
        Certificate::KIND
    }
}

fn decode(name: &str, record: Option<&Record>) -> Result<Typed<Certificate>, RecordError> {
    let bytes = record.and_then(|record| match &record.value {
        Value::Bytes(bytes) => Some((record.version, bytes.as_slice())),
        Value::Blob { .. } => None,
    });
    Ok(Typed::decode(name, bytes)?)
}

/// The certificate of the host that names the record. Two kinds have this type, so `CertificateId` loads and saves it.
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
    pub(crate) schedule: Option<Schedule>,
    /// The administrator wants both keys replaced. `next_key` goes first, and then `wants_new_key` is set.
    pub(crate) discards_next_key: bool,
    /// The certificate is to be revoked once it has a successor with another key.
    pub(crate) has_leaked: bool,
    pub(crate) revocations: Vec<Revocation>,
}

/// A replaced certificate that has yet to be revoked.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Revocation {
    /// PEM, without its chain.
    pub(crate) certificate: String,
    /// The directory URL of the authority that issued it.
    pub(crate) authority: String,
    pub(crate) not_after: u64,
    /// The time of the next attempt.
    pub(crate) due: u64,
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
    /// The key identifier of the external account that it was bound to.
    pub(crate) eab_key_id: Option<String>,
    /// The administrator wants the key replaced. The next order does that.
    pub(crate) wants_new_key: bool,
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
    /// The same for its RSA keys.
    pub(crate) rsa_keys: BTreeMap<String, String>,
}

impl RecordType for Report {
    const KIND: &'static str = "acme-node";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Certificate {
    pub(crate) fn is_issued(&self) -> bool {
        !self.chain.is_empty()
    }

    /// The renewal information for the current chain.
    pub(crate) fn schedule(&self) -> Option<&Schedule> {
        self.schedule.as_ref().filter(|it| it.not_after == self.not_after)
    }

    /// As the authority suggests, but with time left for retries; otherwise when a third of the lifetime is left.
    pub(crate) fn renewal_time(&self) -> u64 {
        match self.schedule().and_then(|schedule| schedule.renew_at) {
            Some(suggested) => suggested.min(last_part(self.not_before, self.not_after, 10)),
            None => last_part(self.not_before, self.not_after, 3),
        }
    }

    /// Whether to ask for renewal information. RFC 9773 4.3: at once after issuance, and never after expiry.
    pub(crate) fn needs_check(&self, plan: &Plan, now: u64) -> bool {
        // A later time was written by a node with a wrong clock.
        let waits = |schedule: &Schedule| (now + 1..now + RETRY_MAX).contains(&schedule.check_at);
        now < self.not_after && self.authority == plan.url && !self.schedule().is_some_and(waits)
    }

    /// Whether the next order uses the next key. A change that fails must not hold up a renewal that is due.
    pub(crate) fn changes_key(&self, now: u64) -> bool {
        self.wants_new_key && (self.failure.is_none() || now < self.renewal_time())
    }

    /// When it is to be ordered; `now` if that is overdue.
    pub(crate) fn next_order(&self, plan: &Plan, now: u64) -> u64 {
        let is_current = self.is_issued() && !self.is_requested && self.authority == plan.url;
        let due = if is_current { self.renewal_time() } else { now };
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
    pub(crate) fn new(pair: &KeyPair, now: u64) -> Self {
        Self {
            pem: pair.serialize_pem(),
            sha256: hex::encode(digest(&SHA256, &pair.subject_public_key_info()).as_ref()),
            created: now,
        }
    }
}

/// All certificates.
pub(crate) async fn certificates(
    directory: &Directory,
) -> Result<BTreeMap<CertificateId, Typed<Certificate>>, RecordError> {
    let mut all = BTreeMap::new();
    for is_rsa in [false, true] {
        let (mut after, mut more) = (None::<String>, true);
        while more {
            let page = directory
                .records(
                    &Scope::Cluster,
                    kind(is_rsa),
                    "",
                    after.as_deref(),
                    RECORDS_PER_PAGE_MAX,
                )
                .await?;
            for record in page.records {
                all.insert(
                    CertificateId::new(&record.name, is_rsa),
                    decode(&record.name, Some(&record))?,
                );
                after = Some(record.name);
            }
            more = page.more;
        }
    }
    Ok(all)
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
