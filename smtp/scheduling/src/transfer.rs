//! The meetings that others organize in a leaver's calendars, when those pass to an heir.
//!
//! The heir becomes their host. But an account has one copy of a meeting, so one that the heir already has arrives as a
//! plain event. The meeting then goes to its organizer. Every step can be repeated.

use std::collections::BTreeMap;

use core_types::{AccountId, BoxFuture};
use directory::Account;
use groupware::records::hash;
use groupware::{Collection, Kind, OwnershipTransfer, ScheduleTag};

use crate::checks::{Found, revision, was_received};
use crate::hosted::{self, if_found};
use crate::party::Addresses;
use crate::series::Series;
use crate::{Error, Scheduling, agreement, until_unchanged};

impl Scheduling {
    /// Gives these meetings their new place. Call it after the calendars are shared, and before they are cleared.
    pub fn rehost<'a>(&'a self, transfer: &'a OwnershipTransfer) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let leaver = transfer.from.account();
            let heir = transfer.to.account();
            let mut attendees_by_uid = BTreeMap::<String, Addresses>::new();
            let mut note = |meeting: &Series, _: bool| {
                if !was_received(meeting) {
                    let attendees = attendees_by_uid.entry(meeting.uid()).or_default();
                    attendees.extend(meeting.addresses("ATTENDEE"));
                }
            };
            self.visit_meetings(leaver, &mut note).await?;

            // Only its booking may show that a meeting is more than a copy, so each has to name the new holder. One
            // whose meeting has found no place names none, and so it stays.
            for (uid, attendees) in attendees_by_uid {
                let holder = until_unchanged(|| self.place_transferred(transfer, &uid)).await?;
                for (_, room) in self.rooms_at(leaver, attendees).await? {
                    until_unchanged(|| self.replace_holder(&room, &uid, leaver.id, holder)).await?;
                }
            }
            self.pass_hosting(leaver, heir).await?;

            // The calendars were copied record by record, which asks for no checks.
            Ok(self.groupware.unchecked(heir).await?.check_all_meetings(false).await?)
        })
    }

    /// Returns the account that has the meeting from now on, if any.
    async fn place_transferred(&self, transfer: &OwnershipTransfer, uid: &str) -> Result<Option<AccountId>, Error> {
        let leaver = transfer.from.account();
        let heir = transfer.to.account();
        for copy in self.copies(leaver, hash(uid.as_bytes())).await? {
            if let Some(calendar) = self.transferred_calendar(transfer, heir, &copy).await?
                && calendar.find_uid(uid).await?.is_some()
            {
                return Ok(Some(heir.id));
            }
        }

        let holder = Box::pin(self.return_to_organizer(transfer, uid)).await?;
        if let Some(organizer) = self.hosts_for(leaver, uid).await? {
            self.forget_host(leaver, &organizer, uid).await;
            let mail = self.store().account(leaver);
            mail.change_records(vec![hosted::end_hosting(uid)]).await?;
        }
        Ok(holder)
    }

    /// Returns the organizer, if the meeting is now in that account.
    async fn return_to_organizer(&self, transfer: &OwnershipTransfer, uid: &str) -> Result<Option<AccountId>, Error> {
        let leaver = transfer.from.account();
        let Some(meeting) = self.original(leaver, hash(uid.as_bytes()), None).await? else {
            return Ok(None);
        };
        let address = meeting.series.organizer().unwrap_or_default();
        let Some(organizer) = self.colleague(leaver, &address).await?.filter(|it| it.id != leaver.id) else {
            return Ok(None);
        };

        // What others have made of it since the organizer lost the calendar must not become the organizer's word.
        let calendar = self.transferred_calendar(transfer, &organizer, &meeting).await?;
        if !calendar.is_some_and(|it| it.is_writable()) || !self.is_upcoming(&meeting.series) {
            return Ok(None);
        }
        let is_hosted = self.is_original(leaver, &meeting.series).await?;
        if !is_hosted && Box::pin(self.is_superseded(&organizer, None, &meeting.series)).await? {
            return Ok(None);
        }

        let account = organizer.address.to_string();
        match self.store_for_organizer(&organizer, meeting.series).await {
            Ok(()) => Ok(Some(organizer.id)),
            Err(Error::Groupware(groupware::Error::OverQuota)) => {
                let text = format!(
                    "a meeting has to move to {account}, whose quota is used up: \
                     raise it with `everpost account quota {account} SIZE`"
                );
                Err(Error::Precondition("quota-not-exceeded", text))
            }
            Err(error) if error.is_temporary() => Err(error),
            // Repeating the transfer would not help.
            Err(error) => {
                tracing::warn!(account, uid, %error, "cannot move a meeting to its organizer");
                Ok(None)
            }
        }
    }

    /// Stores a meeting in its organizer's account, unless that has the same revision or a later one.
    async fn store_for_organizer(&self, organizer: &Account, series: Series) -> Result<(), Error> {
        let place = match self.original(organizer, hash(series.uid().as_bytes()), None).await? {
            Some(own) if revision(&own.series) >= revision(&series) => return Ok(()),
            Some(own) => own.place,
            None => {
                let home = self.groupware.unchecked(organizer).await?;
                self.new_place(&home, &series).await?
            }
        };
        self.write(Found { place, series }, ScheduleTag::New, Vec::new()).await
    }

    /// The heir's copy of the calendar in which the leaver has an object, with a user's rights.
    async fn transferred_calendar(
        &self,
        transfer: &OwnershipTransfer,
        user: &Account,
        object: &Found,
    ) -> Result<Option<Collection>, Error> {
        let heir = transfer.to.account();
        let name = transfer.collection_name(&object.place.calendar.name);
        let open = async {
            let home = match user.id == heir.id {
                true => self.groupware.unchecked(heir).await?,
                false => self.groupware.home(user, heir).await?,
            };
            home.collection(Kind::Calendar, &name).await
        };
        if_found(open.await)
    }

    async fn replace_holder(
        &self,
        room: &Account,
        uid: &str,
        old: AccountId,
        new: Option<AccountId>,
    ) -> Result<(), Error> {
        for mut booking in self.copies(room, hash(uid.as_bytes())).await? {
            if agreement::holder(&booking.series) != Some(old) {
                continue;
            }
            match new {
                Some(new) => agreement::set_holder(&mut booking.series, new),
                None => agreement::remove_holder(&mut booking.series),
            }
            self.write(booking, ScheduleTag::Keep, Vec::new()).await?;
        }
        Ok(())
    }
}
