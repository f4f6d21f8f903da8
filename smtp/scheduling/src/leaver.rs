//! The meetings of someone who leaves: they pass to a successor, are canceled, or end with the account.
//!
//! An administrator starts this, so the leaver may be disabled. Every step can be repeated.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{AccountId, BoxFuture, feature_level};
use directory::Account;
use groupware::records::hash;
use groupware::{Home, Kind, MeetingCheck, ScheduleTag};
use mailstore::{CalendarNotice, StoreError};
use outbox::{ITIP, list_records};
use vobject::Property;

use crate::checks::{Found, Progress, check_word, was_received};
use crate::hosted::{self, if_found};
use crate::job::{Job, Message, Options, Purpose, digest};
use crate::organized::Organized;
use crate::party::{self, ACCEPTED, Addresses, REPLY_SEQUENCE};
use crate::receiving::Place;
use crate::records::text_of;
use crate::series::{Series, is_cancelled, reply_sequence, sequence, set_sequence};
use crate::{Error, Scheduling, organizer, personal, until_unchanged};

/// The topic of a notice whose words are `UID:HOLDER:ORGANIZER`: the hash of a UID, the id of the account that is being
/// removed, and the hash of the organizer's address. That is empty if the copy only needs a check.
pub(crate) const REMOVED: &str = "removed";

/// From the name of a leaver's calendar to that of the successor's.
pub type CalendarFor<'a> = &'a (dyn Fn(&str) -> String + Sync);

/// Who leaves, and who follows.
#[derive(Clone, Copy)]
struct Succession<'a> {
    leaver: &'a Account,
    successor: &'a Account,
    calendar_for: CalendarFor<'a>,
}

