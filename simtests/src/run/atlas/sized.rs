//! Schedules for one site of a given size: two nodes, or so many that each holds only some groups.

use oracle::rng::Rng;
use oracle::schedule::{ClientRole, Schedule};

use super::{NODES, add_client, atlas, judged_fairly, survivors};
use crate::run::WIDE_TICK_MILLIS;
use crate::site::MANY_NODES;

/// Every third seed has quorum outages with survivor mode on. With two nodes all do, since any failure is one.
pub(super) fn schedule(seed: u64, seconds: u64, nodes: u64) -> Schedule {
    let (groups, users) = (nodes.div_ceil(4).max(3), nodes.div_ceil(8).max(3));
    let mut schedule = if nodes < NODES as u64 || seed.is_multiple_of(3) {
        survivors(seed, seconds, nodes)
    } else {
        let mut atlas = atlas(seed, seconds);
        atlas.nodes = (1..=nodes).collect();
        atlas.spares = vec![nodes + 1];
        atlas.groups = u32::try_from(groups).unwrap_or(1);
        atlas.users = u32::try_from(users).unwrap_or(1);
        judged_fairly(atlas.schedule(seed))
    };
    schedule.knobs.insert("groups".to_owned(), groups);
    schedule.knobs.insert("users".to_owned(), users);
    if nodes >= MANY_NODES as u64 {
        schedule.knobs.insert("tick".to_owned(), WIDE_TICK_MILLIS);
    }
    add_client(&mut schedule, &mut Rng::named(seed, "sized"), ClientRole::Idle);
    schedule
}
