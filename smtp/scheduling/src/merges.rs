//! Holds the checks of what a survivor has changed until the merge is complete.
//!
//! A meeting and its booking may be in different groups, which are merged one after the other. In between, a check
//! would cancel a booking whose meeting is still to come, or ask the room again for one that it has accepted.

use core_types::feature_level;
use directory::Account;
use groupware::MeetingCheck;
use mailstore::{CalendarNotice, StoreError};
use outbox::list_records;

use crate::checks::Progress;
use crate::records::text_of;
use crate::{Error, Scheduling};

/// The time from one group's merge until the others have usually been merged too.
pub(crate) const MERGE_MILLIS: u64 = 20_000;

impl Scheduling {
    /// Takes the checks of a notice one step further: from [`MeetingCheck::AFTER_MERGE`] to [`MeetingCheck::MERGING`]
    /// once the account is merged, and from there to ordinary checks.
    pub(crate) async fn advance_held_checks(
        &self,
        account: &Account,
        notice: &CalendarNotice,
    ) -> Result<Progress, Error> {
        if self.is_alone(account) {
            return Ok(Progress::Waiting);
        }

        let level = self.store().groups().level().await.map_err(StoreError::from)?;
        let (topic, delay_millis) = match notice.topic.as_str() {
            MeetingCheck::MERGING => (MeetingCheck::TOPIC, 0),
            _ if level >= feature_level::HELD_CHECKS => (MeetingCheck::MERGING, MERGE_MILLIS),
            _ => (MeetingCheck::TOPIC, MERGE_MILLIS),
        };

        let words = Vec::from_iter(notice.subject.split(' ').map(str::to_owned));
        let home = self.groupware.unchecked(account).await?;
        home.add_notices(topic, &words, delay_millis).await?;
        Ok(Progress::Done)
    }

    /// Whether a merge has just brought a survivor's change of the meeting or booking with this hash into the account.
    pub(crate) async fn is_merging(&self, account: &Account, uid: u128) -> Result<bool, Error> {
        if self.is_alone(account) {
            return Ok(false);
        }

        let mail = self.store().account(account);
        for record in list_records(&mail, CalendarNotice::KIND, CalendarNotice::PREFIX).await? {
            let Some(notice) = CalendarNotice::parse(text_of(&record)) else {
                continue;
            };
            let mut checks = notice.subject.split(' ').filter_map(MeetingCheck::parse);
            if MeetingCheck::is_held(&notice.topic) && checks.any(|check| check.uid == uid) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_alone(&self, account: &Account) -> bool {
        self.store().groups().alone(account.group).is_some()
    }
}
