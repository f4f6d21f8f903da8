//! What a user sees of the calendar part of a mail, and can do with it.

use core_types::BoxFuture;
use directory::Account;
use groupware::{DEFAULT, Home, Kind};
use serde::{Deserialize, Serialize};
use vobject::{Component, Format, TimeRange, Zone};

use crate::compose::COPIED;
use crate::imip::{Trust, field};
use crate::itip::{Incoming, Refusal};
use crate::receiving::Place;
use crate::series::Series;
use crate::{ATTENDEES_MAX, Error, Response, Scheduling, attendee, party, until_unchanged};

/// A mail as the user's client has it. It affects only what that user could also change by hand.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CalendarMail {
    /// The header.
    pub header: String,
    /// The decoded calendar part.
    pub calendar: String,
    /// Whether the mail is in Junk.
    pub is_junk: bool,
}

/// The description of a [`CalendarMail`].
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Invitation {
    method: String,
    state: State,
    is_unverified: bool,
    /// The objects in the file. The first is described.
    count: usize,
    title: String,
    location: String,
    /// The next occurrence, or else the first, as local dates or times in the form of ISO 8601.
    period: Option<[String; 2]>,
    is_recurring: bool,
    is_occurrence: bool,
    organizer: Option<String>,
    /// Each one's name and answer.
    attendees: Vec<(String, String)>,
    comment: String,
    /// The user's answer, if one can be given.
    answer: Option<String>,
    /// The titles of overlapping events.
    conflicts: Vec<String>,
}

/// How a mail relates to the calendar.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum State {
    /// The event can be added.
    #[default]
    New,
    /// The calendar can be updated.
    Pending,
    Current,
    Outdated,
    /// It is about an event that the calendar lacks.
    Missing,
    Unsupported,
    Forged,
    Junk,
}

/// A mail, compared with the calendar.
struct Review {
    invitation: Invitation,
    place: Place,
    stored: Series,
    incoming: Incoming,
    /// The objects of a plain file that no calendar has yet.
    additions: Vec<String>,
}

