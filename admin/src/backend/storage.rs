//! The interface to the node's storage policies.

use admin_api::storage::{DomainStorage, StorageApply, StorageChange, StorageStatus};
use admin_error::AdminError;
use async_trait::async_trait;
use core_types::Domain;

/// The node's storage policies.
#[async_trait]
pub trait Storage: Send + Sync {
    /// The policies and the last pass.
    async fn status(&self) -> Result<StorageStatus, AdminError>;

    /// Changes a domain's policy, after testing a new tier.
    async fn set(&self, domain: Domain, change: StorageChange) -> Result<DomainStorage, AdminError>;

    /// Asks for a pass, and returns its number.
    fn apply(&self, request: StorageApply) -> u64;
}
