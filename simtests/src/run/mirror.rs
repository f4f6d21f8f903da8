//! The second site becomes the mirror of the first; and whether it has everything.

use std::time::Duration;

use core_types::GroupId;
use oracle::judge::Judge;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::Run;
use super::atlas::{FAIL_OVER, FAIL_OVER_MIN};
use super::found::{Slot, patient};
use crate::check;
use crate::client::admin;
use crate::host::Host;
use crate::site::Site;
use crate::workload::world::World;

/// How long a mirror may take to be current when all is quiet.
const CURRENT_WITHIN: Duration = Duration::from_secs(60);

impl Run {
    /// Orders the mirror, and returns when it is current.
    pub(super) fn mirror(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host], world: &World) -> Result<(), String> {
        // Those of the first site were made first.
        let groups = self.groups / u32::try_from(self.site.places()).unwrap_or(1);
        self.site.set_mirrored(groups);
        // A mirror shows an older state whenever it does not reach the home, whether it takes over or not.
        self.book.judge(Judge::may_part);
        self.book.judge(Judge::may_change_sides);
        (1..=groups).for_each(|group| world.part(GroupId(group)));
        // Shrinking halves it.
        let after = self
            .plan
            .schedule
            .knobs
            .get(FAIL_OVER)
            .map(|after| FAIL_OVER_MIN.max(*after));
        let outcome = Slot::default();
        let (site, result) = (self.site.clone(), outcome.clone());
        sim.client("mirrorer", async move {
            result.set(order(&site, after).await);
            Ok(())
        });
        self.step_until(sim, hosts, check::QUIET_WITHIN + 2 * CURRENT_WITHIN, || {
            outcome.is_set()
        })
        .and_then(|()| outcome.take())
        .map_err(|error| format!("founding: the mirror: {error}"))
    }
}

async fn order(site: &Site, after: Option<u64>) -> Result<(), String> {
    let body = json!({"site": "site-1", "at": "site-2", "fail_over_seconds": after}).to_string();
    patient(site.members()[0], "POST", "/v1/mirrors", &body)
        .await
        .map_err(|failure| failure.to_string())?;
    check::quiet(site).await?;
    current(site).await
}

/// Returns when every node has said of each mirrored group that its mirror is current; at once where there is none.
pub(super) async fn current(site: &Site) -> Result<(), String> {
    let begin = Instant::now();
    for node in site.members().into_iter().filter(|_| site.mirrored() > 0) {
        loop {
            let told = admin::request(node, "GET", "/v1/mirrors", "").await;
            match told.and_then(|body| admin::parse::<Vec<Value>>(&body)) {
                Ok(told) if are_current(&told, site.mirrored()) => break,
                told if begin.elapsed() > CURRENT_WITHIN => return Err(format!("{node} says of mirrors: {told:?}")),
                _ => sleep(Duration::from_millis(500)).await,
            }
        }
    }
    Ok(())
}

/// Either site may be the home by now.
fn are_current(told: &[Value], groups: u32) -> bool {
    let is_current = |mirror: &Value| {
        let sites = mirror["site"].as_str().zip(mirror["at"].as_str());
        mirror["state"] == "current" && matches!(sites, Some(("site-1", "site-2") | ("site-2", "site-1")))
    };
    (1..=groups).all(|group| told.iter().any(|mirror| mirror["group"] == group)) && told.iter().all(is_current)
}
