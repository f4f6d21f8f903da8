//! Schedules of a home, its mirror and a witness: again and again a whole site is cut off or dead, mostly the one that is the home then.

use std::time::Duration;

use oracle::rng::Rng;
use oracle::schedule::{Atlas, ClientRole, Event, Fault, FaultKind, Schedule};
use oracle::time::Time;

use super::wide::{self, add_client, add_if_borne, lines_at, machines_at};
use super::{FAIL_BACK, FAIL_OVER, FAIL_OVER_MIN, LINES_APART, MIRROR, NOT_FOR_SURVIVORS, SURVIVOR_AFTER};

const SECOND: Duration = Duration::from_secs(1);
const SITES: u64 = 3;
/// The site that is neither home nor mirror.
const WITNESS: u64 = 2;

pub(super) fn schedule(seed: u64, seconds: u64) -> Schedule {
    let mut rng = Rng::named(seed, "mirrors");
    // Routers do not hold what a node sends that stands still.
    let atlas = wide::atlas(seconds, SITES)
        .without(NOT_FOR_SURVIVORS)
        .without(&[FaultKind::Pause]);
    let mut schedule = atlas.schedule(seed);
    let after = rng.between(FAIL_OVER_MIN, FAIL_OVER_MIN + 3);
    let mut knobs = vec![(MIRROR, 1), (LINES_APART, 1), ("groups", rng.between(1, 2))];
    knobs.extend(rng.chance(500).then_some((FAIL_BACK, 1)));
    knobs.extend(rng.chance(875).then_some((FAIL_OVER, after)));
    knobs.extend(rng.chance(500).then(|| (SURVIVOR_AFTER, rng.between(5, 8))));
    schedule
        .knobs
        .extend(knobs.into_iter().map(|(name, value)| (name.to_owned(), value)));
    // After a merge a name may mean another mailbox; and what a home has sent to other domains behind a cut its mirror sends again.
    schedule
        .clients
        .retain(|client| !matches!(client.role, ClientRole::Renew | ClientRole::Submit));
    // The first user's mail is mirrored, and so is that of whoever meddles.
    for (site, role) in [
        (0, ClientRole::Deliver),
        (0, ClientRole::Write),
        (1, ClientRole::Write),
        (1, ClientRole::Read),
    ] {
        add_client(&mut schedule, &mut rng, (1, site), role);
    }
    if rng.chance(500) {
        add_client(&mut schedule, &mut rng, (1, 0), ClientRole::Meddle);
    }
    let outages = outages(&atlas, Duration::from_secs(after), &mut rng);
    let mut besides = std::mem::replace(&mut schedule.events, outages);
    besides.extend((0..SITES).map(|site| wide::trouble(&atlas, site, &mut rng)));
    for event in besides.into_iter().filter(|_| rng.chance(500)) {
        add_if_borne(&atlas, &mut schedule, event);
    }
    schedule
}

/// One after the other, as long as there is time.
fn outages(atlas: &Atlas, after: Duration, rng: &mut Rng) -> Vec<Event> {
    let mut events = Vec::new();
    let mut at = Time::after(atlas.warm_up).plus(rng.duration(2 * SECOND, 6 * SECOND));
    // Which site is likely to be the home.
    let mut home = 0;
    while at < atlas.heal() {
        // Some end about when the mirror takes over.
        let is_long = rng.chance(750);
        let least = if is_long {
            after + 8 * SECOND
        } else {
            after - 2 * SECOND
        };
        let lasts = (least + rng.duration(SECOND, 8 * SECOND)).min(atlas.heal().since_start() - at.since_start());
        let fault = match rng.below(10) {
            0 => away(1 - home, rng),
            1 => away(WITNESS, rng),
            // The witness reaches both.
            2 => Fault::Bridge {
                left: machines_at(0),
                right: machines_at(1),
            },
            _ => {
                let fault = away(home, rng);
                home = if is_long { 1 - home } else { home };
                fault
            }
        };
        events.push(Event { at, lasts, fault });
        // The next one may come while what was done apart is handed in.
        at = at.plus(lasts + rng.duration(2 * SECOND, 25 * SECOND));
    }
    events
}

fn away(site: u64, rng: &mut Rng) -> Fault {
    let (out, into) = match rng.below(8) {
        0..3 => {
            return Fault::Crash {
                nodes: machines_at(site),
                power_loss: rng.chance(500),
            };
        }
        3 => (lines_at(site), Vec::new()),
        4 => (Vec::new(), lines_at(site)),
        _ => (lines_at(site), lines_at(site)),
    };
    Fault::LineCut { out, into }
}
