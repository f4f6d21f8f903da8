//! The request to replace all keys: that of the account, and the current and next key of each certificate.
//!
//! The request only marks the records. The [`crate::Manager`] carries it out.

use core_types::{BoxFuture, hex};
use directory::{Directory, RecordError};
use ring::digest::{SHA256, digest};
use state::records::Scope;

use crate::RenewError;
use crate::plan::Plan;
use crate::records::{self, Account, CertificateId};

/// The key of the account or of a certificate.
#[derive(Debug)]
pub struct KeyState {
    /// `account`, or the certificate's label.
    pub name: String,
    /// A hash that identifies it, hexadecimal.
    pub id: String,
    /// What its replacement waits for.
    pub next_step: Option<String>,
}

/// The keys in use; none while ACME is off.
///
/// # Errors
/// [`RecordError`], if the local replica cannot be read.
pub fn keys(directory: &Directory) -> BoxFuture<'_, Result<Vec<KeyState>, RecordError>> {
    Box::pin(async move {
        let mut keys = Vec::new();
        let Some(plan) = Plan::read(directory).await? else {
            return Ok(keys);
        };
        let account = directory.load::<Account>(&Scope::Cluster, &plan.url).await?.value;
        if !account.credentials.is_empty() {
            keys.push(KeyState {
                name: "account".to_owned(),
                id: hex::encode(digest(&SHA256, account.credentials.as_bytes()).as_ref()),
                next_step: account
                    .wants_new_key
                    .then(|| "wait: the next order replaces it".to_owned()),
            });
        }
        for (id, record) in records::certificates(directory).await? {
            let certificate = record.value;
            let is_requested = certificate.discards_next_key || certificate.wants_new_key;
            let next_step = match &certificate.failure {
                Some(failure) if is_requested => Some(format!("the order will be retried: {}", failure.reason)),
                None if is_requested => Some("wait: a certificate with a new key is being ordered".to_owned()),
                _ if certificate.revocations.is_empty() => None,
                _ => Some("wait: the old certificate is being revoked".to_owned()),
            };
            if certificate.is_issued() && plan.wanted.contains(&id) {
                keys.push(KeyState {
                    name: id.label(),
                    id: certificate.key.sha256,
                    next_step,
                });
            }
        }
        Ok(keys)
    })
}

/// Has all keys replaced. With `revoke`, each certificate is revoked once the nodes serve its successor.
///
/// # Errors
/// [`RenewError`].
pub fn request_rotation(directory: &Directory, revoke: bool) -> BoxFuture<'_, Result<(), RenewError>> {
    Box::pin(async move {
        let plan = Plan::read(directory).await?.ok_or(RenewError::Off)?;
        let mut account = directory.load::<Account>(&Scope::Cluster, &plan.url).await?;
        if !account.value.credentials.is_empty() {
            account.value.wants_new_key = true;
            directory.save(&Scope::Cluster, account).await?;
        }
        // An unused certificate too, so that its keys do not return with its name.
        for id in records::certificates(directory).await?.into_keys() {
            directory.retry(|| request(directory, &id, revoke)).await?;
        }
        Ok(())
    })
}

async fn request(directory: &Directory, id: &CertificateId, revoke: bool) -> Result<(), RecordError> {
    let mut record = id.load(directory).await?;
    if !record.value.is_issued() {
        return Ok(());
    }
    record.value.discards_next_key = true;
    record.value.has_leaked |= revoke;
    id.save(directory, &record).await
}
