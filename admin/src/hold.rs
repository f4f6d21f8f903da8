//! Requests about held mail and the daily report, and the socket that can only list held mail.

use std::sync::Arc;

use admin_api::daily_report::{Report, ReportDay};
use admin_api::endpoints;
use admin_api::hold::{HeldContent, HoldControl, HoldControlled, HoldPage, HoldSearch};
use axum::extract::{Path, State};
use axum::routing::post;
use axum::{Json, Router};
use core_types::{BoxFuture, GroupId};
use filter::daily_report::DailyReport;
use filter::hold::Holds;
use mailstore::MailStore;
use tokio::net::UnixListener;

use crate::handlers::Answer;
use crate::router::Body;
use crate::server::Context;
use crate::{AdminError, Kind, Node};

/// Lists held mail, without subjects or content, until `until` is ready. Every other request is refused.
///
/// # Errors
/// When the socket fails.
pub fn serve_hold_list(
    listener: UnixListener,
    store: MailStore,
    node: Arc<dyn Node>,
    until: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<'static, std::io::Result<()>> {
    serve_until(listener, store, node, Box::pin(until))
}

fn serve_until(
    listener: UnixListener,
    store: MailStore,
    node: Arc<dyn Node>,
    until: BoxFuture<'static, ()>,
) -> BoxFuture<'static, std::io::Result<()>> {
    let router = Router::new()
        .route(&endpoints::SEARCH_HELD.path, post(search_without_content))
        .fallback(not_allowed)
        .method_not_allowed_fallback(not_allowed)
        .with_state(Context::new(store, node));
    Box::pin(
        axum::serve(listener, router)
            .with_graceful_shutdown(until)
            .into_future(),
    )
}

async fn search_without_content(State(context): State<Context>, Body(search): Body<HoldSearch>) -> Answer<HoldPage> {
    Ok(Json(holds(&context)?.search(&search, false).await?))
}

async fn not_allowed() -> AdminError {
    let text =
        "this socket only allows `everpost hold list`: ask an administrator, who can use the node's data directory";
    AdminError::new(Kind::NotAllowed, text)
}

pub(crate) async fn search(State(context): State<Context>, Body(search): Body<HoldSearch>) -> Answer<HoldPage> {
    Ok(Json(
        holds(&context)?.search(&search, context.reach.reads_mail()).await?,
    ))
}

pub(crate) async fn show(State(context): State<Context>, Path(id): Path<String>) -> Answer<HeldContent> {
    Ok(Json(holds(&context)?.show(&id).await?))
}

pub(crate) async fn control(State(context): State<Context>, Body(batch): Body<HoldControl>) -> Answer<HoldControlled> {
    let group = GroupId(batch.group);
    if context
        .store
        .directory()
        .query(|reader| reader.group(group))
        .await?
        .is_none()
    {
        return Err(AdminError::new(
            Kind::NoSuchObject,
            format!("there is no group {group}"),
        ));
    }
    let (holds, mut batch) = (holds(&context)?, batch);
    let mut controlled = holds.control(&batch).await?;
    // A cursor is the id of anybody's entry, so a tenant gets none.
    while controlled.next.is_some() && !context.reach.is_cluster() {
        batch.after = controlled.next;
        let done = controlled.done;
        controlled = holds.control(&batch).await?;
        controlled.done += done;
    }
    Ok(Json(controlled))
}

pub(crate) async fn show_report(State(context): State<Context>, Body(day): Body<ReportDay>) -> Answer<Report> {
    Ok(Json(daily_report(&context)?.show(day).await?))
}

pub(crate) async fn send_report(State(context): State<Context>, Body(day): Body<ReportDay>) -> Answer<Report> {
    Ok(Json(daily_report(&context)?.send(day).await?))
}

fn holds(context: &Context) -> Result<Holds, AdminError> {
    let holds = context.node.holds().ok_or_else(starting)?;
    Ok(holds.within(context.reach.viewer()))
}

fn daily_report(context: &Context) -> Result<Arc<DailyReport>, AdminError> {
    context.node.daily_report().ok_or_else(starting)
}

fn starting() -> AdminError {
    AdminError::new(Kind::TryAgain, "the node is starting: try again")
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixStream;

    use super::*;
    use crate::testing::site;

    #[tokio::test]
    async fn the_list_only_socket_refuses_every_other_endpoint() {
        let (_test, Context { store, node, .. }, _) = site().await;
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("admin.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        tokio::spawn(serve_hold_list(listener, store, node, std::future::pending()));
        for endpoint in endpoints::ALL {
            let mut stream = UnixStream::connect(&socket).await.unwrap();
            let (method, path) = (endpoint.method.as_str(), endpoint.path.replace(['{', '}'], ""));
            let head = format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
            stream.write_all(head.as_bytes()).await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            let is_allowed = path == endpoints::SEARCH_HELD.path;
            assert_eq!(response.starts_with("HTTP/1.1 403"), !is_allowed, "{path}: {response}");
        }
    }
}
