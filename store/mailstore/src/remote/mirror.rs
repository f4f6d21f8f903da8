//! Reading from the mirror here while an account's home site is away.
//!
//! A mirror may lack the last changes, and a session never sees an older state than before. So only one that has seen nothing else is shown the
//! mirror; once the home is back, or the mirror has taken over, it goes on there.
//!
//! Not here: taking over (the node).

use std::time::Duration;

use core_types::{GroupId, UnixMillis};
use parking_lot::{Mutex, MutexGuard};

use crate::{AccountMail, MailStore, StoreError};

/// What a session has to do with the mirror.
#[derive(Default)]
pub(crate) struct Fallback(Mutex<Use>);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Use {
    #[default]
    Possible,
    AsOf(UnixMillis),
    RuledOut,
}

impl Fallback {
    fn locked(&self) -> MutexGuard<'_, Use> {
        self.0.lock()
    }

    /// The session may know more than a mirror from now on.
    pub(crate) fn rule_out(&self) {
        *self.locked() = Use::RuledOut;
    }
}

impl MailStore {
    /// Up to when the mirror here has the changes of its group. `None` where there is none, or it has never had all messages.
    pub async fn mirror_as_of(&self, group: GroupId) -> Option<UnixMillis> {
        let (mirror, node) = (self.inner.groups.mirror(group)?, self.inner.rpc.node());
        let read = self.inner.groups.query(group, |view| {
            let reader = state::group::Reader::new(view);
            Ok((reader.replica(node)?.caught_up, reader.time()?))
        });
        let (1.., last_change) = read.await.ok()? else {
            return None;
        };
        let millis = mirror.behind.and_then(|behind| u64::try_from(behind.as_millis()).ok());
        let level = millis.map(|millis| UnixMillis(self.inner.clock.now().0.saturating_sub(millis)));
        level.or(last_change)
    }

    fn is_home_away(&self, group: GroupId) -> bool {
        let mirror = self.inner.groups.mirror(group);
        mirror.is_some_and(|mirror| !mirror.is_reached && mirror.silent >= AWAY_AFTER)
    }
}

impl AccountMail {
    /// Of when the state is that this session is shown, while that comes from a mirror: nothing can be changed then.
    #[must_use]
    pub fn as_of(&self) -> Option<UnixMillis> {
        let now = *self.whereabouts.fallback.locked();
        match now {
            Use::AsOf(time) if self.store().is_home_away(self.group()) => Some(time),
            _ => None,
        }
    }

    /// Goes over to the mirror, where that is due; whether the session is served from it.
    pub(crate) async fn falls_back(&self) -> bool {
        let (store, group) = (self.store(), self.group());
        if !store.is_home_away(group) {
            return false;
        }
        let Some(time) = store.mirror_as_of(group).await else {
            return false;
        };
        if *self.whereabouts.fallback.locked() == Use::RuledOut || self.whereabouts.was_here() {
            return false;
        }
        if let Err(error) = store.groups().record_mirror_read(group, self.account().id).await {
            tracing::warn!(%error, "cannot record a read of the mirror, so the account is not served from it");
            return false;
        }
        let mut now = self.whereabouts.fallback.locked();
        let may = *now != Use::RuledOut && !self.whereabouts.was_here();
        if may {
            *now = Use::AsOf(time);
            self.whereabouts.set_at_remote_site(true);
        }
        may
    }

    /// Before a change: nobody waits for a home that is known to be away.
    pub(crate) fn check_writable(&self) -> Result<(), StoreError> {
        if self.as_of().is_some() {
            let reason = "the home site is unreachable, and its mirror is read-only";
            return Err(StoreError::Unavailable(reason.to_owned()));
        }
        self.whereabouts.fallback.rule_out();
        Ok(())
    }
}

/// For how long the home site has to be silent. Reason: longer than a change of the link, or of the gateway, takes.
const AWAY_AFTER: Duration = Duration::from_secs(8);
