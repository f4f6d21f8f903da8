//! Finds the meetings that an account organizes, in its own calendars and in those of others.
//!
//! An import leaves no proof of hosting, and an imported object may be a mere copy. It counts as the meeting only if
//! no better version exists.

use std::collections::BTreeMap;

use directory::Account;
use groupware::records::hash;

use crate::checks::{revision, was_received};
use crate::series::Series;
use crate::{Error, Scheduling, agreement};

/// A meeting that is still to come.
pub(crate) struct Organized {
    /// Whose calendar has it.
    pub(crate) holder: Account,
    /// The hash of its UID.
    pub(crate) uid: u128,
    /// The other accounts into which it has been imported.
    pub(crate) importers: Vec<Account>,
}

/// An imported version of a meeting.
struct Import {
    holder: Account,
    series: Series,
}

impl Scheduling {
    /// The meetings that an account organizes, without those that have ended or are canceled.
    pub(crate) async fn organized(&self, organizer: &Account) -> Result<Vec<Organized>, Error> {
        let mut meetings = self.organized_with_proof(organizer).await?;

        for (uid, mut imports) in self.imports(organizer).await? {
            let is_known = meetings.iter().any(|it| it.uid == uid);
            if !is_known {
                imports.sort_by_key(|it| revision(&it.series));
                let latest = imports.pop().expect("a UID is listed with its first import");
                if self.is_upcoming(&latest.series) && !self.is_superseded(organizer, &latest.series).await? {
                    meetings.push(Organized {
                        holder: latest.holder,
                        uid,
                        importers: Vec::new(),
                    });
                }
            }

            for meeting in meetings.iter_mut().filter(|it| it.uid == uid) {
                meeting.importers = imports.iter().map(|it| it.holder.clone()).collect();
            }
        }
        Ok(meetings)
    }

    /// The same without the imports in other accounts.
    pub(crate) async fn organized_with_proof(&self, organizer: &Account) -> Result<Vec<Organized>, Error> {
        let mut holders = self.noted_hosts(organizer, "").await?;
        holders.push(organizer.clone());

        let mut meetings = Vec::new();
        for holder in holders {
            let is_wanted = |meeting: &Series, is_original: bool| is_original && self.is_upcoming(meeting);
            let uids = self.naming_organizer(&holder, organizer, &is_wanted).await?;
            meetings.extend(uids.into_iter().map(|uid| Organized {
                holder: holder.clone(),
                uid,
                importers: Vec::new(),
            }));
        }
        Ok(meetings)
    }

    /// The organizer's meetings that were imported into other accounts, by the hash of their UID. They are looked for
    /// where the organizer may write, and where a room's check has seen one.
    async fn imports(&self, organizer: &Account) -> Result<BTreeMap<u128, Vec<Import>>, Error> {
        let mut holders = self.noted_hosts(organizer, "").await?;
        holders.extend(self.groupware.owners_of_writable_calendars(organizer).await?);
        holders.sort_by_key(|it| it.id);
        holders.dedup_by_key(|it| it.id);

        let mut imports = BTreeMap::<u128, Vec<Import>>::new();
        for holder in holders {
            let is_wanted = |meeting: &Series, is_original: bool| !is_original && !was_received(meeting);
            for uid in self.naming_organizer(&holder, organizer, &is_wanted).await? {
                // Anyone can write an ORGANIZER, so it matters who has imported the object.
                if let Some(found) = self.original(&holder, uid, None).await? {
                    imports.entry(uid).or_default().push(Import {
                        holder: holder.clone(),
                        series: found.series,
                    });
                }
            }
        }
        Ok(imports)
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

    fn is_upcoming(&self, meeting: &Series) -> bool {
        let organizer = meeting.organizer().unwrap_or_default();
        let has_guests = meeting.addresses("ATTENDEE").iter().any(|it| *it != organizer);
        has_guests && agreement::is_live(meeting) && meeting.goes_on_after(self.now())
    }

    /// Whether an import is only what remains of a meeting that has ended, was canceled or has passed to someone else.
    async fn is_superseded(&self, organizer: &Account, import: &Series) -> Result<bool, Error> {
        let uid = hash(import.uid().as_bytes());
        if self.original(organizer, uid, None).await?.is_some() {
            return Ok(true);
        }
        for host in self.noted_hosts(organizer, &import.uid()).await? {
            if self.hosts_for(&host, &import.uid()).await?.is_some() {
                return Ok(true);
            }
        }

        // A deleted meeting has left its traces only with the attendees.
        let colleagues = self.colleagues(organizer, import.addresses("ATTENDEE")).await?;
        for colleague in colleagues.values() {
            let copies = self.copies(colleague, uid).await?;
            if copies.iter().any(|it| !agreement::is_live(&it.series)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
