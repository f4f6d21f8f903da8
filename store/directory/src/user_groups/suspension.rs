//! Suspends the memberships that a doubtful LDAP answer lacks.
//!
//! A suspended membership grants nothing. But it has not ended: it keeps its time of joining, on which the member's
//! links depend, and sync clients keep the group's folders.

use std::collections::BTreeMap;

use core_types::{BoxFuture, Domain};
use state::ReadError;
use state::directory::Reader;
use state::records::DirectoryChange;

use super::{MEMBER_OF, MEMBERS_PER_READ, UserGroupId, candidates, joined_at, load};
use crate::{Account, Directory, Grantee, GranteeId, LookupError, RecordError};

impl UserGroupId {
    pub(super) fn suspension(&self, member: &GranteeId, joined: Option<u64>) -> DirectoryChange {
        let value = joined.map(|millis| millis.to_string().into_bytes());
        member.change(SUSPENDED, &self.to_string(), value)
    }

    /// When a suspended member had joined.
    pub(super) fn suspended_joining(&self, reader: &Reader<'_>, member: &GranteeId) -> Result<Option<u64>, ReadError> {
        let (scope, key) = member.place(SUSPENDED, &self.to_string());
        Ok(reader.record(&scope, &key)?.as_ref().map(joined_at))
    }
}

impl Directory {
    /// Suspends members until [`Self::change_members`] adds or removes them.
    pub fn suspend_members<'a>(
        &'a self,
        group: &'a UserGroupId,
        members: &'a [GranteeId],
    ) -> BoxFuture<'a, Result<(), RecordError>> {
        Box::pin(async move {
            let read = self.query(|reader| {
                let mut changes = Vec::new();
                for member in members {
                    let (scope, key) = member.place(MEMBER_OF, &group.to_string());
                    if let Some(membership) = reader.record(&scope, &key)? {
                        changes.push(group.suspension(member, Some(joined_at(&membership))));
                        changes.push(group.membership(member, None));
                    }
                }
                Ok(changes)
            });
            self.change_in_steps(read.await?).await
        })
    }

    /// The groups in which a user is suspended, with those that contain them.
    pub fn suspended_groups<'a>(&'a self, user: &'a Account) -> BoxFuture<'a, Result<Vec<GranteeId>, LookupError>> {
        Box::pin(self.query(|reader| {
            let mut open = suspensions(reader, &GranteeId::User(user.id))?;
            let mut groups = Vec::new();
            while let Some(id) = open.pop() {
                let group = GranteeId::Group(id.clone());
                if !groups.contains(&group) && load(reader, &id)?.is_some() {
                    open.extend(group.memberships(reader)?);
                    groups.push(group);
                }
            }
            Ok(groups)
        }))
    }

    /// The suspended members of all groups, as far as they are in these domains.
    pub fn suspended_members<'a>(
        &'a self,
        domains: &'a [Domain],
    ) -> BoxFuture<'a, Result<BTreeMap<UserGroupId, Vec<Grantee>>, LookupError>> {
        Box::pin(async move {
            let mut found = BTreeMap::<UserGroupId, Vec<Grantee>>::new();
            for domain in domains {
                let candidates = self.query(|reader| candidates(reader, domain)).await?;
                for page in candidates.chunks(MEMBERS_PER_READ) {
                    let read = self.query(|reader| {
                        for candidate in page {
                            for group in suspensions(reader, candidate)? {
                                found.entry(group).or_default().extend(candidate.resolve(reader)?);
                            }
                        }
                        Ok(())
                    });
                    read.await?;
                    tokio::task::yield_now().await;
                }
            }
            Ok(found)
        })
    }
}

fn suspensions(reader: &Reader<'_>, member: &GranteeId) -> Result<Vec<UserGroupId>, ReadError> {
    let mut groups = Vec::new();
    member.visit_records(reader, SUSPENDED, &mut |name, _| {
        groups.extend(UserGroupId::parse(name));
        Ok(true)
    })?;
    Ok(groups)
}

/// The kind of a suspended member's records, which are like those of [`MEMBER_OF`].
const SUSPENDED: &str = "suspended-member-of";
