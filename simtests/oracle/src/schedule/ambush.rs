//! Faults that are aimed at a stage of a recovery, and not at a time.

use std::time::Duration;

use super::{Event, Fault, Stored};
use crate::time::Time;

/// How much a victim loses by [`Blow::OldImage`] or [`Blow::LostWrites`]: enough to undo the stage.
const ROLLBACK: Duration = Duration::from_secs(5);

words! {
    /// A stage of a recovery. Each has a machine as its subject.
    Stage:
    /// The subject has entered survivor mode.
    Survivor "survivor",
    /// The subject merges its island.
    Merge "merge",
    /// The subject's replica was taken out of its group.
    Rebuild "rebuild",
    /// The subject is a learner, and about to vote.
    Promotion "promotion",
    /// The subject's former node is being removed by force.
    Removal "removal",
    /// The subject is the only voter of a recovered group.
    Recovery "recovery",
}

words! {
    /// Whom an ambush hits.
    Victim:
    /// The subject of the stage.
    Subject "subject",
    /// The group's leader, or a peer if it has none.
    Leader "leader",
    /// A machine that is neither.
    Peer "peer",
    /// Every machine.
    All "all",
}

words! {
    /// What an ambush does to its victims.
    Blow:
    /// The process dies.
    Crash "crash",
    /// The power fails.
    PowerLoss "power_loss",
    /// The machine is cut off from the others.
    Isolation "isolation",
    /// The power fails, and the machine boots from an old image.
    OldImage "old_image",
    /// The power fails, and the log lacks its latest writes.
    LostWrites "lost_writes",
    /// The power fails, and a bit of the log flips.
    LogFlip "log_flip",
    /// [`Fault::EmptyVolume`]
    EmptyVolume "empty_volume",
    /// [`Fault::MachineLost`]
    MachineLost "machine_lost",
}

/// A fault that strikes once, when a stage is first seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ambush {
    /// What it waits for.
    pub stage: Stage,
    /// How much later it strikes.
    pub after: Duration,
    /// Whom.
    pub victim: Victim,
    /// How.
    pub blow: Blow,
    /// How long the victims are away.
    pub lasts: Duration,
}

impl Ambush {
    /// The events that hit one victim among these machines, if the stage is seen at this time.
    #[must_use]
    pub fn events(&self, seen: Time, node: u64, machines: &[u64]) -> Vec<Event> {
        let outage = match self.blow {
            Blow::EmptyVolume => Fault::EmptyVolume { node },
            Blow::Isolation => {
                let others = machines.iter().copied().filter(|other| *other != node);
                Fault::Partition {
                    groups: vec![vec![node], others.collect()],
                }
            }
            blow => Fault::Crash {
                nodes: vec![node],
                power_loss: blow != Blow::Crash,
            },
        };
        let what = Stored::Log;
        let age = ROLLBACK;
        let damage = match self.blow {
            Blow::Crash | Blow::PowerLoss | Blow::Isolation | Blow::EmptyVolume => None,
            Blow::OldImage => Some(Fault::RestoreImage { node, age }),
            Blow::LostWrites => Some(Fault::LostWrites { node, what, age }),
            Blow::LogFlip => Some(Fault::BitFlip { node, what }),
            Blow::MachineLost => Some(Fault::MachineLost { node }),
        };

        let at = seen.plus(self.after);
        let event = |lasts, fault| Event { at, lasts, fault };
        let mut events = vec![event(self.lasts, outage)];
        events.extend(damage.map(|fault| event(Duration::ZERO, fault)));
        events
    }
}
