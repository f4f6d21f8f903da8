//! Makes a room's bookings follow the meetings, however these have changed.
//!
//! A check compares states and not messages, so it can be repeated at any time. It reads the booking, then the meeting,
//! then the meeting's jobs, and writes by compare-and-set. So it never undoes an invitation that has overtaken it.

use std::collections::BTreeMap;

use core_types::{AccountId, BoxFuture, feature_level};
use directory::Account;
use groupware::records::hash;
use groupware::{Condition, Kind, MeetingCheck, ScheduleTag};
use mailstore::{CalendarNotice, StoreError};
use outbox::{ITIP, list_records};
use state::records::RecordChange;

use crate::job::{Job, digest};
use crate::party::{self, Addresses, DECLINED, STAMP};
use crate::receiving::Place;
use crate::records::text_of;
use crate::rooms::{BOOK, BOOK_QUIETLY, Manner};
use crate::series::{Series, sequence};
use crate::{Error, Scheduling, agreement};

/// Whether a piece of work has to be tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Done,
    /// Other work has to finish first.
    Waiting,
}

/// A stored meeting, or an attendee's copy of it.
pub(crate) struct Found {
    pub(crate) place: Place,
    pub(crate) series: Series,
}

/// What became of a booking when it was compared with its meeting.
pub(crate) enum Followed {
    /// A change of the meeting is on its way to the room, or a merge may still bring one.
    Waiting,
    /// Nothing is left to do, or notices have been written for it.
    Settled,
    /// It has the right times, or no meeting here. Its answers are yet to be checked.
    Stands(Box<Standing>),
}

pub(crate) struct Standing {
    booking: Found,
    meeting: Option<Found>,
    room: Addresses,
}

/// Where a booking's meeting is.
#[derive(Default)]
struct Search {
    meeting: Option<Found>,
    /// The accounts that have it or may have had it.
    holders: Vec<Account>,
    /// Whether the booking is known to come from one of their calendars, and not from a mail.
    is_from_calendar: bool,
    /// One of the accounts is being restored.
    is_incomplete: bool,
}

