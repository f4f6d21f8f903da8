//! Connections that have done their work and wait a few seconds for more.
//!
//! At most [`RELAY_IDLE_CONNECTIONS_MAX`] for [`RELAY_IDLE`] each; one is taken only for the same server, address and way of
//! protecting it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use core_types::limits::{RELAY_IDLE, RELAY_IDLE_CONNECTIONS_MAX, RELAY_MESSAGES_PER_CONNECTION_MAX};
use parking_lot::Mutex;

use crate::policy::Check;
use crate::servers::Security;
use crate::session::Session;
use crate::{Fingerprint, Login};

/// For what a connection is good.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) address: SocketAddr,
    /// The name that its certificate was checked for.
    pub(crate) host: String,
    pub(crate) security: Security,
    pub(crate) pin: Option<Fingerprint>,
    /// The policy that it was checked against.
    pub(crate) check: Option<Check>,
    /// With the secret, so that a changed password is tested and an expired token's session is left.
    pub(crate) login: Option<Login>,
}

/// See the module.
#[derive(Default)]
pub(crate) struct Idle(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    next: u64,
    sessions: BTreeMap<(Key, u64), Session>,
}

impl Idle {
    /// One that is there already, and on which nothing was said since.
    pub(crate) fn take(&self, key: &Key) -> Option<Session> {
        let mut state = self.0.lock();
        loop {
            let found = state
                .sessions
                .range((key.clone(), 0)..=(key.clone(), u64::MAX))
                .next_back();
            let found = found.map(|(found, _)| found.clone())?;
            let mut session = state.sessions.remove(&found)?;
            if session.is_quiet() {
                return Some(session);
            }
        }
    }

    /// Closes all of one kind, because another has stalled.
    pub(crate) fn discard(&self, key: &Key) {
        self.0.lock().sessions.retain(|(kept, _), _| kept != key);
    }

    /// Keeps it for a while, or says goodbye.
    pub(crate) fn keep(&self, key: Key, session: Session) {
        let mut state = self.0.lock();
        // TLS that did not come about is tried anew for each message.
        let is_worn = session.transactions() >= RELAY_MESSAGES_PER_CONNECTION_MAX || session.lacks_offered_tls();
        if is_worn || state.sessions.len() >= RELAY_IDLE_CONNECTIONS_MAX {
            drop(state);
            tokio::spawn(session.quit());
            return;
        }
        let place = (key, state.next);
        state.next += 1;
        state.sessions.insert(place.clone(), session);
        let state = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            tokio::time::sleep(RELAY_IDLE).await;
            let unused = state.upgrade().and_then(|state| state.lock().sessions.remove(&place));
            if let Some(session) = unused {
                session.quit().await;
            }
        });
    }
}