impl Scheduling {
    /// Makes the successor the organizer of the leaver's meetings, and returns their number. Colleagues and rooms keep
    /// their copies and answers, and all other attendees get an update (RFC 5546 3.2.2.4).
    pub fn hand_over_meetings<'a>(
        &'a self,
        leaver: &'a Account,
        successor: &'a Account,
        calendar_for: CalendarFor<'a>,
    ) -> BoxFuture<'a, Result<usize, Error>> {
        Box::pin(async move {
            let home = self.groupware.unchecked(leaver).await?;
            home.require_level(feature_level::MEETING_CHECKS).await?;
            let (parties, mut count) = (
                Succession {
                    leaver,
                    successor,
                    calendar_for,
                },
                0,
            );
            for meeting in self.organized(leaver, Some(successor)).await? {
                count += usize::from(until_unchanged(|| self.pass_on(parties, &meeting)).await?);
            }
            Ok(count)
        })
    }

    /// Cancels those meetings in the organizer's name, and returns their number.
    pub fn cancel_meetings<'a>(&'a self, organizer: &'a Account) -> BoxFuture<'a, Result<usize, Error>> {
        Box::pin(async move {
            let home = self.groupware.unchecked(organizer).await?;
            home.require_level(feature_level::MEETING_CHECKS).await?;
            let meetings = self.organized(organizer, None).await?;
            for meeting in &meetings {
                until_unchanged(|| self.cancel(organizer, meeting)).await?;
                self.outbox.wake_itip(meeting.holder.id);
            }
            Ok(meetings.len())
        })
    }

    /// Has colleagues and rooms cancel their copies of an account's meetings once the account is gone. Nothing is
    /// mailed, because the removal can be undone. Returns the colleagues whose calendars cannot be reached.
    pub fn announce_removal<'a>(&'a self, account: &'a Account) -> BoxFuture<'a, Result<Vec<Account>, Error>> {
        Box::pin(async move {
            if !self.checks_meetings().await? {
                return Ok(Vec::new());
            }
            let (mut words, mut unreached) = (BTreeMap::<AccountId, BTreeSet<String>>::new(), Vec::new());
            for (check, organizer) in Box::pin(self.left_behind(account)).await? {
                let word = format!("{:032x}:{}:{organizer}", check.uid, account.id);
                words.entry(check.attendee).or_default().insert(word);
            }
            words.remove(&account.id);
            for (attendee, words) in words {
                let Some(attendee) = self.groupware.account(attendee).await? else {
                    continue;
                };
                let announce = async {
                    let home = self.groupware.unchecked(&attendee).await?;
                    home.add_notices(REMOVED, &Vec::from_iter(words), 0).await
                };
                // The calendars of a whole site may be out of reach, and each attempt takes its time.
                if unreached.iter().any(|it: &Account| it.group == attendee.group) || announce.await.is_err() {
                    unreached.push(attendee.clone());
                }
            }
            Ok(unreached)
        })
    }

    /// Has the rooms of an account's tenant check all their bookings soon, as the account's calendars cannot be read.
    pub fn review_rooms_of<'a>(&'a self, account: &'a Account) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            for room in self.rooms(Some(account)).await? {
                if room.group != account.group {
                    self.review_room(&room, 0).await?;
                }
            }
            Ok(())
        })
    }

    /// Works off one word of a [`REMOVED`] notice. The account is removed after the notice is written, or not at all.
    pub(crate) async fn note_removal(&self, attendee: &Account, word: &str, may_wait: bool) -> Result<Progress, Error> {
        let Some((word, organizer)) = word.rsplit_once(':') else {
            return Ok(Progress::Done);
        };
        let Some(MeetingCheck { uid, attendee: holder }) = MeetingCheck::parse(word) else {
            return Ok(Progress::Done);
        };
        if self.account_row(holder).await?.is_some() {
            return Ok(if may_wait { Progress::Waiting } else { Progress::Done });
        }
        if organizer.is_empty() {
            return self
                .check(
                    attendee,
                    MeetingCheck {
                        uid,
                        attendee: attendee.id,
                    },
                )
                .await;
        }
        for copy in self.copies(attendee, uid).await? {
            let Some(address) = copy.series.organizer().filter(|it| digest(it) == organizer) else {
                continue;
            };
            // The account may have been restored from a backup since, under another id.
            let meeting = match self.colleague(attendee, &address).await? {
                Some(account) => self.original(&account, uid, None).await?,
                None => None,
            };
            // If the address has become an attendee's alias, that attendee's copy looks like the organizer's.
            if meeting.is_none_or(|it| was_received(&it.series)) {
                self.orphan(copy).await?;
            }
        }
        Ok(Progress::Done)
    }

    /// The copies that depend on an account, each with the hash of its organizer's address. The account's waiting
    /// cancellations and checks count too, since they are removed with it.
    async fn left_behind(&self, account: &Account) -> Result<Vec<(MeetingCheck, String)>, Error> {
        let (mail, mut meetings, mut found) = (self.store().account(account), Vec::new(), Vec::new());
        let mut unproven = Vec::new();
        let mut note = |meeting: &Series, is_original: bool| {
            let items = meeting.items.values();
            let invited = Addresses::from_iter(items.flat_map(|it| organizer::invited(it, &Addresses::new())));
            if is_original {
                meetings.push((meeting.uid(), meeting.organizer().unwrap_or_default(), invited));
            } else if !was_received(meeting) {
                unproven.push((hash(meeting.uid().as_bytes()), invited));
            }
        };
        self.visit_meetings(account, &mut note).await?;

        // A meeting also holds its rooms if it was imported, or if its organizer's address is gone (see `original`).
        // But it may be a mere copy, so nothing is canceled outright: each room checks where its booking came from.
        for (uid, invited) in unproven {
            for (_, room) in self.rooms_at(account, invited).await? {
                found.push((MeetingCheck { uid, attendee: room.id }, String::new()));
            }
        }

        for record in list_records(&mail, ITIP, "").await? {
            // A staged job has the same content.
            let job = Job::load(&mail, &record.value).await?;
            for message in job.messages.iter().filter(|it| it.purpose == Purpose::Cancel) {
                let recipients = Addresses::from_iter(message.recipients.iter().map(|it| it.address.clone()));
                meetings.push((job.uid.clone(), message.sender.clone(), recipients));
            }
        }
        for (uid, organizer, invited) in meetings {
            let (uid, colleagues) = (hash(uid.as_bytes()), self.colleagues(account, invited).await?);
            found.extend((colleagues.values()).map(|it| (MeetingCheck { uid, attendee: it.id }, digest(&organizer))));
        }
        for record in list_records(&mail, CalendarNotice::KIND, CalendarNotice::PREFIX).await? {
            if let Some(notice) = CalendarNotice::parse(text_of(&record))
                && (notice.topic == MeetingCheck::TOPIC || MeetingCheck::is_held(&notice.topic))
            {
                let checks = notice.subject.split(' ').filter_map(MeetingCheck::parse);
                found.extend(checks.map(|check| (check, String::new())));
            }
        }
        Ok(found)
    }

    /// Visits an account's meetings that have not ended, each with whether the account organizes or hosts it.
    pub(crate) async fn visit_meetings(
        &self,
        account: &Account,
        visit: &mut (dyn FnMut(&Series, bool) + Send),
    ) -> Result<(), Error> {
        for (calendar, entries) in self.groupware.unchecked(account).await?.meetings().await? {
            for batch in groupware::batches(&entries) {
                for object in calendar.read(batch).await? {
                    if let Ok(meeting) = self.parse(object.bytes).await {
                        let is_original = self.is_original(account, &meeting).await?;
                        visit(&meeting, is_original);
                    }
                }
            }
        }
        Ok(())
    }

    /// The holder's objects that are the meeting, each with the organizer's addresses in it.
    async fn organized_copies(
        &self,
        organizer: &Account,
        meeting: &Organized,
    ) -> Result<Vec<(Found, Addresses)>, Error> {
        let mut found = Vec::new();
        for copy in self.copies(&meeting.holder, meeting.uid).await? {
            let people = self.people(crate::people::parties(&copy.series, &copy.series)).await?;
            let own = people.addresses_of(organizer);
            if meeting.is(organizer, &copy) && copy.series.organizer().is_some_and(|it| own.contains(&it)) {
                found.push((copy, own));
            }
        }
        Ok(found)
    }

    async fn cancel(&self, organizer: &Account, meeting: &Organized) -> Result<(), Error> {
        let holder = &meeting.holder;
        let (mail, now) = (self.store().account(holder), self.now());
        for (Found { place, series: old }, own) in self.organized_copies(organizer, meeting).await? {
            let checks = self.checks_of_attendees(holder, &old).await?;
            let plan = move || {
                let mut new = old.clone();
                for item in new.items.values_mut() {
                    item.set(Property::new("STATUS", "CANCELLED"));
                }
                organizer::revise(&old, &mut new, &own);
                organizer::messages(&old, &new, &own, now).map(|messages| (new, messages))
            };
            let (series, messages) = self.groupware.blocking(plan).await?;
            let options = Options {
                is_administrative: true,
                ..Options::default()
            };
            let mut changes = Job::prepare(&mail, organizer.id, series.uid(), messages, options).await?;
            changes.extend(place.calendar.home().notices(MeetingCheck::TOPIC, &checks, 0));
            self.write(Found { place, series }, ScheduleTag::New, changes).await?;
        }
        Ok(())
    }

    /// Returns whether the successor has taken the meeting. The leaver's object changes last, so that a repetition
    /// finds the meeting again.
    async fn pass_on(&self, parties: Succession<'_>, organized: &Organized) -> Result<bool, Error> {
        let Succession { leaver, successor, .. } = parties;
        let holder = &organized.holder;
        let uid = organized.uid;
        let originals = self.organized_copies(leaver, organized).await?;
        let Some((meeting, former)) = originals.first() else {
            return Ok(false);
        };
        let (text_uid, home) = (meeting.series.uid(), self.groupware.unchecked(successor).await?);
        let mut own = self
            .people(meeting.series.addresses("ATTENDEE"))
            .await?
            .addresses_of(successor);
        let address = successor.address.folded().to_string();
        own.insert(address.clone());
        let name = self.store().directory().display_name(successor.id).await?;
        let new = NewOrganizer {
            former: former.clone(),
            own,
            address,
            name,
        };
        let present = match holder.id == successor.id {
            true => None,
            false => self.copies(successor, uid).await?.into_iter().next(),
        };
        let organizer = present.as_ref().and_then(|it| it.series.organizer());
        let is_repeated = organizer.as_ref().is_some_and(|it| new.own.contains(it));
        if organizer.is_some_and(|it| !is_repeated && !former.contains(&it)) {
            return Ok(false);
        }
        let stays = holder.id == successor.id
            || (holder.id != leaver.id && present.is_none() && self.may_write(successor, &meeting.place).await?);
        let checks = self.checks_of_attendees(holder, &meeting.series).await?;
        if stays {
            self.tell_colleagues(parties, organized, &meeting.series, &new).await?;
            Box::pin(self.store_passed(successor, &meeting.series, &new, meeting.place.clone(), None)).await?;
            meeting
                .place
                .calendar
                .home()
                .add_notices(MeetingCheck::TOPIC, &checks, 0)
                .await?;
        } else {
            if !is_repeated {
                let (place, copy) = match present {
                    Some(copy) => (copy.place, Some(copy.series)),
                    None => (self.successors_place(parties, &home, meeting).await?, None),
                };
                Box::pin(self.store_passed(successor, &meeting.series, &new, place, copy)).await?;
            }
            self.tell_colleagues(parties, organized, &meeting.series, &new).await?;
            home.add_notices(MeetingCheck::TOPIC, &checks, 0).await?;
            for (mut original, _) in originals {
                if organized.imported_into.is_some() {
                    // It stays where it was imported, as a mere copy.
                    new.replace_in(&mut original.series);
                    self.write(original, ScheduleTag::New, Vec::new()).await?;
                } else {
                    let place = original.place;
                    let extra = Vec::from_iter((holder.id != leaver.id).then(|| hosted::end_hosting(&text_uid)));
                    place.calendar.delete_with(&place.name, &place.condition, extra).await?;
                }
            }
        }
        if holder.id != leaver.id {
            self.forget_host(holder, leaver, &text_uid).await;
        }
        Ok(true)
    }

    /// Stores the meeting under its new organizer, with the update for the attendees who are no colleagues. It
    /// replaces `copy`, the successor's own copy as an attendee.
    async fn store_passed(
        &self,
        successor: &Account,
        old: &Series,
        new: &NewOrganizer,
        place: Place,
        copy: Option<Series>,
    ) -> Result<(), Error> {
        let (holder, uid, now) = (place.calendar.owner().clone(), old.uid(), self.now());
        let colleagues = Addresses::from_iter(self.colleagues(successor, old.addresses("ATTENDEE")).await?.into_keys());
        let (mut series, new, is_moved) = (old.clone(), new.clone(), holder.id == successor.id);
        let plan = move || {
            new.take_over(&mut series);
            if is_moved {
                personal::replace(&mut series, copy.as_ref());
            }
            let mut messages = organizer::messages(&series.with_items([]), &series, &(&new.own | &colleagues), now)?;
            messages
                .iter_mut()
                .for_each(|it: &mut Message| it.purpose = Purpose::Update);
            Ok::<_, Error>((series, messages))
        };
        let (series, messages) = self.groupware.blocking(plan).await?;
        let options = Options {
            is_administrative: true,
            ..Options::default()
        };
        let mail = self.store().account(&holder);
        let mut changes = Job::prepare(&mail, successor.id, uid.clone(), messages, options).await?;
        changes.push(match is_moved {
            true => hosted::end_hosting(&uid),
            false => self.note_host(&holder, successor, &uid).await?,
        });
        self.write(Found { place, series }, ScheduleTag::New, changes).await?;
        self.outbox.wake_itip(holder.id);
        Ok(())
    }

    /// Gives the copies of colleagues and rooms, and imported ones, the new organizer. A message could not, since only
    /// the organizer may change a copy.
    async fn tell_colleagues(
        &self,
        parties: Succession<'_>,
        organized: &Organized,
        meeting: &Series,
        new: &NewOrganizer,
    ) -> Result<(), Error> {
        let colleagues = self
            .colleagues(&organized.holder, meeting.addresses("ATTENDEE"))
            .await?;
        let importers = organized
            .importers
            .iter()
            .map(|it| (it.address.to_string(), it.clone()));
        for (address, colleague) in Vec::from_iter(colleagues.into_iter().chain(importers)) {
            if new.former.contains(&address) || colleague.id == parties.successor.id {
                continue;
            }
            let replace = async {
                for mut copy in self.copies(&colleague, organized.uid).await? {
                    let is_meeting = organized.is(parties.leaver, &copy);
                    if !is_meeting && copy.series.organizer().is_some_and(|it| new.former.contains(&it)) {
                        new.replace_in(&mut copy.series);
                        self.write(copy, ScheduleTag::New, Vec::new()).await?;
                    }
                }
                Ok::<_, Error>(())
            };
            match replace.await {
                Err(Error::Groupware(groupware::Error::Store(error))) => {
                    let text = format!("cannot update the calendar of the attendee {address}: {error}");
                    return Err(StoreError::Unavailable(text).into());
                }
                // Repeating the hand-over would not help.
                Err(error) if !error.is_temporary() => {
                    tracing::warn!(account = address, %error, "cannot give a meeting its new organizer");
                }
                result => result?,
            }
        }
        Ok(())
    }

    async fn successors_place(&self, parties: Succession<'_>, home: &Home, meeting: &Found) -> Result<Place, Error> {
        let (from, component) = (
            &meeting.place.calendar,
            meeting.series.first().map_or("VEVENT", |it| &it.name),
        );
        let name = (parties.calendar_for)(&from.name);
        let chosen = if_found(home.collection(Kind::Calendar, &name).await)?;
        match chosen.filter(|it| from.owner().id == parties.leaver.id && it.takes_invitations(component)) {
            Some(calendar) => self.place_in(calendar, &meeting.series.uid()).await,
            None => self.new_place(home, &meeting.series).await,
        }
    }

    async fn may_write(&self, user: &Account, place: &Place) -> Result<bool, Error> {
        let open = async {
            let home = self.groupware.home(user, place.calendar.owner()).await?;
            home.collection(Kind::Calendar, &place.calendar.name).await
        };
        Ok(if_found(open.await)?.is_some_and(|it| it.is_writable()))
    }

    /// The words of a notice that checks the rooms of a meeting.
    async fn checks_of_attendees(&self, holder: &Account, meeting: &Series) -> Result<Vec<String>, Error> {
        let rooms = self.rooms_at(holder, meeting.addresses("ATTENDEE")).await?;
        let uid = meeting.uid();
        Ok(rooms.iter().map(|(_, room)| check_word(&uid, room.id)).collect())
    }
}

