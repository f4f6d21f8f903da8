//! Asks for the checks that no op has asked for, such as after changes below the feature level.
//!
//! A *review* checks the bookings that a room has. A *survey* reads all calendars of a tenant for the meetings that a
//! room does not know. That is costly, so each room has a record of whether one was made since it began to answer.
//! A survey also finds the [old bookings](crate::old_bookings) whose meetings are gone.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use core_types::Leads;
use directory::Account;
use groupware::{Groupware, MeetingCheck};
use state::records::RecordKey;

use crate::checks::check_word;
use crate::old_bookings::OldBookings;
use crate::records::{put, removal};
use crate::{Error, Scheduling};

const SURVEYED: &str = "itip-surveyed";

impl Scheduling {
    /// Looks after the rooms of the groups that this node leads. It never returns.
    pub(crate) async fn review_rooms(&self, leads: Leads) {
        for turn in (0..TURNS_PER_REVIEW).cycle() {
            tokio::time::sleep(TURN).await;
            let mut rooms = self.rooms(None).await.unwrap_or_default();
            rooms.retain(|room| leads(room.group));
            if let Err(error) = Box::pin(self.survey(&rooms)).await {
                tracing::debug!(%error, "cannot look for the meetings of new rooms");
            }
            for room in rooms.iter().filter(|_| turn == 0) {
                if let Err(error) = Box::pin(self.review_room(room, 0)).await {
                    tracing::debug!(account = room.address.to_string(), %error, "cannot review a room's bookings");
                }
            }
        }
    }

    /// Asks for a check of each booking of a room that has not ended.
    pub(crate) async fn review_room(&self, room: &Account, delay_millis: u64) -> Result<(), Error> {
        let home = self.groupware.unchecked(room).await?;
        let entries = home.meetings().await?.into_iter().flat_map(|(_, entries)| entries);
        let words = Vec::from_iter(entries.map(|it| check_word(&it.summary.uid, room.id)));
        Ok(home.add_notices(MeetingCheck::TOPIC, &words, delay_millis).await?)
    }

    /// Makes one survey for all of these rooms that have had none. An account that fails does not stop it.
    pub(crate) async fn survey(&self, rooms: &[Account]) -> Result<(), Error> {
        let (store, mut new, mut domains) = (self.store(), Vec::new(), BTreeSet::new());
        if !self.checks_meetings().await? {
            return Ok(());
        }
        let mut accounts = BTreeSet::new();
        for room in rooms {
            if store
                .account(room)
                .record(&RecordKey::new(SURVEYED, ""))
                .await?
                .is_none()
            {
                new.push(room);
                if domains.insert(&room.address.domain) {
                    accounts.extend(self.accounts(Some(room)).await?);
                }
            }
        }
        // With an index of its own, so that those of the users stay in memory.
        let groupware = Groupware::with_cache(store.clone(), Arc::clone(store.blobs().pool()), 0);
        let (mut result, mut old) = (Ok(()), OldBookings::default());
        for room in &new {
            self.list_old_bookings(&groupware.unchecked(room).await?, &mut old)
                .await?;
        }
        for id in accounts {
            if let Some(account) = groupware.account(id).await? {
                let read = async {
                    let home = groupware.unchecked(&account).await?;
                    home.check_all_meetings(false).await?;
                    self.spare_old_bookings(&home, &mut old).await
                };
                result = read.await.and(result);
            }
        }
        result?;
        self.mark_old_bookings(old).await?;
        for room in new {
            store
                .account(room)
                .change_records(vec![put(SURVEYED, "", String::new())])
                .await?;
        }
        Ok(())
    }

    /// For a disabled room, which misses a check.
    pub(crate) async fn forget_survey(&self, room: &Account) -> Result<(), Error> {
        let mail = self.store().account(room);
        if mail.record(&RecordKey::new(SURVEYED, "")).await?.is_some() {
            mail.change_records(vec![removal(SURVEYED, "")]).await?;
        }
        Ok(())
    }
}

/// How often new rooms are noticed.
const TURN: Duration = Duration::from_secs(3600);
/// Cost: a review reads the calendars of everybody who has a booking.
const TURNS_PER_REVIEW: u32 = 24;
