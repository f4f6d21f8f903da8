//! Rooms and equipment, which answer invitations by themselves.
//!
//! The op that stores an invitation also stores a notice. The op that answers it rewrites the room's lock by
//! compare-and-set, so of two answers that were decided on the same state, one fails. If both sides of a partition
//! write the lock, the merge keeps both values. The second is a notice to look for double bookings.

use core_types::{AccountId, BoxFuture};
use directory::{Account, RecordType, Resource, ResourceKind};
use groupware::{Home, Kind, ScheduleTag};
use mailstore::CalendarNotice;
use serde::Serialize;
use state::records::{Expected, MergePolicy, Record, RecordChange, RecordKey, Scope};
use vobject::TimeRange;

use crate::job::Job;
use crate::occupancy::{self, Event};
use crate::party::Addresses;
use crate::records::removal;
use crate::write::unchanged;
use crate::{Error, Scheduling};

/// The topic of a notice to answer the invitation whose UID is its subject.
pub(crate) const BOOK: &str = "book";
/// The topic in the lock.
pub(crate) const MERGED: &str = "merged";
/// The lock's name. The merge appends `~conflict-VERSION`, which then is the name of a notice.
const LOCK: &str = "";

/// A room or equipment that a user can invite.
#[derive(Debug, Serialize)]
pub struct Bookable {
    /// Its address.
    pub address: String,
    /// Its name, or else its address.
    pub name: String,
    /// What it is.
    pub kind: ResourceKind,
}

