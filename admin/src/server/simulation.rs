//! Serves the handlers on a listener of the simulation.

use std::future::Future;
use std::sync::Arc;

use axum::serve::Listener;
use mailstore::MailStore;

use crate::backend::Node;
use crate::request::context::Context;
use crate::router::router;

/// Serves the handlers without authorization or audit until `until` is ready, for the simulation.
///
/// # Errors
/// When the socket fails.
pub async fn serve<L>(
    listener: L,
    store: MailStore,
    node: Arc<dyn Node>,
    until: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()>
where
    L: Listener<Addr: std::fmt::Debug>,
{
    axum::serve(listener, router(Context::new(store, node)))
        .with_graceful_shutdown(until)
        .await
}
