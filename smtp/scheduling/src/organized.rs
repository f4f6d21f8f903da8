//! Finds the meetings that an account organizes, in its own calendars and in those of others.
//!
//! An import leaves no proof of hosting, and an imported object may be a mere copy. It counts as the meeting only if
//! no better version exists.

use std::collections::BTreeMap;
use std::time::Duration;

use core_types::BoxFuture;
use directory::Account;
use groupware::records::hash;
use mailstore::StoreError;
use tokio::time::timeout;

use crate::checks::{Found, revision, was_received};
use crate::series::Series;
use crate::{Error, Scheduling, agreement};

/// How long a count waits for the imports. Whoever shares a calendar may be at a site that is away, and that must not
/// hide from an administrator what the account itself has.
const COUNT_IMPORTS_TIMEOUT: Duration = Duration::from_secs(2);

/// A meeting that is still to come.
pub(crate) struct Organized {
    /// Whose calendar has it.
    pub(crate) holder: Account,
    /// The hash of its UID.
    pub(crate) uid: u128,
    /// The name of that calendar, if the meeting was imported there and the holder is not the organizer.
    pub(crate) imported_into: Option<String>,
    /// The accounts other than the organizer's into which it has been imported.
    pub(crate) importers: Vec<Account>,
}

impl Organized {
    /// Whether an object with the meeting's UID is the meeting itself, and no copy.
    pub(crate) fn is(&self, organizer: &Account, object: &Found) -> bool {
        let calendar = &object.place.calendar;
        if calendar.owner().id != self.holder.id {
            return false;
        }
        match &self.imported_into {
            Some(name) => calendar.name == *name,
            None => self.holder.id == organizer.id || !was_received(&object.series),
        }
    }
}

impl Scheduling {
    /// The number of meetings that an account organizes, without those that have ended or are canceled.
    pub fn count_meetings<'a>(&'a self, organizer: &'a Account) -> BoxFuture<'a, Result<usize, Error>> {
        Box::pin(async move {
            let mut meetings = self.organized_with_proof(organizer).await?;

            let account = organizer.address.to_string();
            match timeout(COUNT_IMPORTS_TIMEOUT, self.add_imports(organizer, None, &mut meetings)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(account, %error, "cannot count the meetings in shared calendars"),
                Err(_) => tracing::warn!(account, "cannot count the meetings in shared calendars in time"),
            }
            Ok(meetings.len())
        })
    }

    /// Those meetings. With a successor, they include an import whose hand-over was interrupted.
    pub(crate) async fn organized(
        &self,
        organizer: &Account,
        successor: Option<&Account>,
    ) -> Result<Vec<Organized>, Error> {
        let mut meetings = self.organized_with_proof(organizer).await?;
        self.add_imports(organizer, successor, &mut meetings).await?;
        Ok(meetings)
    }

    /// The meetings in the organizer's own calendars, and the hosted ones.
    async fn organized_with_proof(&self, organizer: &Account) -> Result<Vec<Organized>, Error> {
        let mut holders = self.noted_hosts(organizer, "").await?;
        holders.push(organizer.clone());

        let mut meetings = Vec::new();
        for holder in holders {
            let is_wanted = |meeting: &Series, is_original: bool| is_original && self.is_upcoming(meeting);
            let uids = self.naming_organizer(&holder, organizer, &is_wanted).await?;
            meetings.extend(uids.into_iter().map(|uid| Organized {
                holder: holder.clone(),
                uid,
                imported_into: None,
                importers: Vec::new(),
            }));
        }
        Ok(meetings)
    }

    /// Adds the meetings that exist only as imports, and notes the imported copies of all.
    async fn add_imports(
        &self,
        organizer: &Account,
        successor: Option<&Account>,
        meetings: &mut Vec<Organized>,
    ) -> Result<(), Error> {
        for (uid, imports) in Box::pin(self.imports(organizer)).await? {
            if meetings.iter().all(|it| it.uid != uid)
                && let Some(latest) = imports.iter().max_by_key(|it| revision(&it.series))
                && self.is_upcoming(&latest.series)
                && !Box::pin(self.is_superseded(organizer, successor, &latest.series)).await?
            {
                meetings.push(Organized {
                    holder: latest.place.calendar.owner().clone(),
                    uid,
                    imported_into: Some(latest.place.calendar.name.clone()),
                    importers: Vec::new(),
                });
            }

            for meeting in meetings.iter_mut().filter(|it| it.uid == uid) {
                meeting.importers = imports.iter().map(|it| it.place.calendar.owner().clone()).collect();
            }
        }
        Ok(())
    }

