//! Decides whether `account remove --force` may take an account's group for lost.
//!
//! A group that does not answer may only be restarting, or its mail may be at a mirror or on a node that can recover it.
//! So every node with a replica must have been unreachable for [`LOST_AFTER`].

use std::time::Duration;

use admin_error::{AdminError, Kind};
use state::rows::DirectoryAccountRow;

use crate::request::context::Context;

/// Long enough for a site to come back from a power failure.
const LOST_AFTER: Duration = Duration::from_secs(5 * 60);

/// A node with a replica of the group.
struct Holder {
    name: String,
    is_mirror: bool,
    unreachable_for: Option<Duration>,
}

/// Refuses unless the account's group is lost.
pub(super) async fn check(context: &Context, account: &DirectoryAccountRow) -> Result<(), AdminError> {
    let read = context.store.directory().query(|reader| {
        let group = reader.group(account.group)?;
        Ok((group, reader.mirror(account.group)?, reader.nodes()?, reader.sites()?))
    });
    let (group, mirror, nodes, sites) = read.await?;
    let Some(group) = group else { return Ok(()) };
    let mirror_site = mirror.map(|mirror| mirror.sides(&group).1);
    let holders = nodes.into_iter().filter_map(|node| {
        let is_mirror = Some(node.site) == mirror_site;
        (group.voters.contains(&node.node) || group.learners.contains(&node.node)).then(|| Holder {
            name: node.name,
            is_mirror,
            unreachable_for: context.node.unreachable_for(node.node),
        })
    });
    let site = sites.iter().find(|row| Some(row.site) == group.site);
    match refusal(site.map_or("SITE", |row| &row.name), &holders.collect::<Vec<_>>()) {
        Some((kind, reason)) => Err(AdminError::new(
            kind,
            format!("account {} was not removed: {reason}", account.address),
        )),
        None => Ok(()),
    }
}

fn refusal(site: &str, holders: &[Holder]) -> Option<(Kind, String)> {
    let nearest = holders
        .iter()
        .min_by_key(|holder| (holder.unreachable_for, holder.is_mirror))?;
    let name = &nearest.name;
    Some(match nearest.unreachable_for {
        None if nearest.is_mirror => (
            Kind::NotAllowed,
            format!("its mail is still at the mirror, on node {name}. Run `everpost site fail-over {site}` first"),
        ),
        None => (
            Kind::NotAllowed,
            format!(
                "its group does not answer, but node {name} at site {site} does. Restore the group's quorum, or run \
                 `everpost group recover --all` on that node. If the node has nothing to recover, stop it"
            ),
        ),
        Some(time) if time < LOST_AFTER => (
            Kind::TryAgain,
            format!(
                "node {name} has been unreachable for only {} s and may be restarting. Try again in {} s",
                time.as_secs(),
                LOST_AFTER.as_secs() - time.as_secs()
            ),
        ),
        Some(_) => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_lost_only_when_all_its_nodes_have_been_away_for_five_minutes() {
        let judged = |home: Option<u64>, mirror: Option<u64>| {
            let holder = |is_mirror, seconds: Option<u64>| Holder {
                name: "mx".to_owned(),
                is_mirror,
                unreachable_for: seconds.map(Duration::from_secs),
            };
            refusal(
                "bonn",
                &[holder(false, Some(9000)), holder(false, home), holder(true, mirror)],
            )
        };
        assert_eq!(judged(Some(300), Some(300)), None);
        for (home, mirror, kind, words) in [
            (Some(299), Some(300), Kind::TryAgain, "again in 1 s"),
            (Some(300), Some(3), Kind::TryAgain, "again in 297 s"),
            (Some(300), None, Kind::NotAllowed, "everpost site fail-over bonn"),
            (None, None, Kind::NotAllowed, "everpost group recover"),
        ] {
            let refused = judged(home, mirror).unwrap();
            assert!(refused.0 == kind && refused.1.contains(words), "{refused:?}");
        }
    }
}
