//! The handlers of storage policies.

use std::sync::Arc;

use admin_api::storage::{DomainStorage, StorageApply, StorageChange, StorageStatus};
use async_trait::async_trait;
use axum::Json;
use axum::extract::{Path, State};
use core_types::Domain;

use crate::handlers::{Answer, parse_domain};
use crate::router::Body;
use crate::server::Context;
use crate::{AdminError, Kind};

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

pub(crate) async fn status(State(context): State<Context>) -> Answer<StorageStatus> {
    storage(&context)?.status().await.map(Json)
}

pub(crate) async fn set(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(change): Body<StorageChange>,
) -> Answer<DomainStorage> {
    storage(&context)?.set(parse_domain(&domain)?, change).await.map(Json)
}

pub(crate) async fn apply(State(context): State<Context>, Body(request): Body<StorageApply>) -> Answer<u64> {
    Ok(Json(storage(&context)?.apply(request)))
}

pub(crate) fn storage(context: &Context) -> Result<Arc<dyn Storage>, AdminError> {
    let storage = context.node.storage();
    storage.ok_or_else(|| AdminError::new(Kind::Failed, "this node does not support storage policies"))
}