impl Scheduling {
    /// Works off one check of a notice in the account `holder`.
    pub(crate) fn check<'a>(
        &'a self,
        holder: &'a Account,
        check: MeetingCheck,
    ) -> BoxFuture<'a, Result<Progress, Error>> {
        Box::pin(async move {
            let Some((attendee, is_active)) = self.account_row(check.attendee).await? else {
                return Ok(Progress::Done);
            };
            if !is_active || self.groupware.account(holder.id).await?.is_none() {
                return Ok(Progress::Waiting);
            }
            if !self.are_colleagues(holder, &attendee).await? {
                return Ok(Progress::Done);
            }
            let is_room = self.store().directory().resource(attendee.id).await?.kind.is_some();
            if !is_room || self.login(&attendee).await?.is_none() {
                if is_room {
                    self.forget_survey(&attendee).await?;
                }
                Box::pin(self.reinstate(&attendee, check.uid, holder)).await?;
                return Ok(Progress::Done);
            }
            match self.follow(&attendee, check.uid, Some(holder)).await? {
                Followed::Waiting => Ok(Progress::Waiting),
                Followed::Settled => Ok(Progress::Done),
                Followed::Stands(standing) => Box::pin(self.check_answers(&attendee, *standing)).await,
            }
        })
    }

    /// Gives a booking the times of its meeting, or cancels it. `hint` is an account in which the meeting has changed.
    pub(crate) fn follow<'a>(
        &'a self,
        room: &'a Account,
        uid: u128,
        hint: Option<&'a Account>,
    ) -> BoxFuture<'a, Result<Followed, Error>> {
        Box::pin(async move {
            let booking = self.copies(room, uid).await?.into_iter().next();
            let marked = booking.as_ref().and_then(|it| agreement::holder(&it.series));
            let claim = match hint {
                Some(hint) => self.original(hint, uid, marked).await?,
                None => None,
            };
            let live = booking.as_ref().filter(|it| agreement::is_live(&it.series));
            let Some(known) = live.or(claim.as_ref()).or(booking.as_ref()).map(|it| it.series.clone()) else {
                return Ok(Followed::Settled);
            };
            if let Some(claim) = claim
                && !self.has_same_organizer(&claim.series, &known).await?
            {
                Box::pin(self.refuse_rival(room, claim)).await?;
            }
            let search = Box::pin(self.search(room, &known, marked, hint)).await?;
            let mut named = known.addresses("ATTENDEE");
            named.extend(search.meeting.iter().flat_map(|it| it.series.addresses("ATTENDEE")));
            named.extend(known.organizer());
            let own = self.people(named).await?.addresses_of(room);
            if known.organizer().is_none_or(|it| own.contains(&it))
                || search.holders.is_empty() && !search.is_from_calendar
            {
                return Ok(Followed::Settled);
            }
            for holder in &search.holders {
                if search.is_incomplete || self.is_sending(holder, &known.uid(), Some(&own)).await? {
                    return Ok(Followed::Waiting);
                }
            }
            for account in search.holders.iter().chain([room]) {
                if self.is_merging(account, uid).await? {
                    return Ok(Followed::Waiting);
                }
            }
            Box::pin(self.adjust(room, own, booking, search)).await
        })
    }

    async fn adjust(
        &self,
        room: &Account,
        own: Addresses,
        booking: Option<Found>,
        search: Search,
    ) -> Result<Followed, Error> {
        let stands = |booking: Option<Found>, meeting, room| match booking {
            Some(booking) => Followed::Stands(Box::new(Standing { booking, meeting, room })),
            None => Followed::Settled,
        };
        let Some(meeting) = search.meeting else {
            return match booking {
                Some(booking) if search.is_from_calendar => self.orphan(booking).await.map(|()| Followed::Settled),
                booking => Ok(stands(booking, None, own)),
            };
        };
        let holder = meeting.place.calendar.owner().id;
        if holder == room.id {
            return Ok(stands(booking, Some(meeting), own));
        }
        let (series, addresses, now) = (meeting.series.clone(), own.clone(), self.now());
        let stored = (booking.as_ref()).map_or_else(|| series.with_items([]), |it| it.series.clone());
        let compare = move || {
            let request = agreement::request(&series, &addresses)?;
            let differs = !agreement::agrees(&request, &stored, &addresses);
            Some(differs.then(|| agreement::booking_for(&request, &stored, &addresses, now)))
        };
        // Someone has put the event into the room's calendar in order to block it.
        let is_block = |it: &Found| it.series.addresses("ATTENDEE").is_disjoint(&own);
        let compared = self.groupware.blocking(compare).await;
        match (compared.filter(|_| !booking.as_ref().is_some_and(is_block)), booking) {
            (None, _) | (Some(None), None) => {}
            (Some(Some(new)), booking) if !new.items.is_empty() => {
                Box::pin(self.rebook(room, booking, new, holder)).await?
            }
            (Some(Some(_)), Some(booking)) if search.is_from_calendar => self.orphan(booking).await?,
            (Some(Some(_)), _) => {}
            (Some(None), Some(mut booking)) => {
                if agreement::holder(&booking.series) == Some(holder) || !agreement::is_live(&booking.series) {
                    return Ok(stands(Some(booking), Some(meeting), own));
                }
                agreement::set_holder(&mut booking.series, holder);
                let notices = recheck(&booking.place, &booking.series.uid());
                self.write(booking, ScheduleTag::Keep, notices).await?;
            }
        }
        Ok(Followed::Settled)
    }

    /// Stores a booking that the room has yet to answer.
    async fn rebook(
        &self,
        room: &Account,
        old: Option<Found>,
        mut series: Series,
        holder: AccountId,
    ) -> Result<(), Error> {
        let place = match old {
            Some(old) => old.place,
            None => self.new_place(&self.groupware.unchecked(room).await?, &series).await?,
        };
        agreement::set_holder(&mut series, holder);
        let (uid, account) = (series.uid(), room.address.to_string());
        let mut notices = recheck(&place, &uid);
        notices.push(self.room_notice(BOOK_QUIETLY, &uid));
        self.write(Found { place, series }, ScheduleTag::New, notices).await?;
        tracing::info!(account, uid, "booking adjusted to its meeting");
        Ok(())
    }

    /// Cancels an attendee's copy of a meeting that has ceased to exist, or no longer names the room.
    pub(crate) async fn orphan(&self, mut copy: Found) -> Result<(), Error> {
        if !agreement::is_live(&copy.series) {
            return Ok(());
        }
        let (attendee, uid) = (copy.place.calendar.owner().clone(), copy.series.uid());
        agreement::orphan(&mut copy.series);
        let notice = self.booking_notice(&attendee, &uid).await?;
        self.write(copy, ScheduleTag::New, Vec::from_iter(notice)).await?;
        tracing::info!(
            account = attendee.address.to_string(),
            uid,
            "copy of a vanished meeting canceled"
        );
        Ok(())
    }

    /// Has the room answer what it has not, and shows its answers in the meeting.
    async fn check_answers(&self, room: &Account, standing: Standing) -> Result<Progress, Error> {
        let Standing {
            booking,
            meeting,
            room: own,
        } = standing;
        let (uid, mail) = (booking.series.uid(), self.store().account(room));
        let is_hosted = (meeting.as_ref()).is_some_and(|it| it.place.calendar.owner().id == room.id);
        let needs_answer = is_hosted || agreement::is_unanswered(&booking.series, &own);
        let Found { place, series } = booking;
        let compare = move || {
            let meeting = meeting?;
            let series = agreement::with_answers(&meeting.series, &series, &own)?;
            Some(Found { series, ..meeting })
        };
        let corrected = self.groupware.blocking(compare).await;
        if !needs_answer && corrected.is_none() {
            return Ok(Progress::Done);
        }
        let notices = list_records(&mail, CalendarNotice::KIND, CalendarNotice::PREFIX).await?;
        let mut notices = notices.iter().filter_map(|it| CalendarNotice::parse(text_of(it)));
        let is_answering = notices.any(|it| [BOOK, BOOK_QUIETLY].contains(&it.topic.as_str()) && it.subject == uid);
        if is_answering || self.is_sending(room, &uid, None).await? {
            return Ok(Progress::Waiting);
        }
        // The room may have answered between the read of its booking and that of its work.
        let calendar = self.groupware.unchecked(room).await?;
        let current = calendar.collection(Kind::Calendar, &place.calendar.name).await?;
        if !place.condition.holds(current.entry(&place.name).await?.as_deref()) {
            return Ok(Progress::Waiting);
        }
        match corrected {
            Some(meeting) => self.write(meeting, ScheduleTag::Keep, Vec::new()).await?,
            None => return self.book(room, &uid, Manner::default()).await,
        }
        Ok(if needs_answer {
            Progress::Waiting
        } else {
            Progress::Done
        })
    }

    /// The room has another organizer's meeting under this UID, as after a hand-over and the restore of the leaver.
    async fn refuse_rival(&self, room: &Account, mut rival: Found) -> Result<(), Error> {
        let own = self
            .people(rival.series.addresses("ATTENDEE"))
            .await?
            .addresses_of(room);
        let before = rival.series.items.clone();
        for item in rival.series.items.values_mut() {
            party::set_answer(item, &own, DECLINED);
        }
        match rival.series.items == before {
            true => Ok(()),
            false => self.write(rival, ScheduleTag::Keep, Vec::new()).await,
        }
    }

    /// Gives an attendee back a meeting that was canceled with its organizer's account.
    async fn reinstate(&self, attendee: &Account, uid: u128, holder: &Account) -> Result<(), Error> {
        let Some(meeting) = self.original(holder, uid, None).await? else {
            return Ok(());
        };
        for mut copy in self.copies(attendee, uid).await? {
            let before = copy.series.items.clone();
            agreement::reinstate(&mut copy.series, &meeting.series);
            if copy.series.items != before && self.has_same_organizer(&copy.series, &meeting.series).await? {
                self.write(copy, ScheduleTag::New, Vec::new()).await?;
            }
        }
        Ok(())
    }

    /// Looks for the meeting in the calendars of its organizer and of its hosts, and notes where it is for later
    /// searches. `known` is a version of it.
    async fn search(
        &self,
        room: &Account,
        known: &Series,
        marked: Option<AccountId>,
        hint: Option<&Account>,
    ) -> Result<Search, Error> {
        let (uid, mut search, mut holders) = (known.uid(), Search::default(), BTreeMap::new());
        let organizer = self.colleague(room, &known.organizer().unwrap_or_default()).await?;
        if let Some(organizer) = &organizer {
            // An imported copy must not undo the organizer's cancellation, or the deletion of the organizer's calendar.
            let follows_imports = agreement::is_live(known) && marked != Some(organizer.id);
            let mut accounts = Vec::new();
            for host in self.noted_hosts(organizer, &uid).await? {
                if follows_imports || self.hosts_for(&host, &uid).await?.is_some() {
                    accounts.push(host);
                }
            }
            if let Some(hint) = hint
                && (hint.id == organizer.id
                    || self
                        .hosts_for(hint, &uid)
                        .await?
                        .is_some_and(|it| it.id == organizer.id))
            {
                search.is_from_calendar = true;
            }
            accounts.extend(hint.cloned());
            holders.extend(accounts.into_iter().chain([organizer.clone()]).map(|it| (it.id, it)));
        }
        if let Some(marked) = marked {
            search.is_from_calendar = true;
            if let Some((account, is_active)) = self.account_row(marked).await? {
                // Its domain has left the tenant, so its changes now come by mail.
                if !self.are_colleagues(room, &account).await? {
                    return Ok(Search::default());
                }
                search.is_incomplete = !is_active;
                holders.insert(account.id, account);
            }
        }

        // Of equal revisions the first counts: the organizer's, or else the one that the booking already follows.
        let organizer_id = organizer.as_ref().map(|it| it.id);
        search.holders = holders.into_values().collect();
        search
            .holders
            .sort_by_key(|it| (Some(it.id) != organizer_id, Some(it.id) != marked));

        for holder in search.holders.iter().filter(|_| !search.is_incomplete) {
            if let Some(found) = self.original(holder, hash(uid.as_bytes()), marked).await?
                && self.has_same_organizer(&found.series, known).await?
            {
                // An import leaves no pointer, and the booking names only one of the accounts that have the meeting.
                if let Some(organizer) = organizer.as_ref().filter(|it| it.id != holder.id) {
                    self.point_to_host(holder, organizer, &uid).await?;
                }
                if search
                    .meeting
                    .as_ref()
                    .is_none_or(|it| revision(&it.series) < revision(&found.series))
                {
                    search.meeting = Some(found);
                }
            }
        }
        Ok(search)
    }

    /// An account's meeting with this UID, if the account organizes or hosts it. Of several, it is the latest revision,
    /// and of equal ones the organizer's import.
    pub(crate) async fn original(
        &self,
        account: &Account,
        uid: u128,
        marked: Option<AccountId>,
    ) -> Result<Option<Found>, Error> {
        let mut latest = None;
        for found in self.copies(account, uid).await? {
            // The organizer's address may have been given up since the booking.
            let is_marked = marked == Some(account.id);
            // The organizer has imported it into a shared calendar, or an administrator into a team's.
            let organizer = self
                .colleague(account, &found.series.organizer().unwrap_or_default())
                .await?;
            let is_authored = match (organizer, found.place.calendar.entry(&found.place.name).await?) {
                (Some(organizer), Some(entry)) => match entry.author() {
                    Some(author) => author == organizer.id,
                    None => Box::pin(self.is_teams_meeting(account, &found.series)).await?,
                },
                _ => false,
            };
            let is_known = (is_marked || is_authored) && !was_received(&found.series);
            let rank = (revision(&found.series), is_authored);
            if (is_known || self.is_original(account, &found.series).await?)
                && latest.as_ref().is_none_or(|(best, _)| *best < rank)
            {
                latest = Some((rank, found));
            }
        }
        Ok(latest.map(|(_, found)| found))
    }

    /// Whether an account is a team's, and has this meeting for another reason than that it is invited.
    async fn is_teams_meeting(&self, account: &Account, meeting: &Series) -> Result<bool, Error> {
        let directory = self.store().directory();
        let is_impersonal = directory.query(|reader| directory::is_impersonal(reader, account.id));
        if !is_impersonal.await? || directory.resource(account.id).await?.kind.is_some() {
            return Ok(false);
        }
        let attendees = meeting.addresses("ATTENDEE");
        let own = self.people(attendees.clone()).await?.addresses_of(account);
        Ok(attendees.is_disjoint(&own))
    }

    /// Whether an object of an account is the organizer's, and not an attendee's copy.
    pub(crate) async fn is_original(&self, account: &Account, meeting: &Series) -> Result<bool, Error> {
        let Some(organizer) = self
            .colleague(account, &meeting.organizer().unwrap_or_default())
            .await?
        else {
            return Ok(false);
        };
        if organizer.id == account.id || was_received(meeting) {
            return Ok(organizer.id == account.id);
        }
        let hosted_for = self.hosts_for(account, &meeting.uid()).await?;
        Ok(hosted_for.is_some_and(|it| it.id == organizer.id))
    }

    /// The objects of an account that have an organizer and the UID with this hash.
    pub(crate) fn copies<'a>(&'a self, account: &'a Account, uid: u128) -> BoxFuture<'a, Result<Vec<Found>, Error>> {
        Box::pin(async move {
            let mut found = Vec::new();
            for (calendar, object) in self.groupware.unchecked(account).await?.meetings_with_uid(uid).await? {
                let place = Place::of(calendar, &object);
                let series = self
                    .parse(object.bytes)
                    .await
                    .ok()
                    .filter(|it| it.organizer().is_some());
                found.extend(series.map(|series| Found { place, series }));
            }
            Ok(found)
        })
    }

    /// Stores an object that the server has changed by itself. Only a new one must fit the quota.
    pub(crate) async fn write(&self, found: Found, tag: ScheduleTag, extra: Vec<RecordChange>) -> Result<(), Error> {
        let Found { place, series } = found;
        let bytes = self.groupware.blocking(move || series.to_bytes()).await;
        let (calendar, name) = (&place.calendar, &place.name);
        match &place.condition {
            absent @ Condition::Absent => drop(calendar.put_with(name, bytes, absent, ScheduleTag::New, extra).await?),
            condition => calendar.amend(name, bytes, condition, tag, extra).await?,
        }
        Ok(())
    }

    /// Whether a job of an account has yet to change a calendar for this UID, of anyone or of one recipient.
    async fn is_sending(&self, account: &Account, uid: &str, to: Option<&Addresses>) -> Result<bool, Error> {
        let mail = self.store().account(account);
        for record in list_records(&mail, ITIP, &digest(uid)).await? {
            let awaited = Job::load(&mail, &record.value).await?.awaited_copies();
            if to.map_or(!awaited.is_empty(), |to| !to.is_disjoint(&awaited)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn has_same_organizer(&self, one: &Series, other: &Series) -> Result<bool, Error> {
        let (one, other) = (
            one.organizer().unwrap_or_default(),
            other.organizer().unwrap_or_default(),
        );
        Ok(one == other || (self.people([one.clone(), other.clone()].into()).await?.aliases_of(&one)).contains(&other))
    }

    async fn are_colleagues(&self, one: &Account, other: &Account) -> Result<bool, Error> {
        Ok(self
            .groupware
            .same_tenant(&one.address.domain, &other.address.domain)
            .await?)
    }

    /// An account, and whether it is complete. One that is being created or restored is not.
    pub(crate) async fn account_row(&self, id: AccountId) -> Result<Option<(Account, bool)>, Error> {
        let row = self.store().directory().query(|reader| reader.account(id)).await?;
        Ok(row.map(|row| {
            let (address, group) = (row.address, row.group);
            (Account { id, address, group }, row.active)
        }))
    }

    pub(crate) async fn checks_meetings(&self) -> Result<bool, StoreError> {
        Ok(self.store().groups().level().await? >= feature_level::MEETING_CHECKS)
    }
}

pub(crate) fn check_word(uid: &str, attendee: AccountId) -> String {
    let uid = hash(uid.as_bytes());
    MeetingCheck { uid, attendee }.to_string()
}

/// The notice for another check of a booking.
pub(crate) fn recheck(place: &Place, uid: &str) -> Vec<RecordChange> {
    let word = check_word(uid, place.calendar.owner().id);
    place.calendar.home().notices(MeetingCheck::TOPIC, &[word], 0)
}

pub(crate) fn was_received(series: &Series) -> bool {
    series.all("ORGANIZER").any(|it| it.parameter(STAMP).is_some())
}

pub(crate) fn revision(series: &Series) -> Option<u32> {
    series.items.values().map(sequence).max()
}
