//! The sizes and intervals with which simulated nodes run.

use std::time::Duration;

use blobstore::BlobConfig;
use cluster::environment::{Intervals, Tuning};
use core_types::limits::RELAY_END_OF_DATA_TIMEOUT;
use oracle::rng::Rng;
use oracle::schedule::{FaultKind, Schedule};

use super::INLINE_BYTES;

/// How long a blob stays to which nothing refers: longer than an operation can be in doubt, and short enough for a run.
pub(crate) const GRACE: Duration = Duration::from_secs(15);
/// Between two collections.
pub(crate) const COLLECT: Duration = Duration::from_secs(10);

/// How long mail to another domain may be tried. The last ten minutes of it belong to the server's answer; the rest is short, since all of
/// it has to be waited for where a node tried it that never comes back.
const RELAY_ATTEMPT: Duration = Duration::from_secs(RELAY_END_OF_DATA_TIMEOUT.as_secs() + 60);
/// The same where an attempt may have to wait for a stall, and then take another line.
const RELAY_ATTEMPT_WITH_STALLS: Duration = Duration::from_secs(RELAY_END_OF_DATA_TIMEOUT.as_secs() + 180);

/// Shorter than some of the outages, so that both happen: a node that starts alone goes on, and one that does not.
const ALONE_IF_BEHIND: Duration = Duration::from_secs(12);

/// A size, threshold or delay that a seed may change, as FoundationDB's simulation does: its name in a schedule, its
/// usual value, and its extremes.
struct Knob(&'static str, u64, &'static [u64]);

// The usual values are small too, so that segments change, snapshots are made and logs purged within a minute.
const LOG_SEGMENT_KIB: Knob = Knob("log_segment_kib", 128, &[16, 32]);
const LOG_SEGMENTS_KEPT: Knob = Knob("log_segments_kept", 8, &[1, 2]);
const LOG_ENTRIES_KEPT: Knob = Knob("log_entries_kept", 10, &[0, 2, 100]);
const LOG_ENTRIES_MAX: Knob = Knob("log_entries_max", 400_000, &[100]);
const SNAPSHOT_ENTRIES: Knob = Knob("snapshot_entries", 60, &[20, 400]);
const CHECKPOINT_MS: Knob = Knob("checkpoint_ms", 30_000, &[1000, 5000]);
const DIGEST_MS: Knob = Knob("digest_ms", 2000, &[]);
const PRUNE_MS: Knob = Knob("prune_ms", 15_000, &[]);
const MERGE_STEP_ROWS: Knob = Knob("merge_step_rows", 8, &[2, 1024]);
const JOURNAL_SEGMENT_KIB: Knob = Knob("journal_segment_kib", 64, &[16]);

/// Leaves a quarter of the seeds as usual. In the others, each knob takes an extreme two times in three.
pub fn draw_knobs(schedule: &mut Schedule) {
    let mut rng = Rng::named(schedule.seed, "knobs");
    if rng.chance(250) {
        return;
    }
    for Knob(name, _, extremes) in [
        LOG_SEGMENT_KIB,
        LOG_SEGMENTS_KEPT,
        LOG_ENTRIES_KEPT,
        LOG_ENTRIES_MAX,
        SNAPSHOT_ENTRIES,
        CHECKPOINT_MS,
        MERGE_STEP_ROWS,
        JOURNAL_SEGMENT_KIB,
    ] {
        if let Some(value) = rng.pick(extremes).copied().filter(|_| rng.chance(667)) {
            schedule.knobs.insert(name.to_owned(), value);
        }
    }
}

/// The sizes and intervals of a run's nodes.
#[must_use]
pub fn tuning(schedule: &Schedule) -> Tuning {
    // Shrinking a schedule halves its knobs, but no node should run below the extremes.
    let value = |Knob(name, usual, extremes)| {
        let least = extremes.iter().copied().fold(usual, u64::min);
        schedule.knob(name, usual).max(least)
    };
    let count = |knob| usize::try_from(value(knob)).unwrap_or(usize::MAX);
    let has_stalls = schedule
        .events
        .iter()
        .any(|event| event.fault.kind() == FaultKind::LineTrouble);
    Tuning {
        log_segment_bytes: value(LOG_SEGMENT_KIB) * 1024,
        blobs: BlobConfig {
            journal_segment_bytes: u32::try_from(value(JOURNAL_SEGMENT_KIB) * 1024).unwrap_or(u32::MAX),
            inline_bytes_max: INLINE_BYTES,
            memory_bytes_max: 16 * 1024,
            grace: GRACE,
            ..BlobConfig::default()
        },
        raft: raft::Config {
            snapshot_entries: value(SNAPSHOT_ENTRIES),
            merge_step_rows: count(MERGE_STEP_ROWS),
            log_entries_kept: value(LOG_ENTRIES_KEPT),
            log_entries_max: value(LOG_ENTRIES_MAX),
            log_segments_kept: count(LOG_SEGMENTS_KEPT),
            digest_interval: Duration::from_millis(value(DIGEST_MS)),
            ..Tuning::default().raft
        },
        intervals: Intervals {
            checkpoint: Duration::from_millis(value(CHECKPOINT_MS)),
            scrub: Duration::from_secs(60),
            collect: COLLECT,
            prune: Duration::from_millis(value(PRUNE_MS)),
            relay_attempt: if has_stalls {
                RELAY_ATTEMPT_WITH_STALLS
            } else {
                RELAY_ATTEMPT
            },
            alone_if_behind: ALONE_IF_BEHIND,
        },
    }
}
