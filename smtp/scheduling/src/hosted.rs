//! Meetings that a user organizes in a calendar of someone else, the host. Their messages are the organizer's.
//!
//! Each of the two has a record with the other's address. The host's proves that the organizer has put the meeting
//! there, since anyone can write an ORGANIZER. The organizer's lets a reply find the meeting.

use std::collections::BTreeMap;

use core_types::{BoxFuture, feature_level};
use directory::Account;
use groupware::{Collection, Condition, Home, Kind, Object, Written};
use mailstore::StoreError;
use state::records::{RecordChange, RecordKey};

use crate::change::Change;
use crate::job::digest;
use crate::party::STAMP;
use crate::records::{put, removal, text_of};
use crate::series::Series;
use crate::{Error, Scheduling};

const ORGANIZER: &str = "itip-organizer";
const HOST: &str = "itip-host";

impl Scheduling {
    /// The organizer of a meeting that this calendar hosts, or is about to.
    pub(crate) async fn hosted_organizer(
        &self,
        calendar: &Collection,
        old: &Series,
        new: &Series,
    ) -> Result<Option<Account>, Error> {
        let (host, meeting) = (calendar.owner(), if old.items.is_empty() { new } else { old });
        let organizer = self.colleague(host, &meeting.organizer().unwrap_or_default()).await?;
        let was_received = old.all("ORGANIZER").any(|it| it.parameter(STAMP).is_some());
        let Some(organizer) = organizer.filter(|it| it.id != host.id && !was_received) else {
            return Ok(None);
        };
        let uid = meeting.uid();
        let is_hosted = if self
            .hosts_for(host, &uid)
            .await?
            .is_some_and(|it| it.id == organizer.id)
        {
            let open = async {
                self.groupware
                    .home(&organizer, host)
                    .await?
                    .collection(Kind::Calendar, &calendar.name)
                    .await
            };
            if_found(open.await)?.is_some_and(|it| it.is_writable())
        } else {
            // Deleting what someone else has stored under one's name, or dismissing its alarm, does not adopt it.
            calendar.user().id == organizer.id
                && !new.items.is_empty()
                && !old.is_same_meeting(new)
                && self.store().groups().level().await.map_err(StoreError::from)? >= feature_level::HOSTED_MEETINGS
                && self.other_copy(host, calendar, &uid).await?.is_none()
                && (old.items.is_empty() || self.other_copy(&organizer, calendar, &uid).await?.is_none())
        };
        Ok(is_hosted.then_some(organizer))
    }

