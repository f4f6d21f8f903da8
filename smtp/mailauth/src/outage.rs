//! Notices that the resolver answers nothing, so that not every message waits for it.
//!
//! A sender's names prove nothing: a forger could otherwise suspend all DMARC policies with a silent name server of his
//! own. So a slow check only starts a probe, which asks for a name that the root zone denies.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use dns::{Dns, RecordType};
use tokio::time::{Instant, sleep, timeout};

use crate::lookup::Lookups;

/// Checks that take this long start a probe. A probe that fails sooner shows no outage, since nobody has to wait.
const SLOW_TIME: Duration = Duration::from_secs(2);
/// How long a probe waits. It is what a check would wait.
const PROBE_TIME: Duration = Duration::from_secs(10);
/// Between two probes.
const PROBE_PAUSE: Duration = Duration::from_secs(5);
/// How long a check waits during an outage: enough for cached answers.
const OUTAGE_TIME: Duration = Duration::from_millis(50);

/// A resolver, and whether it answers.
pub(crate) struct WatchedDns {
    dns: Arc<dyn Dns>,
    is_probing: AtomicBool,
    is_down: AtomicBool,
    /// Each probe asks for a new name, which no cache holds.
    probes: AtomicU64,
}

impl WatchedDns {
    pub(crate) fn new(dns: Arc<dyn Dns>) -> Arc<Self> {
        Arc::new(Self {
            dns,
            is_probing: AtomicBool::new(false),
            is_down: AtomicBool::new(false),
            probes: AtomicU64::new(0),
        })
    }

    /// Whether the last probe got no answer.
    pub(crate) fn is_down(&self) -> bool {
        self.is_down.load(Relaxed)
    }

    /// Lookups that end after `time`, or almost at once during an outage.
    pub(crate) fn within(&self, time: Duration) -> Lookups<'_> {
        let time = if self.is_down() { OUTAGE_TIME } else { time };
        Lookups::within(self.dns.as_ref(), time)
    }

    /// Runs the checks of a message, and starts probing if they are slow.
    pub(crate) async fn watch<T>(self: &Arc<Self>, checks: impl Future<Output = T>) -> T {
        let mut checks = Box::pin(checks);
        if let Ok(results) = timeout(SLOW_TIME, &mut checks).await {
            return results;
        }
        if !self.is_probing.swap(true, Relaxed) {
            tokio::spawn(probe_until_up(Arc::downgrade(self)));
        }
        checks.await
    }

    async fn probe(&self) {
        // systemd-resolved does not send a name of one label to DNS.
        let name = format!("probe.everpost-probe-{}", self.probes.fetch_add(1, Relaxed));
        let began = Instant::now();
        let lookups = Lookups::within(self.dns.as_ref(), PROBE_TIME);
        let is_down = lookups.answer(&name, RecordType::TXT).await.is_err() && began.elapsed() >= SLOW_TIME;
        match (self.is_down.swap(is_down, Relaxed), is_down) {
            (false, true) => tracing::warn!(
                "DNS does not answer, so incoming mail is not authenticated; check relay.dns or the system's resolver"
            ),
            (true, false) => tracing::info!("DNS responds again; the checks of incoming mail wait for it"),
            _ => {}
        }
    }
}

async fn probe_until_up(watched: Weak<WatchedDns>) {
    while let Some(watched) = watched.upgrade() {
        watched.probe().await;
        sleep(PROBE_PAUSE).await;
        if !watched.is_down() {
            watched.is_probing.store(false, Relaxed);
            return;
        }
    }
}
