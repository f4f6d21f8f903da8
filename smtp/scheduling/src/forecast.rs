//! What rooms would answer to a meeting that is not sent yet, so that its organizer can decide first.
//!
//! Nothing is stored or reserved. It tells no more about other bookings than a free-busy request does.

use std::collections::BTreeSet;
use std::time::Duration;

use core_types::BoxFuture;
use directory::Account;
use futures_util::future::join_all;
use groupware::{DEFAULT, Kind};
use serde::Serialize;
use tokio::time::timeout;
use vobject::TimeRange;

use crate::free_busy::zone_of;
use crate::occupancy::{self, Event, Terms};
use crate::party::{self, Addresses};
use crate::series::Series;
use crate::{Error, Scheduling};

/// A room or equipment that would decline a meeting, or some of its occurrences.
#[derive(Debug, PartialEq, Eq)]
pub struct RoomRefusal {
    /// Its address in the meeting.
    pub address: String,
    /// Why.
    pub reason: RefusalReason,
    /// The occurrences that it would decline. It is empty if the reason holds for the whole meeting.
    pub occurrences: Vec<TimeRange>,
}

/// Why a room would decline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusalReason {
    /// Another booking is in the way.
    Taken,
    /// It cannot be booked for so long.
    TooLong,
    /// The organizer may not book it.
    Forbidden,
    /// Its calendar cannot be read now, or there are too many occurrences to compare.
    Unchecked,
}

impl Scheduling {
    /// The rooms and equipment of the user's tenant that would decline this version of a meeting.
    pub fn room_refusals<'a>(
        &'a self,
        user: &'a Account,
        meeting: &'a [u8],
    ) -> BoxFuture<'a, Result<Vec<RoomRefusal>, Error>> {
        Box::pin(async move {
            let bytes = meeting.to_vec();
            let series = self.groupware.blocking(move || Series::parse(&bytes)).await?;
            let organizer = self.colleague(user, &series.organizer().unwrap_or_default()).await?;
            let rooms = self.rooms_at(user, series.addresses("ATTENDEE")).await?;

            let mut refusals = Vec::new();
            for batch in rooms.chunks(CONCURRENCY) {
                let mut questions = Vec::new();
                for (address, room) in batch {
                    questions.push(self.ask_room(address, room, organizer.as_ref(), meeting));
                }
                refusals.extend(join_all(questions).await.into_iter().flatten());
            }
            Ok(refusals)
        })
    }

    /// Those of the addresses that belong to rooms or equipment of the user's tenant.
    pub fn rooms_among<'a>(
        &'a self,
        user: &'a Account,
        addresses: BTreeSet<String>,
    ) -> BoxFuture<'a, Result<BTreeSet<String>, Error>> {
        Box::pin(async move {
            let normalized: Addresses = addresses.iter().map(|address| party::normalize(address)).collect();
            let rooms = self.rooms_at(user, normalized).await?;
            let is_room = |address: &String| rooms.iter().any(|(room, _)| *room == party::normalize(address));
            Ok(addresses.into_iter().filter(is_room).collect())
        })
    }

    pub(crate) async fn rooms_at(&self, user: &Account, addresses: Addresses) -> Result<Vec<(String, Account)>, Error> {
        let mut rooms = Vec::new();
        for (address, account) in self.colleagues(user, addresses).await? {
            if self.store().directory().resource(account.id).await?.kind.is_some() {
                rooms.push((address, account));
            }
        }
        Ok(rooms)
    }

    /// A room that cannot be asked does not count as free.
    async fn ask_room(
        &self,
        address: &str,
        room: &Account,
        organizer: Option<&Account>,
        meeting: &[u8],
    ) -> Option<RoomRefusal> {
        let (reason, occurrences) = match timeout(ROOM_TIMEOUT, self.foresee(room, organizer, meeting)).await {
            Ok(Ok(refusal)) => refusal?,
            Ok(Err(_)) | Err(_) => (RefusalReason::Unchecked, Vec::new()),
        };
        Some(RoomRefusal {
            address: address.to_owned(),
            reason,
            occurrences,
        })
    }

    async fn foresee(
        &self,
        room: &Account,
        organizer: Option<&Account>,
        meeting: &[u8],
    ) -> Result<Option<(RefusalReason, Vec<TimeRange>)>, Error> {
        let home = self.groupware.unchecked(room).await?;
        let rules = self.store().directory().resource(room.id).await?;
        let calendar = home.collection(Kind::Calendar, DEFAULT).await?;
        let zone = zone_of(&calendar, &rules);
        let bytes = meeting.to_vec();
        let event = self.groupware.blocking(move || Event::unsent(&bytes, zone)).await?;

        let now = self.now();
        let range = event.remaining(now);
        if range.start >= range.end {
            return Ok(None);
        }

        let others = self.events(&home, &rules, range).await?;
        let mut own = self.room_addresses(room, &others).await?;
        own.extend(self.room_addresses(room, std::slice::from_ref(&event)).await?);
        let terms = Terms {
            own,
            rules,
            may_book: self.groupware.may_book(room, organizer).await?,
            reconsiders: true,
            now,
        };
        let foresee = move || occupancy::foresee(&event, &others, &terms);
        Ok(self.groupware.blocking(foresee).await)
    }
}

/// The organizer waits for the answer.
const ROOM_TIMEOUT: Duration = Duration::from_secs(4);
const CONCURRENCY: usize = 8;