/// The change of a meeting's organizer.
#[derive(Clone)]
struct NewOrganizer {
    /// The leaver's addresses.
    former: Addresses,
    /// The successor's.
    own: Addresses,
    address: String,
    name: String,
}

impl NewOrganizer {
    /// In any copy. The successor takes the leaver's place among the attendees too (RFC 5546 4.2.11).
    fn replace_in(&self, series: &mut Series) {
        let party = |name: &str| {
            let party = Property::new(name, format!("mailto:{}", self.address));
            if self.name.is_empty() {
                party
            } else {
                party.with("CN", &self.name)
            }
        };
        for item in series.items.values_mut() {
            let mut organizer = party("ORGANIZER");
            if let Some(stamp) = crate::itip::last_stamp(item) {
                organizer.set_parameter(party::STAMP, &stamp);
            }
            item.set(organizer);
            let took_part = party::attendee(item, &self.former).is_some();
            (item.properties).retain(|it| it.name != "ATTENDEE" || !self.former.contains(&party::address(it)));
            if took_part && party::attendee(item, &self.own).is_none() {
                item.push(party("ATTENDEE").with("ROLE", "CHAIR").with("PARTSTAT", ACCEPTED));
            }
            if !is_cancelled(item) {
                let number = sequence(item).saturating_add(1);
                set_sequence(item, number);
            }
        }
    }

    /// In the organizer's copy. Replies to the leaver's invitation stay valid.
    fn take_over(&self, series: &mut Series) {
        let valid = Vec::from_iter(series.items.values().map(reply_sequence));
        self.replace_in(series);
        for (item, number) in series.items.values_mut().zip(valid) {
            for organizer in item.all_mut("ORGANIZER") {
                organizer.remove_parameter(party::STAMP);
                organizer.set_parameter(REPLY_SEQUENCE, &number.to_string());
            }
        }
    }
}
