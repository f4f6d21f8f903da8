//! What a cluster sends while it is idle, and for a change of the directory: the inputs of the scaling model.

use std::time::Duration;

use super::found::{Slot, patient};
use super::{Run, atlas};
use crate::host::Host;
use crate::net::Weather;

/// The length of each count, and of the pause before the first.
const WINDOW: Duration = Duration::from_secs(10);

impl Run {
    /// Sets the counters `traffic.*`, if the schedule asks for them.
    pub(super) fn measure_traffic(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host]) -> Result<(), String> {
        if self.plan.schedule.knob(atlas::TRAFFIC, 0) == 0 {
            return Ok(());
        }
        let (weather, book, node) = (self.weather.clone(), self.book.clone(), self.site.members()[0]);
        let outcome = Slot::default();
        let result = outcome.clone();
        sim.client("meter", async move {
            tokio::time::sleep(WINDOW).await;
            let idle = count(&weather).await;
            let change = patient(node, "POST", "/v1/domains", r#"{"domain":"meter.test"}"#);
            let (busy, changed) = futures_util::future::join(count(&weather), change).await;
            for (window, counts) in [("idle", idle), ("change", busy)] {
                for (name, value) in counts {
                    book.add(&format!("traffic.{window}.{name}"), value);
                }
            }
            result.set(changed.map(drop).map_err(|failure| format!("I32: {failure}")));
            Ok(())
        });
        self.step_until(sim, hosts, WINDOW * 10, || outcome.is_set())?;
        outcome.take()
    }
}

/// Waits for one window. Gives what all nodes sent in it, the packets of the busiest, and what left the sites.
async fn count(weather: &Weather) -> [(&'static str, u64); 5] {
    let before = weather.traffic();
    drop(weather.take_sent());
    tokio::time::sleep(WINDOW).await;
    let (sent, wan) = (weather.take_sent(), weather.traffic());
    [
        ("packets", sent.iter().map(|node| node.datagrams).sum()),
        ("bytes", sent.iter().map(|node| node.octets).sum()),
        ("busiest", sent.iter().map(|node| node.datagrams).max().unwrap_or(0)),
        ("wan_packets", wan.datagrams - before.datagrams),
        ("wan_bytes", wan.octets - before.octets),
    ]
}