impl Scheduling {
    /// An account's calendar user type (RFC 6638 2.4.2).
    pub fn user_type<'a>(&'a self, account: &'a Account) -> BoxFuture<'a, Result<&'static str, Error>> {
        Box::pin(async move {
            let kind = self.store().directory().resource(account.id).await?.kind;
            Ok(kind.map_or("INDIVIDUAL", ResourceKind::user_type))
        })
    }

    /// The enabled rooms and equipment of a user's tenant, by name. It reads a record of each account.
    pub fn resources<'a>(&'a self, user: &'a Account) -> BoxFuture<'a, Result<Vec<Bookable>, Error>> {
        Box::pin(async move {
            let (directory, mut ids, mut found) = (self.store().directory(), Vec::new(), Vec::new());
            for row in directory.query(|reader| reader.domains()).await? {
                if self.groupware.same_tenant(&user.address.domain, &row.domain).await? {
                    let list =
                        directory.query(|reader| reader.for_each_account(&row.domain, &mut |_, id| ids.push(id)));
                    list.await?;
                }
            }
            for page in ids.chunks(ACCOUNTS_PER_READ) {
                for id in self.marked(page).await? {
                    let (kind, login) = (directory.resource(id).await?.kind, directory.web_account(id).await?);
                    let (Some(kind), Some(login)) = (kind, login) else {
                        continue;
                    };
                    let (address, name) = (login.account.address.to_string(), directory.display_name(id).await?);
                    let name = if name.is_empty() { address.clone() } else { name };
                    found.push(Bookable { address, name, kind });
                }
                tokio::task::yield_now().await;
            }
            found.sort_by_key(|it| it.name.to_lowercase());
            Ok(found)
        })
    }

    /// Those of the accounts that have ever been a room or equipment.
    async fn marked(&self, accounts: &[AccountId]) -> Result<Vec<AccountId>, Error> {
        let key = RecordKey::new(Resource::KIND, "");
        let marked = self.store().directory().query(|reader| {
            let mut marked = Vec::new();
            for id in accounts {
                marked.extend(reader.record(&Scope::Account(*id), &key)?.map(|_| *id));
            }
            Ok(marked)
        });
        Ok(marked.await?)
    }

    /// The notice for the op that stores an invitation, if its recipient answers by itself.
    pub(crate) async fn booking_notice(&self, recipient: &Account, uid: &str) -> Result<Option<RecordChange>, Error> {
        let kind = self.store().directory().resource(recipient.id).await?.kind;
        Ok(kind.map(|_| {
            let notice = self.notice(BOOK, uid.to_owned());
            let name = CalendarNotice::name(notice.due, self.store().new_message_guid());
            notice.put(&name, Expected::Any)
        }))
    }

    /// Accepts the occurrences of an invitation for which the room is free, and declines the others.
    pub(crate) async fn book(&self, room: &Account, uid: &str) -> Result<(), Error> {
        let (mail, rules) = (
            self.store().account(room),
            self.store().directory().resource(room.id).await?,
        );
        if rules.kind.is_none() || self.login(room).await?.is_none() {
            return Ok(());
        }
        // The calendars are read after the lock, so they have every answer that came with it.
        mail.sync().await?;
        let held = mail.record(&RecordKey::new(CalendarNotice::KIND, LOCK)).await?;
        let home = self.groupware.unchecked(room).await?;
        let Some((calendar, object)) = home.find_uid(Kind::Calendar, uid).await? else {
            return Ok(());
        };
        let (condition, name, now) = (unchanged(Some(&object)), object.entry.name.clone(), self.now());
        let span = object.entry.summary.span;
        let start = span.start.max(now);
        let others = self.events(&home, TimeRange { start, ..span }).await?;
        let zone = crate::free_busy::zone_of(&calendar);
        let event = self.groupware.blocking(move || Event::new(&object, zone)).await?;
        let mut own = self.room_addresses(room, &others).await?;
        own.extend(self.room_addresses(room, std::slice::from_ref(&event)).await?);
        let decide = move || occupancy::answer(&event, &others, &own, &rules, now);
        let answer = self.groupware.blocking(decide).await;
        let expected = held.map_or(Expected::Absent, |it| Expected::Version(it.version));
        let mut lock = self
            .notice(MERGED, self.store().new_message_guid().to_string())
            .put(LOCK, expected);
        lock.policy = MergePolicy::KeepBoth;
        let Some((bytes, reply)) = answer else {
            // The answer stands, but it may cover more occurrences now.
            mail.change_records(vec![lock]).await?;
            return Ok(());
        };
        let mut changes = Job::prepare(&mail, room.id, uid.to_owned(), vec![reply], false, None).await?;
        changes.push(lock);
        calendar
            .put_with(&name, bytes, &condition, ScheduleTag::New, changes)
            .await?;
        Ok(())
    }

    /// Tells the organizers of the bookings that overlap. One op stores their mail and deletes the notice.
    pub(crate) async fn report_double_bookings(&self, room: &Account, notice: &Record) -> Result<(), Error> {
        let (home, now) = (self.groupware.unchecked(room).await?, self.now());
        let range = TimeRange {
            start: now,
            end: i64::MAX,
        };
        let events = self.events(&home, range).await?;
        let own = self.room_addresses(room, &events).await?;
        let find = move || occupancy::double_bookings(&events, &own, now);
        let reports = self.groupware.blocking(find).await;
        let Some(uid) = reports.keys().next().cloned() else {
            return Ok(());
        };
        let (mail, count) = (self.store().account(room), reports.len());
        let mut changes = Job::prepare(&mail, room.id, uid, reports.into_values().collect(), false, None).await?;
        changes.push(RecordChange {
            expected: Expected::Version(notice.version),
            ..removal(CalendarNotice::KIND, &notice.name)
        });
        mail.change_records(changes).await?;
        tracing::warn!(
            account = room.address.to_string(),
            count,
            "double bookings found after a merge"
        );
        Ok(())
    }

    /// The events that may occupy a room in a range.
    async fn events(&self, home: &Home, range: TimeRange) -> Result<Vec<Event>, Error> {
        let mut events = Vec::new();
        for calendar in home.collections(Kind::Calendar).await? {
            if !calendar.properties.transparent || calendar.is_writable() {
                let is_opaque = !calendar.properties.transparent;
                let objects = calendar.for_free_busy(range.start, range.end).await?;
                let zone = crate::free_busy::zone_of(&calendar);
                let parse = move || {
                    let all = objects.iter().filter_map(|it| Event::new(it, zone.clone()).ok());
                    Vec::from_iter(all.filter(|it| it.counts(is_opaque)))
                };
                events.extend(self.groupware.blocking(parse).await);
            }
        }
        Ok(events)
    }

    /// The addresses under which the events name the room.
    async fn room_addresses(&self, room: &Account, events: &[Event]) -> Result<Addresses, Error> {
        let named = Addresses::from_iter(events.iter().flat_map(|it| it.series.addresses("ATTENDEE")));
        Ok(self.people(named).await?.addresses_of(room))
    }

    fn notice(&self, topic: &str, subject: String) -> CalendarNotice {
        CalendarNotice {
            due: self.store().clock().now(),
            topic: topic.to_owned(),
            subject,
        }
    }
}

/// The records of one read of the directory, which holds its thread.
const ACCOUNTS_PER_READ: usize = 500;