impl Scheduling {
    /// Describes a mail, with whole days and floating times in `zone`. It changes nothing.
    pub fn invitation<'a>(
        &'a self,
        user: &'a Account,
        mail: &'a CalendarMail,
        zone: Zone,
    ) -> BoxFuture<'a, Result<Invitation, Error>> {
        Box::pin(async move {
            let home = self.groupware.home(user, user).await?;
            let review = self.review(&home, mail).await?;
            let (uid, now, floating) = (review.incoming.message.uid(), self.now(), zone.clone());
            let (mut invitation, range) = self.groupware.blocking(move || review.describe(now, &floating)).await;
            if let Some(range) = range.filter(|_| invitation.answer.is_some() || invitation.state == State::New) {
                let others = self.commitments(&home, range, &zone).await.unwrap_or_default();
                let titles = others.into_iter().filter(|it| it.uid != uid).map(|it| it.title);
                invitation.conflicts = titles.take(CONFLICTS_MAX).collect();
            }
            Ok(invitation)
        })
    }

    /// Puts what the mail says into the user's calendar, and then sends the `response`.
    pub fn apply_invitation<'a>(
        &'a self,
        user: &'a Account,
        mail: &'a CalendarMail,
        response: Option<Response>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let home = self.groupware.home(user, user).await?;
            until_unchanged(|| self.try_apply(&home, mail)).await?;
            match response {
                Some(response) => until_unchanged(|| self.try_answer(&home, mail, response)).await,
                None => Ok(()),
            }
        })
    }

    async fn try_apply(&self, home: &Home, mail: &CalendarMail) -> Result<(), Error> {
        let Review {
            invitation,
            place,
            stored,
            incoming,
            additions,
        } = self.review(home, mail).await?;
        match invitation.state {
            State::New if !additions.is_empty() => {
                let calendar = home.collection(Kind::Calendar, DEFAULT).await?;
                let file = self.without_scheduling(home.owner(), additions).await?;
                let skipped = calendar.import(file).await?.skipped.pop();
                skipped.map_or(Ok(()), |reason| Err(vobject::Error::Invalid(reason).into()))
            }
            State::New | State::Pending => self
                .apply(&place, stored, incoming, false)
                .await?
                .map_err(|_| refused()),
            State::Current => Ok(()),
            _ => Err(refused()),
        }
    }

    /// Joins the objects. One that names the user as organizer would mail its author's text to its author's list of
    /// attendees when the user deletes it.
    async fn without_scheduling(&self, user: &Account, objects: Vec<String>) -> Result<Vec<u8>, Error> {
        let mut file = Vec::new();
        for text in objects {
            let mut series = self.parse(text.clone().into()).await?;
            let organizers = self.people(series.addresses("ORGANIZER")).await?;
            if organizers.addresses_of(user).is_empty() {
                file.extend(text.into_bytes());
                continue;
            }
            let silence = move || {
                for attendee in series.items.values_mut().flat_map(|it| it.all_mut("ATTENDEE")) {
                    attendee.set_parameter("SCHEDULE-AGENT", "NONE");
                }
                series.to_bytes()
            };
            file.extend(self.groupware.blocking(silence).await);
        }
        Ok(file)
    }

    async fn try_answer(&self, home: &Home, mail: &CalendarMail, response: Response) -> Result<(), Error> {
        let Review {
            place,
            mut stored,
            incoming,
            ..
        } = self.review(home, mail).await?;
        let answer = move || {
            let message = incoming.message.aligned_with(&stored);
            for key in message
                .items
                .keys()
                .filter(|key| key.is_none() || message.master().is_none())
            {
                attendee::answer(&mut stored, *key, &incoming.own, response.name())?;
            }
            // The user wants this answer sent, even if a client has sent the earlier ones.
            for organizer in stored.items.values_mut().filter_map(|it| it.property_mut("ORGANIZER")) {
                organizer.remove_parameter("SCHEDULE-AGENT");
            }
            Some(stored.to_bytes())
        };
        let bytes = self.groupware.blocking(answer).await.ok_or_else(refused)?;
        self.put(&place.calendar, &place.name, bytes, &place.condition)
            .await
            .map(drop)
    }

    async fn review(&self, home: &Home, mail: &CalendarMail) -> Result<Review, Error> {
        let text = mail.calendar.clone();
        let (message, objects) = self.groupware.blocking(move || parse(&text)).await?;
        let (sender, trust) = self.author(mail.header.as_bytes()).await?;
        let (method, originator) = (message.method(), originator(&message).unwrap_or_default());
        let (place, stored, mut incoming) = self.locate(home, &sender, message).await?;
        let (count, mut additions) = (objects.len(), Vec::new());
        for object in objects {
            if home.find_uid(Kind::Calendar, &object.summary.uid).await?.is_none() {
                additions.push(object.text);
            }
        }
        // Calendar services and people who forward an invitation write for someone else. The user decides about that.
        let is_relayed = !incoming.sender.contains(&originator);
        let is_agent = is_relayed
            && (method == "REPLY" || may_write_for_organizer(&sender, &stored))
            && self.colleague(home.owner(), &originator).await?.is_none();
        if is_agent || (is_relayed && method == "REQUEST" && !stored.items.is_empty()) {
            incoming.sender = [originator].into();
        }
        let items = incoming.message.items.values_mut().filter(|_| is_agent);
        for organizer in items.filter_map(|it| it.property_mut("ORGANIZER")) {
            organizer.set_parameter("SENT-BY", &format!("mailto:{sender}"));
        }
        let (is_junk, is_copied) = (mail.is_junk, field(mail.header.as_bytes(), COPIED).is_some());
        let judge = move || {
            let state = match method.as_str() {
                _ if is_junk => State::Junk,
                _ if trust == Trust::Forged => State::Forged,
                _ if !additions.is_empty() => State::New,
                _ if count > 0 => State::Current,
                "REQUEST" | "CANCEL" | "REPLY" => match compare(&incoming, &stored) {
                    State::Pending if is_relayed && !is_agent => State::Forged,
                    State::Pending if is_copied => State::Outdated,
                    state => state,
                },
                _ => State::Unsupported,
            };
            let is_open = count == 0 && matches!(state, State::New | State::Pending);
            let is_unverified = is_open && (is_relayed || trust == Trust::Unverified);
            let invitation = Invitation {
                method,
                state,
                is_unverified,
                count,
                ..Invitation::default()
            };
            Review {
                invitation,
                place,
                stored,
                incoming,
                additions,
            }
        };
        Ok(self.groupware.blocking(judge).await)
    }
}

