//! Requests about edges.

use std::net::IpAddr;

use admin_api::edges::{Edge, NewEdge};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{GroupId, feature_level};

use crate::backend::edges::Edges;
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_domain;

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<Edge>> {
    edges(&context)?.list().await.map(Json)
}

pub(crate) async fn add(State(context): State<Context>, Body(edge): Body<NewEdge>) -> Answer<()> {
    let edge = validate(edge)?;
    let level = context
        .store
        .groups()
        .check_level(GroupId::DIRECTORY, feature_level::EDGES);
    if let Some(refusal) = level.await.map_err(consensus::ProposeError::from)? {
        return Err(refusal.into());
    }
    edges(&context)?.add(edge).await.map(Json)
}

pub(crate) async fn remove(State(context): State<Context>, Path(name): Path<String>) -> Answer<()> {
    edges(&context)?.remove(&name.to_ascii_lowercase()).await.map(Json)
}

fn edges(context: &Context) -> Result<&dyn Edges, AdminError> {
    let missing = || AdminError::new(Kind::NotAllowed, "this node does not support edges");
    context.node.edges().ok_or_else(missing)
}

fn validate(mut edge: NewEdge) -> Result<NewEdge, AdminError> {
    let hostname = parse_domain(&edge.hostname)?;
    edge.hostname = hostname.as_str().to_owned();
    edge.name.make_ascii_lowercase();
    edge.addresses.iter_mut().for_each(|ip| *ip = ip.to_canonical());
    edge.addresses.sort();
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let problem = if !(1..=63).contains(&edge.name.len()) || !edge.name.bytes().all(is_name) {
        "an edge's name must have 1 to 63 letters, digits or hyphens"
    } else if hostname.is_literal() || !edge.hostname.contains('.') || edge.hostname.parse::<IpAddr>().is_ok() {
        "an edge's host name must be its full name in DNS, such as edge1.example.org"
    } else if !matches!(*edge.addresses, [_] | [IpAddr::V4(_), IpAddr::V6(_)]) {
        "give the edge's IPv4 address, its IPv6 address, or one of each"
    } else if !edge.addresses.iter().copied().all(outbound::is_public) {
        "an edge's addresses must be public, because they are published in DNS"
    } else if edge.port == Some(0) {
        "an edge's port must be between 1 and 65535"
    } else {
        return Ok(edge);
    };
    Err(AdminError::new(Kind::Usage, problem))
}
