//! Drained uplinks: taken out of use for a time by an administrator, for maintenance or a failure drill.
//!
//! The node itself puts them back when the time is over, by its own measure: nobody may reach it any more to say so. So does a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use core_types::limits::UPLINK_REST_MAX;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct DrainedUplinks(Mutex<BTreeMap<String, Instant>>);

impl DrainedUplinks {
    fn locked(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        self.0.lock()
    }

    /// Has an uplink rest for so long from now on, [`UPLINK_REST_MAX`] at most; no time puts it back.
    pub(super) fn set(&self, uplink: &str, time: Duration) {
        let until = Instant::now() + time.min(UPLINK_REST_MAX);
        self.locked().insert(uplink.to_owned(), until);
    }

    /// For how long an uplink rests still.
    pub(super) fn left(&self, uplink: &str) -> Option<Duration> {
        let until = self.locked().get(uplink).copied()?;
        until
            .checked_duration_since(Instant::now())
            .filter(|left| !left.is_zero())
    }

    /// All that rest, with how long.
    pub(super) fn all(&self) -> Vec<(String, Duration)> {
        let names: Vec<String> = self.locked().keys().cloned().collect();
        let left = names.into_iter().map(|name| (self.left(&name), name));
        left.filter_map(|(left, name)| Some((name, left?))).collect()
    }

    /// Whether the time of one is over; it is told once.
    pub(super) fn take_over(&self) -> bool {
        let (mut rests, now) = (self.locked(), Instant::now());
        let before = rests.len();
        rests.retain(|_, until| *until > now);
        rests.len() < before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_uplink_comes_back_by_itself() {
        let rests = DrainedUplinks::default();
        rests.set("dsl", Duration::from_secs(60));
        assert_eq!(rests.left("dsl"), Some(Duration::from_secs(60)));
        assert_eq!((rests.left("fibre"), rests.take_over()), (None, false));
        tokio::time::advance(Duration::from_secs(61)).await;
        assert_eq!((rests.left("dsl"), rests.all()), (None, vec![]));
        assert!(rests.take_over() && !rests.take_over());
        rests.set("dsl", Duration::from_secs(60));
        rests.set("dsl", Duration::ZERO);
        assert!(rests.left("dsl").is_none() && rests.take_over());
    }

    #[tokio::test(start_paused = true)]
    async fn no_node_can_have_an_uplink_rest_for_ever() {
        let rests = DrainedUplinks::default();
        rests.set("dsl", Duration::MAX);
        assert_eq!(rests.left("dsl"), Some(UPLINK_REST_MAX));
    }
}
