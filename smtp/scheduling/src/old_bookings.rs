//! Finds the bookings whose meetings ceased to exist before bookings named their holder.
//!
//! Such a booking must be told from one that a colleague has mailed from an outside calendar. A booking has the PRODID
//! of its request, and only requests from the calendars here have ours. A mailed one also leaves a history.
//! Not here: the cancellation. A booking gets a holder, and its next [check](crate::checks) decides.

use std::collections::BTreeMap;

use core_types::{AccountId, Address};
use directory::Account;
use groupware::records::hash;
use groupware::{Home, ScheduleTag};

use crate::checks::{recheck, was_received};
use crate::series::Series;
use crate::{Error, Scheduling, agreement, until_unchanged};

/// The bookings from calendars that name no holder, by the hash of their UID.
#[derive(Default)]
pub(crate) struct OldBookings(BTreeMap<u128, Vec<OldBooking>>);

struct OldBooking {
    room: Account,
    /// `None` if no account has the organizer's address any more.
    organizer: Option<AccountId>,
}

impl Scheduling {
    /// Adds those bookings of a room that have not ended.
    pub(crate) async fn list_old_bookings(&self, home: &Home, found: &mut OldBookings) -> Result<(), Error> {
        let room = home.owner();
        for (calendar, entries) in home.meetings().await? {
            for entry in &entries {
                if let Some(object) = calendar.get(&entry.name).await?
                    && let Ok(booking) = self.parse(object.bytes).await
                    && self.is_old_booking(room, &booking).await?
                {
                    let organizer = self.colleague(room, &booking.organizer().unwrap_or_default()).await?;
                    let (room, organizer) = (room.clone(), organizer.map(|it| it.id));
                    let same_uid = found.0.entry(hash(entry.summary.uid.as_bytes())).or_default();
                    same_uid.push(OldBooking { room, organizer });
                }
            }
        }
        Ok(())
    }

    /// Leaves out the bookings whose meeting this account has without being its organizer. The organizer's address may
    /// have been its own, and a check would not look here.
    pub(crate) async fn spare_old_bookings(&self, home: &Home, found: &mut OldBookings) -> Result<(), Error> {
        if found.0.is_empty() {
            return Ok(());
        }
        let is_organizers = |it: &OldBooking| it.organizer == Some(home.owner().id);
        for (calendar, entries) in home.meetings().await? {
            for entry in &entries {
                if let Some(bookings) = found.0.get_mut(&hash(entry.summary.uid.as_bytes()))
                    && !bookings.iter().all(is_organizers)
                    && let Some(object) = calendar.get(&entry.name).await?
                    && !self.parse(object.bytes).await.is_ok_and(|it| was_received(&it))
                {
                    bookings.retain(is_organizers);
                }
            }
        }
        Ok(())
    }

    /// Gives each booking a holder and a check. Where the organizer's account is gone, the room stands in for it.
    pub(crate) async fn mark_old_bookings(&self, found: OldBookings) -> Result<(), Error> {
        for (uid, bookings) in found.0 {
            for OldBooking { room, organizer } in bookings {
                let holder = organizer.unwrap_or(room.id);
                until_unchanged(|| self.mark_old_booking(&room, uid, holder)).await?;
            }
        }
        Ok(())
    }

    async fn mark_old_booking(&self, room: &Account, uid: u128, holder: AccountId) -> Result<(), Error> {
        if let Some(mut booking) = self.copies(room, uid).await?.into_iter().next()
            && self.is_old_booking(room, &booking.series).await?
        {
            agreement::set_holder(&mut booking.series, holder);
            let notices = recheck(&booking.place, &booking.series.uid());
            self.write(booking, ScheduleTag::Keep, notices).await?;
        }
        Ok(())
    }

    async fn is_old_booking(&self, room: &Account, booking: &Series) -> Result<bool, Error> {
        let organizer = booking.organizer().unwrap_or_default();
        let Ok(address) = Address::parse(&organizer) else {
            return Ok(false);
        };
        // An imported object has our PRODID too, but was not received.
        Ok(agreement::holder(booking).is_none()
            && agreement::is_live(booking)
            && was_received(booking)
            && booking.has_our_product_id()
            && self.store().directory().is_local(&address.domain).await?
            && self
                .groupware
                .same_tenant(&room.address.domain, &address.domain)
                .await?
            && self.history(room, &organizer, &booking.uid()).await?.is_empty())
    }
}
