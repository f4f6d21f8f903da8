//! Requests about lost messages, and about nodes and sites whose data may be lost.

use admin_api::lost::{ConfirmRollback, GiveUp, GivenUp, LostMessage, ReplacedNode, RolledBackSite};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{BlobId, GroupId, NodeId};
use directory::rollbacks;
use mailstore::HeaderKeys;
use mailstore::retention::subject_of;
use state::mailbox::Reader;

use super::nodes::number;
use crate::request::context::Context;
use crate::request::json::{Answer, Body};

pub(crate) async fn messages(State(context): State<Context>) -> Answer<Vec<LostMessage>> {
    let mut messages = context.node.lost_messages().await?;
    if context.reach.reads_mail() {
        for message in &mut messages {
            if let Some(structure) = read_structure(&context, message).await {
                add_header_fields(message, &structure);
            }
        }
    }
    Ok(Json(messages))
}

pub(crate) async fn give_up(State(context): State<Context>, Body(request): Body<GiveUp>) -> Answer<GivenUp> {
    context.node.give_up_messages(request).await.map(Json)
}

pub(crate) async fn replaced_nodes(State(context): State<Context>) -> Answer<Vec<ReplacedNode>> {
    context.node.replaced_nodes().await.map(Json)
}

pub(crate) async fn confirm_loss(State(context): State<Context>, Path(node): Path<String>) -> Answer<()> {
    context
        .node
        .confirm_loss(NodeId(number(&node, "node")?))
        .await
        .map(Json)
}

pub(crate) async fn rolled_back_sites(State(context): State<Context>) -> Answer<Vec<RolledBackSite>> {
    let sites = rollbacks::list(context.store.directory(), ACCOUNTS_MAX).await?;
    Ok(Json(sites))
}

pub(crate) async fn confirm_rollback(State(context): State<Context>, Body(seen): Body<ConfirmRollback>) -> Answer<()> {
    if !rollbacks::confirm(context.store.directory(), seen).await? {
        let text = "that loss is confirmed already, or the site was rolled back again: see `everpost lost list`";
        return Err(AdminError::new(Kind::NoSuchObject, text));
    }
    Ok(Json(()))
}

/// A message's encoded structure, if this node has a replica of its group.
async fn read_structure(context: &Context, message: &LostMessage) -> Option<Vec<u8>> {
    let blob = BlobId::parse_hex(&message.blob).filter(|_| message.is_mail())?;
    let group = GroupId(message.group);
    let groups = context.store.groups();
    let read = groups.query(group, move |view| Reader::new(view).structure_of_blob(blob));
    read.await.ok().flatten()
}

fn add_header_fields(message: &mut LostMessage, structure: &[u8]) {
    message.from = shortened(&HeaderKeys::of(structure).from);
    message.subject = shortened(&subject_of(structure));

    let parsed = mime::Structure::from_bytes(structure).ok();
    let envelope = parsed.as_ref().and_then(mime::Structure::envelope);
    let date = envelope.and_then(|envelope| envelope.date.as_deref());
    message.date = shortened(&String::from_utf8_lossy(date.unwrap_or_default()));
}

fn shortened(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.chars().take(FIELD_CHARS_MAX).collect())
}

/// The addresses that are listed for one site.
const ACCOUNTS_MAX: usize = 1000;
/// What is shown of a header field.
const FIELD_CHARS_MAX: usize = 120;
