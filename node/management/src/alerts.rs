//! Alerts: reports health problems to people, by mail and webhook.
//!
//! Every node evaluates its own health. The running node with the lowest id collects the results (`coordinator`),
//! decides what is news (`detector`) and sends it (`delivery`).
//!
//! Nothing here needs a quorum or a writable disk. So the record of what was sent (`ledger`) is not replicated by Raft:
//! each node has a copy, and copies are merged. Losing it repeats a notification, and never suppresses one.
//!
//! A destination can be set only from `feature_level::ALERTS` on. Without one, no request is sent and no file written.

mod coordinator;
mod delivery;
mod detector;
mod ledger;
mod metered;
mod notification;
mod protocol;
mod settings;
#[cfg(test)]
mod tests;
mod webhook;

use std::sync::{Arc, Weak};
use std::time::Duration;

use admin::{AdminError, Node as _};
use admin_api::Check;
use admin_api::alerts::AlertTested;
use core_types::NodeId;
use futures_util::future::join_all;
use outbound::https;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use transport::Protocol as _;

use self::coordinator::Coordinator;
use self::ledger::Ledger;
use self::protocol::AlertsProtocol;
use self::settings::Settings;
pub(crate) use self::settings::are_off;
use crate::Backend;
use crate::operations::file::File;

/// One node's part in alerting.
pub struct Alerts {
    /// Weak, because the back end holds this.
    backend: Weak<Backend>,
    http: https::Client,
    /// The settings as last read. They stay in use while the directory cannot be read.
    settings: Mutex<Arc<Settings>>,
    ledger: watch::Sender<Ledger>,
    /// This node's failed checks, and when they were evaluated.
    health: Mutex<Option<(Instant, Vec<Check>)>>,
    /// When a node with a lower id last acted as coordinator.
    outranked: Mutex<Option<(NodeId, Instant)>>,
    /// The destinations that keep failing, as the coordinator reports them.
    failing: Mutex<Vec<Check>>,
}

impl Alerts {
    /// Registers the service and starts the workers. The node need not serve yet.
    pub async fn start(backend: &Arc<Backend>, http: https::Client, tasks: &mut JoinSet<()>) {
        let file = File::new(backend, "alerts");
        let (ledger, changes) = watch::channel(file.load().await);
        let alerts = Arc::new(Self {
            backend: Arc::downgrade(backend),
            http: https::Client {
                timeout: HTTP_TIMEOUT,
                ..http
            },
            settings: Mutex::default(),
            ledger,
            health: Mutex::default(),
            outranked: Mutex::default(),
            failing: Mutex::default(),
        });
        backend
            .cluster
            .transport
            .register(AlertsProtocol::SERVICE, Arc::<Self>::clone(&alerts));
        backend.alerts.get_or_init(|| Arc::clone(&alerts));
        tasks.spawn(save_changes(file, changes));
        tasks.spawn(Arc::clone(&alerts).evaluate(Arc::clone(backend)));
        tasks.spawn(Coordinator::new(alerts, Arc::clone(&backend.cluster)).run());
    }

    /// The health checks of the destinations.
    pub(crate) fn checks(&self) -> Vec<Check> {
        self.failing.lock().clone()
    }

    /// Sends a test alert to every destination.
    pub(crate) async fn test(&self, backend: &Backend) -> Result<Vec<AlertTested>, AdminError> {
        let settings = Settings::read(&backend.cluster).await?;
        let mut tests = Vec::new();
        for name in settings.destinations.keys() {
            let sent = delivery::send(backend, &self.http, &settings, name, &[], TEST_TIMEOUT);
            tests.push(async move {
                let error = sent.await.err();
                AlertTested {
                    destination: name.clone(),
                    error,
                }
            });
        }
        Ok(join_all(tests).await)
    }

    /// Keeps the settings and this node's health current. It may block on a sick disk, so it has a task of its own.
    async fn evaluate(self: Arc<Self>, backend: Arc<Backend>) {
        let worker = backend.cluster.workers.register("alert-checks");
        loop {
            let run = worker.start();
            if let Ok(settings) = Settings::read(&backend.cluster).await {
                *self.settings.lock() = Arc::new(settings);
            }
            if self.settings().has_recipients() {
                match backend.status().await {
                    Ok(status) => *self.health.lock() = Some((Instant::now(), status.checks)),
                    Err(error) => run.fail(&error),
                }
            }
            run.finish();
            worker.tick(ROUND_INTERVAL).await;
        }
    }

    fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.lock())
    }

    /// `None` if this node's health is not known.
    fn recent_checks(&self) -> Option<Vec<Check>> {
        let (evaluated, checks) = self.health.lock().clone()?;
        (evaluated.elapsed() < HEALTH_AGE_MAX).then_some(checks)
    }

    fn update(&self, change: impl FnOnce(&mut Ledger)) {
        self.ledger.send_if_modified(|ledger| {
            let before = ledger.clone();
            change(ledger);
            *ledger != before
        });
    }
}

async fn save_changes(file: File, mut changes: watch::Receiver<Ledger>) {
    while changes.changed().await.is_ok() {
        let ledger = changes.borrow_and_update().clone();
        if let Err(error) = file.save(&ledger).await {
            tracing::debug!(error, "the sent alerts are not saved yet");
            sleep(ROUND_INTERVAL).await;
            changes.mark_changed();
        }
    }
}

/// Between two evaluations of health, and two rounds of the coordinator.
const ROUND_INTERVAL: Duration = Duration::from_secs(10);
const HEALTH_AGE_MAX: Duration = Duration::from_secs(45);
const HTTP_TIMEOUT: Duration = Duration::from_secs(15);
const TEST_TIMEOUT: Duration = Duration::from_secs(25);
