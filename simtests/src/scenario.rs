//! Scenarios: schedules that people wrote down, each for one thing that must be borne. `scenarios/NAME.txt`; the comment at
//! the top says what it is for, and its last line which counters it must hit.

use oracle::coverage::Coverage;
use oracle::schedule::Schedule;

use crate::tool::Job;

/// One of them.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// Its name: that of the file.
    pub name: &'static str,
    text: &'static str,
}

macro_rules! scenarios {
    ($($name:literal),* $(,)?) => {
        /// All of them.
        pub const ALL: &[Scenario] = &[$(Scenario {
            name: $name,
            text: include_str!(concat!("../scenarios/", $name, ".txt")),
        }),*];
    };
}

scenarios! {
    "account_moves",
    "all_lose_power",
    "bad_links",
    "bit_flip_then_power_loss",
    "clients_die",
    "clock_jumps_a_day",
    "drain_and_remove",
    "drifting_clocks_and_bad_disks",
    "early_takeover",
    "faults_while_quiescent",
    "follower_disk_put_back",
    "full_disk_at_the_leader",
    "given_up_after_days",
    "grow_and_shrink",
    "grow_to_seven",
    "killed_in_a_snapshot",
    "large_mail_over_slow_links",
    "leader_cut_while_idle",
    "leader_dies_after_receipts",
    "leaders_die_while_loading",
    "leaders_die_while_sending",
    "local_mail_stays",
    "node_replaced",
    "paused_leader",
    "renames_and_special_uses",
    "replaced_by_a_spare",
    "site_cut_off_for_a_month",
    "two_nodes_one_after_the_other",
}

/// What stands before the counters: `# Must hit: NAME, NAME 3`.
const MUST_HIT: &str = "Must hit: ";

/// The one of this name.
#[must_use]
pub fn named(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

impl Scenario {
    /// What it is for: the comment at its top.
    #[must_use]
    pub fn purpose(&self) -> String {
        let lines = self.comment().take_while(|line| !line.starts_with(MUST_HIT));
        lines.collect::<Vec<_>>().join(" ")
    }

    /// The counters that a run with its own seed has to hit, and how often at least: without them it tests something else.
    #[must_use]
    pub fn must_hit(&self) -> Vec<(&'static str, u64)> {
        let counters = self.comment().filter_map(|line| line.strip_prefix(MUST_HIT));
        let counter = |text: &'static str| match text.trim().split_once(' ') {
            Some((name, least)) => (name, least.parse().unwrap_or(u64::MAX)),
            None => (text.trim(), 1),
        };
        counters.flat_map(|line| line.split(',')).map(counter).collect()
    }

    /// Those of [`Self::must_hit`] that a run did not hit so often, with what it hit.
    #[must_use]
    pub fn missed(&self, coverage: &Coverage) -> Vec<String> {
        let hits = |name: &str| coverage.counter(name).hits;
        let missed = self.must_hit().into_iter().filter(|(name, least)| hits(name) < *least);
        missed
            .map(|(name, least)| format!("{name}: {} of {least}", hits(name)))
            .collect()
    }

    fn comment(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.text.lines().map_while(|line| line.strip_prefix("# "))
    }

    /// Its schedule, with its own seed or another one.
    ///
    /// # Errors
    /// The file is no schedule.
    pub fn schedule(&self, seed: Option<u64>) -> Result<Schedule, String> {
        let schedule = Schedule::parse(self.text).map_err(|error| format!("{}: {error}", self.name));
        let mut schedule = schedule?;
        if let Some(seed) = seed
            && seed != schedule.seed
        {
            for client in &mut schedule.clients {
                client.seed = client.seed.wrapping_add(seed.wrapping_mul(1009));
            }
            schedule.seed = seed;
        }
        Ok(schedule)
    }

    /// The run of it.
    #[must_use]
    pub fn job(&self, seed: Option<u64>) -> Job {
        let own = || self.schedule(None).map_or(0, |schedule| schedule.seed);
        let seed = seed.unwrap_or_else(own);
        let arguments = ["--scenario", self.name, "--seed", &seed.to_string()];
        Job {
            seed,
            arguments: arguments.map(str::to_owned).to_vec(),
        }
    }
}