impl Review {
    fn describe(self, now: i64, zone: &Zone) -> (Invitation, Option<TimeRange>) {
        let Self {
            invitation,
            stored,
            incoming,
            ..
        } = self;
        let message = incoming.message.aligned_with(&stored);
        let Some((key, sent)) = message.items.first_key_value() else {
            return (invitation, None);
        };
        // A reply or cancellation need not repeat the event, and the calendar has the newer answers.
        let known = stored
            .instance(*key)
            .filter(|_| invitation.state == State::Current || sent.time("DTSTART").is_none());
        let (source, item) = known.as_ref().map_or((&message, sent), |known| (&stored, known));
        let shown = if key.is_none() {
            source.to_calendar()
        } else {
            source.with_items([(*key, item.clone())]).to_calendar()
        };
        let first = source.timing(item).period;
        let first = first.0.or(first.1).unwrap_or(now).saturating_sub(24 * 3600);
        let next_after = |start: i64| {
            let range = TimeRange {
                start,
                end: start.saturating_add(370 * 24 * 3600),
            };
            vobject::occurrences(&shown, range, zone).ok()?.into_iter().next()
        };
        let next = next_after(now.max(first)).or_else(|| next_after(first));
        let period = next.as_ref().map(|next| {
            let length = if next.all_day { "2030-01-07" } else { "2030-01-07T09:00" }.len();
            [next.start, next.end].map(|it| format!("{:.length$}", zone.local(it).to_string().replace(' ', "T")))
        });
        let answer = party::answer_of(item, &incoming.own).filter(|_| invitation.method == "REQUEST");
        let attendees = if invitation.method == "REPLY" { sent } else { item }.all("ATTENDEE");
        let text = |item: &Component, name: &str| item.text(name).unwrap_or_default();
        let invitation = Invitation {
            period,
            title: text(item, "SUMMARY"),
            location: text(item, "LOCATION"),
            comment: text(sent, "COMMENT"),
            is_recurring: item.property("RRULE").is_some(),
            is_occurrence: key.is_some(),
            organizer: item.property("ORGANIZER").map(party::label),
            attendees: attendees
                .take(ATTENDEES_MAX)
                .map(|it| (party::label(it), party::answer(it)))
                .collect(),
            answer: match invitation.state {
                State::Current => answer.filter(|_| incoming.check_organizer(&stored).is_ok()),
                State::New | State::Pending => answer.map(|_| party::NEEDS_ACTION.to_owned()),
                _ => None,
            },
            ..invitation
        };
        (
            invitation,
            next.map(|it| TimeRange {
                start: it.start,
                end: it.end,
            }),
        )
    }
}

/// The party for which a message speaks, if there is exactly one.
fn originator(message: &Series) -> Option<String> {
    if message.method() != "REPLY" {
        return message.organizer();
    }
    let mut attendees = message.addresses("ATTENDEE");
    attendees.pop_first().filter(|_| attendees.is_empty())
}

/// Anyone may offer a new event. Only the stored copy says who may offer changes, since a message can claim anything.
fn may_write_for_organizer(sender: &str, stored: &Series) -> bool {
    stored.items.is_empty()
        || stored.all("ORGANIZER").any(|organizer| {
            let (address, agent) = (party::address(organizer), organizer.parameter("SENT-BY"));
            agent.is_some_and(|it| party::normalize(&it) == sender)
                || RECEIVE_ONLY_DOMAINS.iter().any(|it| address.ends_with(it))
        })
}

fn compare(incoming: &Incoming, stored: &Series) -> State {
    let is_reflected = !stored.items.is_empty() && incoming.is_reflected_in(stored);
    match incoming.apply(stored) {
        // The user's own message, in Sent or back from a list.
        Err(Refusal::Forged) if !incoming.sender.is_disjoint(&incoming.own) && is_reflected => State::Current,
        Err(Refusal::Forged) if !incoming.sender.is_disjoint(&incoming.own) => State::Outdated,
        Err(Refusal::Forged) => State::Forged,
        Err(Refusal::Unknown) => State::Missing,
        Err(Refusal::Excessive) => State::Unsupported,
        _ if is_reflected => State::Current,
        Err(Refusal::Stale) => State::Outdated,
        Ok(_) if stored.items.is_empty() => State::New,
        Ok(_) => State::Pending,
    }
}

/// An iTIP message alone, or the first object of a plain file and all its objects.
fn parse(text: &str) -> Result<(Series, Vec<vobject::Imported>), Error> {
    let is_itip = |it: &Series| match it.method().as_str() {
        "PUBLISH" => false,
        // Ticket shops send requests that nobody can answer.
        "REQUEST" => it.all("ORGANIZER").next().is_some() && !it.uid().is_empty(),
        _ => it.first().is_some(),
    };
    if let Some(message) = Series::parse(text.as_bytes()).ok().filter(is_itip) {
        return Ok((message, Vec::new()));
    }
    let mut file = vobject::split(Format::Calendar, text.as_bytes())?;
    match (file.objects.first(), file.rejected.pop()) {
        (Some(first), _) => Ok((Series::parse(first.text.as_bytes())?, file.objects)),
        (None, Some(rejected)) => Err(rejected.error.into()),
        (None, None) => Err(vobject::Error::Invalid("the file has no events".to_owned()).into()),
    }
}

fn refused() -> Error {
    Error::Precondition(
        "valid-scheduling-message",
        "this message cannot change your calendar".to_owned(),
    )
}

/// The organizers of Google's secondary calendars and of iCloud. Their mail comes from other addresses.
const RECEIVE_ONLY_DOMAINS: [&str; 2] = ["@group.calendar.google.com", "@imip.me.com"];
const CONFLICTS_MAX: usize = 5;