    /// The organizer's meetings that were imported into other accounts, by the hash of their UID. They are looked for
    /// where the organizer may write, and where a room's check has seen one.
    async fn imports(&self, organizer: &Account) -> Result<BTreeMap<u128, Vec<Found>>, Error> {
        let mut holders = self.noted_hosts(organizer, "").await?;
        holders.extend(self.groupware.owners_of_writable_calendars(organizer).await?);
        holders.sort_by_key(|it| it.id);
        holders.dedup_by_key(|it| it.id);

        let mut imports = BTreeMap::<u128, Vec<Found>>::new();
        for holder in holders {
            let is_wanted = |meeting: &Series, is_original: bool| !is_original && !was_received(meeting);
            let uids = match self.naming_organizer(&holder, organizer, &is_wanted).await {
                Err(Error::Groupware(groupware::Error::Store(error))) => {
                    let text = format!(
                        "cannot look for meetings in the calendars of {}: {error}",
                        holder.address
                    );
                    return Err(StoreError::Unavailable(text).into());
                }
                result => result?,
            };

            for uid in uids {
                // Anyone can write an ORGANIZER, so it matters who has imported the object.
                if let Some(found) = self.original(&holder, uid, None).await?
                    && self.is_organized_by(organizer, &found.series).await?
                {
                    imports.entry(uid).or_default().push(found);
                }
            }
        }
        Ok(imports)
    }

    async fn is_organized_by(&self, account: &Account, meeting: &Series) -> Result<bool, Error> {
        let address = meeting.organizer().unwrap_or_default();
        let organizer = self.colleague(account, &address).await?;
        Ok(organizer.is_some_and(|it| it.id == account.id))
    }

    /// The hashes of the UIDs of the holder's wanted meetings whose ORGANIZER is an address of the organizer.
    async fn naming_organizer(
        &self,
        holder: &Account,
        organizer: &Account,
        is_wanted: &(dyn Fn(&Series, bool) -> bool + Sync),
    ) -> Result<Vec<u128>, Error> {
        let mut addresses = BTreeMap::new();
        let mut note = |meeting: &Series, is_original: bool| {
            if is_wanted(meeting, is_original) {
                addresses.insert(hash(meeting.uid().as_bytes()), meeting.organizer().unwrap_or_default());
            }
        };
        Box::pin(self.visit_meetings(holder, &mut note)).await?;

        let people = self.people(addresses.values().cloned().collect()).await?;
        let own = people.addresses_of(organizer);
        addresses.retain(|_, address| own.contains(address));
        Ok(addresses.into_keys().collect())
    }

    pub(crate) fn is_upcoming(&self, meeting: &Series) -> bool {
        let organizer = meeting.organizer().unwrap_or_default();
        let has_guests = meeting.addresses("ATTENDEE").iter().any(|it| *it != organizer);
        has_guests && agreement::is_live(meeting) && meeting.goes_on_after(self.now())
    }

    /// Whether an import is only what remains of a meeting that has ended, was canceled or has passed to someone else.
    pub(crate) async fn is_superseded(
        &self,
        organizer: &Account,
        successor: Option<&Account>,
        import: &Series,
    ) -> Result<bool, Error> {
        let uid = hash(import.uid().as_bytes());
        if self.original(organizer, uid, None).await?.is_some() {
            return Ok(true);
        }
        for host in self.noted_hosts(organizer, &import.uid()).await? {
            if self.hosts_for(&host, &import.uid()).await?.is_some() {
                return Ok(true);
            }
        }

        // A meeting that was deleted or passed on has left its traces only with the attendees.
        let colleagues = self.colleagues(organizer, import.addresses("ATTENDEE")).await?;
        for colleague in colleagues.values() {
            for copy in self.copies(colleague, uid).await? {
                let mut is_expected = self.is_organized_by(organizer, &copy.series).await?;
                if let Some(successor) = successor {
                    is_expected |= self.is_organized_by(successor, &copy.series).await?;
                }
                if !is_expected || !agreement::is_live(&copy.series) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
