//! `everpost uplink drain` and `everpost site drill`: an uplink out of use for a while, and what the site makes of it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use admin_api::{self as api, endpoints};
use admin_client::maintenance::{check_other_uplinks, check_uplink_drain};
use admin_client::{Exit, Failure, output};

use super::Session;

impl Session {
    /// Has an uplink of one node rest; no time puts it back.
    pub(super) async fn drain_uplink(
        &self,
        node: u64,
        uplink: &str,
        time: Duration,
        force: bool,
    ) -> Result<(), Failure> {
        let nodes = self.client.call(endpoints::UPLINKS).await?;
        if time.is_zero() {
            self.rest(node, uplink, time).await?;
            let mut known = nodes
                .iter()
                .filter(|it| it.node == node && it.unanswered.is_none())
                .flat_map(|it| &it.uplinks);
            return match known.any(|it| it.name == uplink && it.state != "rests") {
                true => self.tell_unchanged(&format!("uplink {uplink} of node {node} was not drained")),
                false => self.tell(&format!("uplink {uplink} of node {node} is used again")),
            };
        }
        check_uplink_drain(&nodes, node, uplink, force)?;
        self.rest(node, uplink, time).await?;
        let seconds = time.as_secs();
        self.tell(&format!(
            "uplink {uplink} of node {node} is drained and returns to service automatically in {seconds} s"
        ))
    }

    /// Has an uplink rest at all nodes of this site that have it, tells how the other sites are reached meanwhile, and waits until it is back.
    pub(super) async fn drill(&self, uplink: &str, time: Duration, force: bool) -> Result<(), Failure> {
        let status = self.client.call(endpoints::STATUS).await?;
        let own = status.nodes.iter().find(|row| row.node == status.node);
        let site = own.map(|row| row.site.clone()).unwrap_or_default();
        let nodes = self.client.call(endpoints::UPLINKS).await?;
        let has_it =
            |node: &&api::NodeUplinks| node.site == site && node.uplinks.iter().any(|known| known.name == uplink);
        for node in nodes.iter().filter(has_it).filter(|node| node.unanswered.is_some()) {
            output::note(&format!(
                "node {} ({}) does not answer and is skipped",
                node.node, node.name
            ));
        }
        let answers = |node: &&api::NodeUplinks| has_it(node) && node.unanswered.is_none();
        let with_it: Vec<u64> = nodes.iter().filter(answers).map(|node| node.node).collect();
        if with_it.is_empty() {
            let text = format!("no node of site {site} has an uplink {uplink}");
            return Err(Failure::new(Exit::NoSuchObject, text));
        }
        check_other_uplinks(&nodes, &site, |_, name| name != uplink, force)?;
        for node in &with_it {
            self.rest(*node, uplink, time).await?;
        }
        let begun = Instant::now();
        output::note(&format!(
            "uplink {uplink} of site {site} is drained for {} s; it returns to service automatically, even if this \
             command is interrupted",
            time.as_secs()
        ));
        let mut told = BTreeMap::new();
        while begun.elapsed() < time + BACK_WITHIN {
            tokio::time::sleep(LOOK).await;
            let nodes = self.client.call(endpoints::UPLINKS).await?;
            let reached = reached(&nodes, &site);
            if reached != told {
                for (other, how) in &reached {
                    output::note(&format!("{:>4} s: site {other} {how}", begun.elapsed().as_secs()));
                }
                told = reached;
            }
            let is_back = |node: &api::NodeUplinks| {
                let own = node.uplinks.iter().find(|known| known.name == uplink);
                own.is_none_or(|own| own.state != "rests" && own.state != "down")
            };
            let mut back = nodes.iter().filter(|node| with_it.contains(&node.node));
            if begun.elapsed() >= time && back.all(is_back) {
                return self.tell(&format!("uplink {uplink} is used again: the drill is over"));
            }
        }
        Err(Failure::new(
            Exit::TryAgain,
            format!("uplink {uplink} may be used again but does not work yet: see `everpost uplink list`"),
        ))
    }

    async fn rest(&self, node: u64, uplink: &str, time: Duration) -> Result<(), Failure> {
        let request = api::Rest {
            node,
            uplink: uplink.to_owned(),
            seconds: time.as_secs(),
        };
        self.client.send(endpoints::DRAIN_UPLINK, &request).await
    }
}

/// How each other site is reached from one.
fn reached(nodes: &[api::NodeUplinks], site: &str) -> BTreeMap<String, String> {
    let sites = nodes.iter().filter(|node| node.site != site);
    let mut reached: BTreeMap<String, String> = sites
        .map(|node| (node.site.clone(), "is not reached".to_owned()))
        .collect();
    for node in nodes.iter().filter(|node| node.site == site) {
        for way in node.ways.iter().filter(|way| way.state == "used") {
            let how = format!(
                "is reached by {}",
                if way.uplink.is_empty() {
                    "the node's own socket"
                } else {
                    &way.uplink
                }
            );
            reached.insert(way.site.clone(), how);
        }
    }
    reached
}

/// Between two looks.
const LOOK: Duration = Duration::from_secs(1);
/// How long an uplink may take to work again.
const BACK_WITHIN: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn node(node: u64, site: &str, uplinks: &[(&str, &str, bool)], used: Option<&str>) -> api::NodeUplinks {
        let uplink = |(name, state, metered): &(&str, &str, bool)| api::Uplink {
            name: (*name).to_owned(),
            state: (*state).to_owned(),
            metered: *metered,
            ..api::Uplink::default()
        };
        let way = |uplink: &str| api::Way {
            site: "b".to_owned(),
            uplink: uplink.to_owned(),
            state: "used".to_owned(),
            ..api::Way::default()
        };
        api::NodeUplinks {
            node,
            site: site.to_owned(),
            uplinks: uplinks.iter().map(uplink).collect(),
            ways: used.map(way).into_iter().collect(),
            ..api::NodeUplinks::default()
        }
    }

    #[test]
    fn the_last_uplink_stays_unless_that_is_wanted() {
        let fibre = |_: u64, name: &str| name != "fibre";
        let one = [node(1, "a", &[("fibre", "works", false), ("dsl", "down", false)], None)];
        assert!(check_other_uplinks(&one, "a", fibre, false).is_err());
        assert!(check_other_uplinks(&one, "a", fibre, true).is_ok());
        let two = [one[0].clone(), node(2, "a", &[("mobile", "idle", true)], None)];
        assert!(check_other_uplinks(&two, "a", fibre, false).is_ok());
        assert!(check_other_uplinks(&two, "b", fibre, false).is_err());
    }

    #[test]
    fn a_site_that_no_way_leads_to_is_named() {
        let nodes = [
            node(1, "a", &[], Some("dsl")),
            node(4, "b", &[], None),
            node(7, "c", &[], None),
        ];
        let told: Vec<(String, String)> = reached(&nodes, "a").into_iter().collect();
        let text = |site: &str, how: &str| (site.to_owned(), how.to_owned());
        assert_eq!(told, [text("b", "is reached by dsl"), text("c", "is not reached")]);
    }
}
