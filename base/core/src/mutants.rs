//! Bugs that can be planted, to see that the simulation finds them: `docs/development/simulation.md`, "Planted bugs".
//!
//! Each has its place in the product, a line that asks [`is_planted`] beside the right code. Without the feature `mutants`
//! that is a constant `false`, and nothing of it is in the program. With it, one bug at most is planted in the whole process.
//!
//! Not here: how they are looked for (`simtests`).

macro_rules! mutants {
    ($($(#[$doc:meta])* $variant:ident => $name:literal,)*) => {
        /// A mistake that a programmer could make.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant {
            $($(#[$doc])* $variant,)*
        }

        impl Mutant {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name on the command line.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

mutants! {
    /// The log says that a batch is durable before it is synced.
    AckBeforeSync => "ack-before-sync",
    /// A blob counts as copied as soon as it is sent, whatever the peers answer.
    ReceiptsNotChecked => "receipts-not-checked",
    /// A read does not ask the leader how far it has to wait.
    SkipReadIndex => "skip-read-index",
    /// What came of one op in a hundred is not remembered: repeated after a change of leader, it is done twice.
    ForgetIdempotency => "forget-idempotency",
    /// A replica that starts makes UIDNEXT from the messages that are there.
    ReuseUid => "reuse-uid",
    /// A blob is collected although a message of another group refers to it.
    DeleteReferredBlob => "delete-referred-blob",
    /// Only half of the rows of each piece of a snapshot are applied.
    HalfSnapshot => "half-snapshot",
    /// The applied index is written before the rows that it covers, in a batch of its own.
    AppliedApart => "applied-apart",
    /// The name of a new segment of the log is not synced.
    DirectoryNotSynced => "directory-not-synced",
    /// Damage in the log is taken for a torn tail.
    DamageAsTornTail => "damage-as-torn-tail",
    /// A merge keeps the trunk's flags of a message that stays in its mailbox.
    MergeKeepsTrunkFlags => "merge-keeps-trunk-flags",
    /// A merge drops a record that the island wrote.
    MergeDropsRecord => "merge-drops-record",
    /// A node whose disk is full keeps its leaderships.
    FullLeaderStays => "full-leader-stays",
    /// A returning home site closes its groups before the new incarnation's state is complete.
    CloseBeforeSnapshot => "close-before-snapshot",
    /// A survivor holds spooled mail for local mailboxes until the queue takeover.
    SpoolWaitsForTakeover => "spool-waits-for-takeover",
    /// A follower confirms a piggybacked blob without writing it.
    PiggybackDropped => "piggyback-dropped",
    /// DNS queries follow system routing, whichever uplinks work.
    DnsIgnoresUplinks => "dns-ignores-uplinks",
    /// A log segment is deleted before its blobs have files.
    SegmentDroppedEarly => "segment-dropped-early",
    /// The replay of the log skips the oldest batch of blobs without files.
    ReplaySkipsBatch => "replay-skips-batch",
    /// A checkpoint gives files their names without syncing their content.
    CheckpointSkipsSync => "checkpoint-skips-sync",
    /// The log is told that blobs have files while they wait for the next checkpoint.
    FiledBeforeCheckpoint => "filed-before-checkpoint",
    /// A spool file is not synced.
    SpoolNotSynced => "spool-not-synced",
    /// An expunge does not check that the message still has `\Deleted`.
    ExpungeIgnoresFlag => "expunge-ignores-flag",
    /// A conditional STORE does not compare the MODSEQ.
    UnchangedSinceIgnored => "unchangedsince-ignored",
}

impl Mutant {
    /// The one of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|mutant| mutant.name() == name)
    }
}

/// Whether this bug is planted: never, in a product.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
#[must_use]
pub const fn is_planted(_mutant: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
static PLANTED: std::sync::atomic::AtomicU8 = std::sync::atomic::AtomicU8::new(u8::MAX);

/// Whether this bug is planted.
#[cfg(feature = "mutants")]
#[must_use]
pub fn is_planted(mutant: Mutant) -> bool {
    PLANTED.load(std::sync::atomic::Ordering::Relaxed) == mutant as u8
}

/// Plants a bug in this process, in place of the one before.
#[cfg(feature = "mutants")]
pub fn plant(mutant: Mutant) {
    PLANTED.store(mutant as u8, std::sync::atomic::Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_is_found_by_its_name() {
        for &mutant in Mutant::ALL {
            assert_eq!(Mutant::named(mutant.name()), Some(mutant));
        }
        assert_eq!(Mutant::named("none"), None);
    }

    #[test]
    fn nothing_is_planted_by_itself() {
        assert!(Mutant::ALL.iter().all(|mutant| !is_planted(*mutant)));
    }
}
