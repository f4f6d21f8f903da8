//! Requests about the DNS records of a domain. The crate `zone` answers them.

use std::sync::Arc;

use admin_api::dns as api;
use async_trait::async_trait;
use axum::Json;
use axum::extract::{Path, State};
use core_types::Domain;

use crate::handlers::{Answer, parse_domain};
use crate::router::Body;
use crate::server::Context;
use crate::{AdminError, Kind};

/// The DNS records of the local domains. Every method fails with `NoSuchObject` for another domain.
#[async_trait]
pub trait DomainDns: Send + Sync {
    /// The records that a domain needs.
    async fn records(&self, domain: &Domain) -> Result<api::DnsRecords, AdminError>;

    /// The same as a zone file.
    async fn zone_file(&self, domain: &Domain) -> Result<api::ZoneFile, AdminError>;

    /// Compares them with DNS.
    async fn check(&self, domain: &Domain) -> Result<api::DnsCheck, AdminError>;

    /// What the parent zone needs. Makes the DNSSEC key if there is none yet.
    async fn delegation(&self, domain: &Domain) -> Result<api::Delegation, AdminError>;

    /// The records that the administrator added.
    async fn own_records(&self, domain: &Domain) -> Result<Vec<api::OwnRecord>, AdminError>;

    /// Adds one, and returns it as it is stored.
    async fn add_record(&self, domain: &Domain, record: api::OwnRecord) -> Result<api::OwnRecord, AdminError>;

    /// Removes some, and returns them.
    async fn remove_records(
        &self,
        domain: &Domain,
        removal: api::RecordRemoval,
    ) -> Result<Vec<api::OwnRecord>, AdminError>;

    /// Sets which part of the domain the cluster serves.
    async fn set_sub_zone(&self, domain: &Domain, request: api::SubZone) -> Result<(), AdminError>;

    /// Tests and sets the server that gets updates by RFC 2136.
    async fn set_update_server(
        &self,
        domain: &Domain,
        request: api::UpdateServer,
    ) -> Result<api::UpdatePlan, AdminError>;

    /// Fails if other domains' records would break without this domain. It accepts a domain that is not local.
    async fn check_removal(&self, domain: &Domain) -> Result<(), AdminError>;

    /// Ends the updates by RFC 2136.
    async fn stop_updates(&self, domain: &Domain) -> Result<(), AdminError>;
}

fn dns(context: &Context) -> Result<Arc<dyn DomainDns>, AdminError> {
    let dns = context.node.dns();
    dns.ok_or_else(|| AdminError::new(Kind::Failed, "this node does not manage DNS records"))
}

pub(crate) async fn records(State(context): State<Context>, Path(domain): Path<String>) -> Answer<api::DnsRecords> {
    dns(&context)?.records(&parse_domain(&domain)?).await.map(Json)
}

pub(crate) async fn zone_file(State(context): State<Context>, Path(domain): Path<String>) -> Answer<api::ZoneFile> {
    dns(&context)?.zone_file(&parse_domain(&domain)?).await.map(Json)
}

pub(crate) async fn check(State(context): State<Context>, Path(domain): Path<String>) -> Answer<api::DnsCheck> {
    dns(&context)?.check(&parse_domain(&domain)?).await.map(Json)
}

pub(crate) async fn delegation(State(context): State<Context>, Path(domain): Path<String>) -> Answer<api::Delegation> {
    dns(&context)?.delegation(&parse_domain(&domain)?).await.map(Json)
}

pub(crate) async fn own_records(
    State(context): State<Context>,
    Path(domain): Path<String>,
) -> Answer<Vec<api::OwnRecord>> {
    dns(&context)?.own_records(&parse_domain(&domain)?).await.map(Json)
}

pub(crate) async fn add_record(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(record): Body<api::OwnRecord>,
) -> Answer<api::OwnRecord> {
    dns(&context)?
        .add_record(&parse_domain(&domain)?, record)
        .await
        .map(Json)
}

pub(crate) async fn remove_records(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(removal): Body<api::RecordRemoval>,
) -> Answer<Vec<api::OwnRecord>> {
    dns(&context)?
        .remove_records(&parse_domain(&domain)?, removal)
        .await
        .map(Json)
}

pub(crate) async fn set_sub_zone(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(request): Body<api::SubZone>,
) -> Answer<()> {
    dns(&context)?
        .set_sub_zone(&parse_domain(&domain)?, request)
        .await
        .map(Json)
}

pub(crate) async fn set_update_server(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(request): Body<api::UpdateServer>,
) -> Answer<api::UpdatePlan> {
    dns(&context)?
        .set_update_server(&parse_domain(&domain)?, request)
        .await
        .map(Json)
}

pub(crate) async fn stop_updates(State(context): State<Context>, Path(domain): Path<String>) -> Answer<()> {
    dns(&context)?.stop_updates(&parse_domain(&domain)?).await.map(Json)
}
