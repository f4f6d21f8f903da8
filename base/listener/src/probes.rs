//! The connections with which a node tests its own listeners.
//!
//! A probe is known by its source address and port, which it registers while its socket holds them. So no client can
//! pass for one.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;

/// The sources of a node's probes. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Probes(Arc<Mutex<BTreeSet<SocketAddr>>>);

/// Marks connections from one source as probes, until it is dropped.
#[derive(Debug)]
pub struct ProbeSource {
    probes: Probes,
    source: SocketAddr,
}

impl Probes {
    /// Registers the address of a socket that is bound and has not connected yet.
    #[must_use]
    pub fn register(&self, source: SocketAddr) -> ProbeSource {
        let source = canonical(source);
        self.0.lock().insert(source);
        ProbeSource {
            probes: self.clone(),
            source,
        }
    }

    pub(crate) fn contains(&self, peer: SocketAddr) -> bool {
        self.0.lock().contains(&canonical(peer))
    }
}

impl Drop for ProbeSource {
    fn drop(&mut self) {
        self.probes.0.lock().remove(&self.source);
    }
}

const fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
