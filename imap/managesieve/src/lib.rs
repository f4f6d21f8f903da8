//! The ManageSieve server (RFC 5804), with which users upload and activate their Sieve scripts.
//!
//! [`serve`] runs one connection; [`proto`] reads its commands and writes its responses.
//!
//! Not here: listening, who may log in, and how scripts are checked and stored (crate `scripts`).

pub mod proto;

mod session;

use std::sync::Arc;

use core_types::{BlockingPool, BoxFuture};
use directory::SessionCount;
use mailstore::MailStore;

/// What the sessions of a node have in common. Clones share everything.
#[derive(Clone)]
pub struct Context {
    store: MailStore,
    pool: Arc<dyn BlockingPool>,
    sessions: SessionCount,
}

impl Context {
    /// For sessions over this mail store. Scripts are compiled on `pool`.
    #[must_use]
    pub fn new(store: MailStore, pool: Arc<dyn BlockingPool>) -> Self {
        let sessions = SessionCount::default();
        Self { store, pool, sessions }
    }
}

/// What a client is told for whom there is no room: see [`listener::serve_listener`].
pub const BUSY: &[u8] = b"BYE (TRYLATER) \"Too many connections, try again later\"\r\n";

/// Serves one connection until it ends.
pub fn serve(connection: listener::Connection, context: Context) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        session::Session::new(connection, context).run().await;
    })
}
