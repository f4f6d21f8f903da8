//! The floating address: one address of the LAN, which one of the live nodes that name it has.
//!
//! They settle it by ARP, on that LAN itself, so that it takes no majority and no other site. The system is only ever lent the address, for a few
//! seconds: a machine loses it when its process is killed or stands still. It uses the system directly, and no simulation runs it.

mod arp;
mod claim;
mod device;

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use admin_types::{Check, HealthCode};
use core_types::BoxFuture;
use listener::Shutdown;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use self::claim::{Act, Claim, LIFETIME, TICK};
use self::device::Device;

/// How well a node can serve clients, the best first. The numbers are sent to other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// It reaches a quorum of every mailbox group of its site.
    Healthy = 0,
    /// It serves only some groups, or without their quorum.
    Degraded = 1,
    /// It serves no group, or cannot take mail.
    Failed = 2,
}

/// The addresses that this node cannot hold, each with the reason.
#[derive(Debug, Default)]
pub struct Trouble(Mutex<BTreeMap<Ipv4Addr, String>>);

impl Trouble {
    fn set(&self, address: Ipv4Addr, why: Option<&str>) {
        let Some(why) = why else {
            self.0.lock().remove(&address);
            return;
        };
        if self.0.lock().insert(address, why.to_owned()).as_deref() != Some(why) {
            tracing::warn!(%address, why, "cannot acquire the floating address; retrying");
        }
    }

    /// The health checks that fail.
    pub fn checks(&self) -> Vec<Check> {
        let check = |(address, why): (&Ipv4Addr, &String)| {
            HealthCode::FloatingUnusable.check(format!("this node cannot hold the floating address {address}: {why}."))
        };
        self.0.lock().iter().map(check).collect()
    }
}

/// Holds the address whenever nobody else does, and hands it over to a healthier node. Ends when the node stops.
/// Needs a multi-threaded runtime.
pub fn run(
    address: Ipv4Addr,
    health: watch::Receiver<Health>,
    trouble: Arc<Trouble>,
    shutdown: Shutdown,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        wait_for_leftover_lease(address, &shutdown).await;

        while !shutdown.is_stopped() {
            if let Err(error) = take_part(address, &health, &trouble, &shutdown).await {
                trouble.set(address, Some(&error.to_string()));
                sleep(AGAIN).await;
            }
        }
    })
}

/// After a crash, the machine keeps the address until its lease expires. An address that outlasts any lease is an
/// administrator's or another process's, and [`Device::open`] refuses it.
async fn wait_for_leftover_lease(address: Ipv4Addr, shutdown: &Shutdown) {
    let deadline = Instant::now() + LEFTOVER_MAX;
    while Instant::now() < deadline && !shutdown.is_stopped() && block_in_place(|| device::is_assigned(address)) {
        sleep(TICK).await;
    }
}

async fn take_part(
    address: Ipv4Addr,
    health: &watch::Receiver<Health>,
    trouble: &Trouble,
    shutdown: &Shutdown,
) -> io::Result<()> {
    // The system may have each of these calls wait for others that change its network.
    let mut device = block_in_place(|| Device::open(address))?;
    let mut claim = Claim::new(device.mac());
    while !shutdown.is_stopped() {
        let health = *health.borrow();
        block_in_place(|| match claim.tick(&device.heard()?, health) {
            Act::Nothing => Ok(()),
            Act::Probe => device.probe(),
            Act::Hold => device.hold(),
            Act::Release => device.release(),
            Act::Report(health) => device.report(health),
            Act::HandOver => {
                tracing::warn!(%address, ?health, "handing the floating address over to a healthier node");
                device.release()
            }
        })?;
        let why = claim
            .is_a_strangers()
            .then_some("a machine outside the cluster is using it");
        trouble.set(address, why);
        sleep(TICK).await;
    }
    sleep(LAST_WORDS).await;
    Ok(())
}

/// How long a lease can outlast its process. The kernel rounds up the time at which it removes expired addresses.
const LEFTOVER_MAX: Duration = Duration::from_secs(LIFETIME as u64 + 2);
/// Between two attempts; long enough for another node to take the address.
const AGAIN: Duration = Duration::from_secs(3);
/// For how long a node that stops keeps the address at most, so that its sessions can end in order.
const LAST_WORDS: Duration = Duration::from_secs(1);
