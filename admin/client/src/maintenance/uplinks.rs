//! The check that a site keeps a working uplink while another is drained.

use admin_api as api;

use crate::{Exit, Failure};

/// Refuses to drain a node's uplink if its site has no other one that works, unless `force` is set.
pub fn check_uplink_drain(nodes: &[api::NodeUplinks], node: u64, uplink: &str, force: bool) -> Result<(), Failure> {
    let own = nodes.iter().find(|known| known.node == node);
    let is_other = |other: u64, name: &str| other != node || name != uplink;
    check_other_uplinks(nodes, own.map_or("", |own| own.site.as_str()), is_other, force)
}

/// Refuses to take away the last uplink by which a site reaches others, unless that is wanted.
pub fn check_other_uplinks(
    nodes: &[api::NodeUplinks],
    site: &str,
    is_other: impl Fn(u64, &str) -> bool,
    force: bool,
) -> Result<(), Failure> {
    let own = nodes.iter().filter(|node| node.site == site);
    let mut uplinks = own.flat_map(|node| node.uplinks.iter().map(move |uplink| (node.node, uplink)));
    let works = |(node, uplink): (u64, &api::Uplink)| {
        is_other(node, &uplink.name) && (uplink.state == "works" || (uplink.metered && uplink.state == "idle"))
    };
    if force || uplinks.any(works) {
        return Ok(());
    }
    Err(Failure::new(
        Exit::NotAllowed,
        format!("site {site} has no other working uplink and would be cut off; use --force to proceed anyway"),
    ))
}