    /// The organizer for whom an account hosts the meeting with this UID.
    pub fn hosts_for<'a>(&'a self, host: &'a Account, uid: &'a str) -> BoxFuture<'a, Result<Option<Account>, Error>> {
        Box::pin(async move {
            match self
                .store()
                .account(host)
                .record(&RecordKey::new(ORGANIZER, &digest(uid)))
                .await?
            {
                Some(record) => Ok(self.groupware.find_account(host, text_of(&record)).await?),
                None => Ok(None),
            }
        })
    }

    /// Moves an object without messages. A hosted meeting stays with its host, where replies look for it.
    pub fn move_to<'a>(
        &'a self,
        source: &'a Collection,
        name: &'a str,
        condition: &'a Condition,
        target: &'a Collection,
        new_name: &'a str,
        overwrite: bool,
    ) -> BoxFuture<'a, Result<Written, Error>> {
        Box::pin(async move {
            let mut hosted = None;
            if source.owner().id != target.owner().id
                && let Some(entry) = source.entry(name).await?
            {
                if self.hosts_for(source.owner(), &entry.summary.uid).await?.is_some() {
                    return Err(groupware::Error::Denied.into());
                }
                let is_hosted = Box::pin(self.becomes_hosted(source, name, target)).await?;
                hosted = is_hosted.then(|| entry.summary.uid.clone());
            }
            // The proof comes first, so that the meeting's rooms find it at every moment.
            let host = self.store().account(target.owner());
            if let Some(uid) = &hosted {
                let proof = self.note_host(target.owner(), target.user(), uid).await?;
                host.change_records(vec![proof]).await?;
            }
            let moved = self
                .move_object(source, name, condition, target, new_name, overwrite)
                .await;
            if let (Some(uid), Err(_)) = (&hosted, &moved)
                && target.find_uid(uid).await?.is_none()
            {
                host.change_records(vec![end_hosting(uid)]).await?;
            }
            moved
        })
    }

    /// Whether a move takes the user's own meeting into someone else's calendar.
    async fn becomes_hosted(&self, source: &Collection, name: &str, target: &Collection) -> Result<bool, Error> {
        let (user, host) = (target.user(), target.owner());
        let is_leaving = source.kind == Kind::Calendar && source.owner().id == user.id && target.is_writable();
        let Some(object) = source.get(name).await?.filter(|_| is_leaving) else {
            return Ok(false);
        };
        let Ok(meeting) = self.parse(object.bytes).await else {
            return Ok(false);
        };
        let organizer = self.colleague(user, &meeting.organizer().unwrap_or_default()).await?;
        if organizer.is_none_or(|it| it.id != user.id) {
            return Ok(false);
        }
        if self.other_copy(host, target, &meeting.uid()).await?.is_some() {
            let text = "another calendar of this account already has this meeting";
            return Err(Error::Precondition(
                "unique-scheduling-object-resource",
                text.to_owned(),
            ));
        }
        let none = meeting.with_items([]);
        Ok(self.hosted_organizer(target, &none, &meeting).await?.is_some())
    }

    /// Whether a new object would take a hosted meeting out of its organizer's reach. Deleting the original would then
    /// cancel the meeting.
    pub(crate) async fn takes_from_host(&self, calendar: &Collection, change: &Change) -> Result<bool, Error> {
        let (owner, uid) = (calendar.owner(), change.new.uid());
        let organizer = self
            .colleague(owner, &change.new.organizer().unwrap_or_default())
            .await?;
        let Some(organizer) = organizer.filter(|it| it.id != change.user.id) else {
            return Ok(false);
        };
        Ok(self.hosts_for(owner, &uid).await?.is_some()
            || (!change.involves_user() && !self.hosting_homes(&organizer, &uid).await?.is_empty()))
    }

    /// Tells the organizer's account where the meeting is. Returns the host's record, for the op that stores it.
    pub(crate) async fn note_host(
        &self,
        host: &Account,
        organizer: &Account,
        uid: &str,
    ) -> Result<RecordChange, Error> {
        self.point_to_host(host, organizer, uid).await?;
        Ok(put(ORGANIZER, &digest(uid), organizer.address.to_string()))
    }

    /// Writes only the organizer's record. Without the host's, it lets nobody send in the organizer's name.
    pub(crate) async fn point_to_host(&self, host: &Account, organizer: &Account, uid: &str) -> Result<(), Error> {
        let (mail, pointer) = (
            self.store().account(organizer),
            put(HOST, &pointer_name(uid, host), host.address.to_string()),
        );
        if mail.record(&pointer.key).await?.is_none() {
            mail.change_records(vec![pointer]).await?;
        }
        Ok(())
    }

    /// The accounts that an organizer's records name as the hosts of a meeting, or of any if the UID is empty.
    pub(crate) async fn noted_hosts(&self, organizer: &Account, uid: &str) -> Result<Vec<Account>, Error> {
        let (prefix, mut hosts) = (
            if uid.is_empty() { String::new() } else { digest(uid) },
            BTreeMap::new(),
        );
        for pointer in outbox::list_records(&self.store().account(organizer), HOST, &prefix).await? {
            let host = self.groupware.find_account(organizer, text_of(&pointer)).await?;
            hosts.extend(host.filter(|it| it.id != organizer.id).map(|it| (it.id, it)));
        }
        Ok(hosts.into_values().collect())
    }

    /// Makes an heir the host of the meetings that a leaver hosts.
    pub(crate) async fn pass_hosting(&self, leaver: &Account, heir: &Account) -> Result<(), Error> {
        for proof in outbox::list_records(&self.store().account(leaver), ORGANIZER, "").await? {
            let organizer = self.groupware.find_account(leaver, text_of(&proof)).await?;
            let Some(organizer) = organizer.filter(|it| it.id != heir.id) else {
                continue;
            };
            let pointer = put(HOST, &format!("{}/{}", proof.name, heir.id), heir.address.to_string());
            self.store().account(&organizer).change_records(vec![pointer]).await?;
            let proof = put(ORGANIZER, &proof.name, organizer.address.to_string());
            self.store().account(heir).change_records(vec![proof]).await?;
        }
        Ok(())
    }

    /// A record that stays behind only makes a reply look in vain.
    pub(crate) async fn forget_host(&self, host: &Account, organizer: &Account, uid: &str) {
        let _ = self
            .store()
            .account(organizer)
            .change_records(vec![removal(HOST, &pointer_name(uid, host))])
            .await;
    }

    /// A user's copy of an event: in an own calendar, or in that of its host.
    pub(crate) async fn find_copy(&self, home: &Home, uid: &str) -> Result<Option<(Collection, Object)>, Error> {
        let mut found = home.find_uid(Kind::Calendar, uid).await?;
        if found.is_none() {
            for hosting in self.hosting_homes(home.owner(), uid).await? {
                found = found.or(hosting
                    .find_uid(Kind::Calendar, uid)
                    .await?
                    .filter(|(it, _)| it.is_writable()));
            }
        }
        Ok(found)
    }

    /// The same outside one calendar, as during a move or after an import.
    pub(crate) async fn other_copy(
        &self,
        user: &Account,
        except: &Collection,
        uid: &str,
    ) -> Result<Option<(Collection, Object)>, Error> {
        let mut calendars = self
            .groupware
            .unchecked(user)
            .await?
            .collections(Kind::Calendar)
            .await?;
        for hosting in self.hosting_homes(user, uid).await? {
            calendars.extend(hosting.collections(Kind::Calendar).await?);
        }
        calendars.retain(|it| it.is_writable() && (it.owner().id, &it.name) != (except.owner().id, &except.name));
        for calendar in calendars {
            if let Some(object) = calendar.find_uid(uid).await? {
                return Ok(Some((calendar, object)));
            }
        }
        Ok(None)
    }

    /// There are two while a meeting moves from one host to another.
    fn hosting_homes<'a>(&'a self, organizer: &'a Account, uid: &'a str) -> BoxFuture<'a, Result<Vec<Home>, Error>> {
        Box::pin(async move {
            let mut homes = Vec::new();
            for host in self.noted_hosts(organizer, uid).await? {
                // Without its own record, the host has at most an attendee's copy.
                if let Some(home) = if_found(self.groupware.home(organizer, &host).await)?
                    && self
                        .hosts_for(&host, uid)
                        .await?
                        .is_some_and(|it| it.id == organizer.id)
                {
                    homes.push(home);
                }
            }
            Ok(homes)
        })
    }
}

fn pointer_name(uid: &str, host: &Account) -> String {
    format!("{}/{}", digest(uid), host.id)
}

/// The change of the host's records for the op that deletes a meeting.
pub(crate) fn end_hosting(uid: &str) -> RecordChange {
    removal(ORGANIZER, &digest(uid))
}

pub(crate) fn if_found<T>(result: Result<T, groupware::Error>) -> Result<Option<T>, Error> {
    match result {
        Err(groupware::Error::NotFound) => Ok(None),
        result => Ok(Some(result?)),
    }
}
