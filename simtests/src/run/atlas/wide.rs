//! Schedules of many sites: at each of them lines fail, addresses change and gateways die.

use std::time::Duration;

use oracle::rng::Rng;
use oracle::schedule::{Atlas, ClientPlan, ClientRole, Event, Fault, FaultKind, Links, Schedule};
use oracle::time::Time;

use super::{DISTANCE, LINES, LINES_APART, NODES, SITES};
use crate::net::internet;
use crate::run::WIDE_TICK_MILLIS;

/// What happens besides, anywhere. What disks and clocks do is seen with fewer sites, at a fraction of the cost.
const BESIDES: &[FaultKind] = &[
    FaultKind::Restart,
    FaultKind::Loss,
    FaultKind::Duplicate,
    FaultKind::Reorder,
    FaultKind::Delay,
    FaultKind::LeaderTransfer,
    FaultKind::SnapshotNow,
    FaultKind::ClientDies,
    FaultKind::KillLeader,
    FaultKind::Relocate,
];
/// Of these at most so many.
const BESIDES_MAX: usize = 10;
/// Seconds of a run for each fault of a site.
const SECONDS_PER_FAULT: u64 = 6;

/// So many sites, each with a group and a user.
pub(super) fn atlas(seconds: u64, sites: u64) -> Atlas {
    let count = u32::try_from(sites).unwrap_or(1);
    let fixed = [
        (SITES, sites),
        ("users", sites),
        ("groups", 1),
        ("tick", WIDE_TICK_MILLIS),
        (LINES, internet::LINES),
    ];
    let fixed = fixed.into_iter().map(|(name, value)| (name, value, value));
    let knobs = fixed.chain([(DISTANCE, 5, 50), (LINES_APART, 0, 1)]);
    Atlas {
        groups: count,
        users: count,
        duration: Duration::from_secs(seconds),
        calm: Duration::from_secs(1),
        warm_up: Duration::from_secs(1),
        events_max: BESIDES_MAX,
        knobs: knobs
            .map(|(name, least, most)| (name.to_owned(), least, most))
            .collect(),
        ..Atlas::site(sites * NODES as u64)
    }
}

pub(super) fn schedule(seed: u64, seconds: u64, sites: u64) -> Schedule {
    let atlas = atlas(seconds, sites);
    let mut schedule = atlas.clone().only(BESIDES).schedule(seed);
    let mut rng = Rng::named(seed, "wide");
    for site in 0..sites {
        let roles = [
            ClientRole::Deliver,
            ClientRole::Write,
            ClientRole::Write,
            ClientRole::Read,
        ];
        let role = rng.pick(&roles).copied().unwrap_or(ClientRole::Write);
        let user = u32::try_from(site + 1).unwrap_or(1);
        add_client(&mut schedule, &mut rng, (user, site), role);
        for _ in 0..seconds / SECONDS_PER_FAULT {
            add_if_borne(&atlas, &mut schedule, trouble(&atlas, site, &mut rng));
        }
    }
    schedule
}

/// One of a user, who begins at a site.
pub(super) fn add_client(schedule: &mut Schedule, rng: &mut Rng, (user, site): (u32, u64), role: ClientRole) {
    schedule.clients.push(ClientPlan {
        id: schedule.clients.iter().map(|client| client.id + 1).max().unwrap_or(1),
        seed: rng.word(),
        user,
        node: rng.pick(&machines_at(site)).copied().unwrap_or(1),
        role,
    });
}

pub(super) fn add_if_borne(atlas: &Atlas, schedule: &mut Schedule, event: Event) {
    let place = schedule.events.partition_point(|other| other.at <= event.at);
    schedule.events.insert(place, event);
    if atlas.check(schedule).is_err() {
        schedule.events.remove(place);
    }
}

/// Sites count from 0.
pub(super) fn machines_at(site: u64) -> Vec<u64> {
    (1..=NODES as u64).map(|place| site * NODES as u64 + place).collect()
}

pub(super) fn lines_at(site: u64) -> Vec<u64> {
    (1..=internet::LINES)
        .map(|place| site * internet::LINES + place)
        .collect()
}

/// Something that happens to the lines or the gateways of a site, at any time.
pub(super) fn trouble(atlas: &Atlas, site: u64, rng: &mut Rng) -> Event {
    let (lines, mut gateways) = (lines_at(site), machines_at(site));
    gateways.pop();
    let fault = match rng.below(10) {
        0..4 => {
            let cut = rng.some_of(&lines, lines.len());
            let (out, into) = match rng.below(4) {
                0 => (cut, Vec::new()),
                1 => (Vec::new(), cut),
                _ => (cut.clone(), cut),
            };
            Fault::LineCut { out, into }
        }
        4..7 => {
            // At both ends at once, too.
            let other = rng.below((atlas.nodes.len() / NODES) as u64);
            let both = lines
                .into_iter()
                .chain(lines_at(other).into_iter().filter(|_| other != site));
            let changing: Vec<u64> = both.filter(|line| !internet::is_fixed(*line)).collect();
            Fault::AddressChange {
                lines: rng.some_of(&changing, changing.len()),
            }
        }
        7..9 => {
            let most = if rng.chance(400) { gateways.len() } else { 1 };
            Fault::Crash {
                nodes: rng.some_of(&gateways, most),
                power_loss: rng.chance(500),
            }
        }
        _ => Fault::Loss {
            links: Links::Of(rng.pick(&gateways).copied().unwrap_or(1)),
            permille: u16::try_from(rng.between(10, 300)).unwrap_or(10),
        },
    };
    let at = Time(rng.between(Time::after(atlas.warm_up).0, atlas.heal().0.saturating_sub(1)));
    let left = atlas.heal().since_start().saturating_sub(at.since_start());
    let lasts = match fault.kind().is_instant() {
        true => Duration::ZERO,
        false => rng.duration(Duration::from_secs(1), Duration::from_secs(15)).min(left),
    };
    Event { at, lasts, fault }
}
