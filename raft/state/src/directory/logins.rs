//! An account's password and restrictions as a state that merges in any order, any number of times.
//!
//! The same op serves a change with a quorum, one that waited for a quorum, and one of an ended incarnation. A
//! restriction is lifted only by someone who has seen it. See `docs/design/login-changes.md`.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{AccountId, Batch, KvError, KvRead, NodeId, UnixMillis};
use serde::{Deserialize, Serialize};

use super::{Reader, accounts, records};
use crate::apply::tx::{Halt, Tx, encoded};
use crate::keys::{self, Space};
use crate::ranges::Resolved;
use crate::records::{DirectoryChange, Expected, RecordKey, Scope};
use crate::rows::{Credential, DirectoryRecordRow};
use crate::{ApplyError, Outcome, Overlay, ReadError, Refusal, lanes, store};

/// The kind of the record that logins read the restrictions from.
pub const ACCESS_KIND: &str = "access";
/// The kind of the records of app passwords.
pub const APP_PASSWORD_KIND: &str = "app-password";
/// The kind of the record of an imported password hash.
pub const IMPORTED_KIND: &str = "imported-password";
/// The kind of the record of a SCRAM verifier.
pub const SCRAM_KIND: &str = "scram-sha-256";
const STATE_KIND: &str = "login-state";

/// The changes that wait for a quorum.
pub type PendingLogins = BTreeMap<AccountId, LoginChange>;

/// An account's whole login state, as the node that changed it saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginChange {
    /// The account.
    pub account: AccountId,
    state: LoginState,
    credential: Credential,
    /// The value of the credential's SCRAM record.
    verifier: Option<Vec<u8>>,
    /// The record names of app passwords to delete.
    pub revoked: BTreeSet<String>,
}

/// The value of the record `login-state`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoginState {
    password: PasswordVersion,
    /// Every change of the access, including those that only end the sessions.
    access: VersionVector,
    /// `disabled`, `read_only`, `no_send` and `no_delete`.
    restrictions: [Restriction; 4],
}

/// The greater one wins, so a reset by an administrator beats any change by someone who knew only the old password.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct PasswordVersion {
    reset: u64,
    changed: u64,
    node: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Restriction {
    imposed: VersionVector,
    /// What `imposed` was when the restriction was last lifted.
    lifted: VersionVector,
}

/// The time of each node's last change. Unlike a counter, it does not repeat after a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct VersionVector(BTreeMap<NodeId, u64>);

impl VersionVector {
    fn advance(&mut self, node: NodeId, now: UnixMillis) {
        let time = self.0.entry(node).or_default();
        *time = now.0.max(time.saturating_add(1));
    }

    fn merge(&mut self, other: &Self) {
        for (node, time) in &other.0 {
            let own = self.0.entry(*node).or_default();
            *own = (*own).max(*time);
        }
    }
}

impl Restriction {
    fn holds(&self) -> bool {
        self.imposed != self.lifted
    }

    fn set(&mut self, holds: bool, node: NodeId, now: UnixMillis) {
        match holds {
            true => self.imposed.advance(node, now),
            false => self.lifted = self.imposed.clone(),
        }
    }
}

impl LoginState {
    fn merge(&mut self, other: &Self) {
        self.password = self.password.max(other.password);
        self.access.merge(&other.access);
        for (own, other) in self.restrictions.iter_mut().zip(&other.restrictions) {
            own.imposed.merge(&other.imposed);
            own.lifted.merge(&other.lifted);
        }
    }

    /// The access record. Its revision gives each change another version, also while only the last one is overlaid.
    fn access_json(&self) -> String {
        let [disabled, read_only, no_send, no_delete] = self.restrictions.each_ref().map(Restriction::holds);
        let revision = self.access.0.values().copied().fold(0, u64::wrapping_add);
        let limits = format!(r#""read_only":{read_only},"no_send":{no_send},"no_delete":{no_delete}"#);
        format!(r#"{{"disabled":{disabled},{limits},"revision":{revision}}}"#)
    }
}

impl LoginChange {
    /// Sets the password. `is_reset` says that an administrator does it.
    pub fn set_password(
        &mut self,
        credential: Credential,
        verifier: Option<Vec<u8>>,
        is_reset: bool,
        node: NodeId,
        now: UnixMillis,
    ) {
        let version = &mut self.state.password;
        (version.changed, version.node) = (now.0.max(version.changed.saturating_add(1)), node.0);
        if is_reset {
            version.reset = version.changed;
        }
        (self.credential, self.verifier) = (credential, verifier);
    }

    /// Ends the sessions, and sets those of `disabled`, `read_only`, `no_send` and `no_delete` that are `wanted`.
    /// `stored` is what the access record says, which a restore or a lower feature level may have written.
    pub fn set_access(&mut self, stored: [bool; 4], wanted: [Option<bool>; 4], node: NodeId, now: UnixMillis) {
        self.state.access.advance(node, now);
        for ((restriction, stored), wanted) in self.state.restrictions.iter_mut().zip(stored).zip(wanted) {
            if restriction.holds() != stored {
                // The same on every node, so it does not count as a concurrent change.
                restriction.set(stored, NodeId(0), UnixMillis(0));
            }
            if let Some(wanted) = wanted {
                restriction.set(wanted, node, now);
            }
        }
    }

    /// Whether its password wins over that of `other`.
    #[must_use]
    pub fn has_newer_password(&self, other: &Self) -> bool {
        self.state.password > other.state.password
    }

    /// Takes in another change of the same account.
    pub fn merge(&mut self, other: &Self) {
        if other.has_newer_password(self) {
            (self.credential, self.verifier) = (other.credential.clone(), other.verifier.clone());
        }
        self.state.merge(&other.state);
        self.revoked.extend(other.revoked.iter().cloned());
    }
}

impl Reader<'_> {
    /// An account's login state, to be changed or merged elsewhere.
    pub fn login(&self, account: AccountId) -> Result<Option<LoginChange>, ReadError> {
        let Some(row) = self.account(account)? else {
            return Ok(None);
        };
        Ok(Some(LoginChange {
            account,
            state: state_of(self.view, account)?,
            credential: row.credential,
            verifier: value_of(self.view, account, SCRAM_KIND)?,
            revoked: BTreeSet::new(),
        }))
    }

    /// Whether applying a change would have an effect, or why it would be refused.
    pub fn lacks_login(&self, change: &LoginChange) -> Result<Result<bool, Refusal>, ReadError> {
        Ok(preview(self.view, change)?.map(|batch| !batch.is_empty()))
    }
}

/// The directory as it will be once the pending changes are applied. Only reads of their accounts cost more.
pub struct WithPending<'a> {
    /// The replica.
    pub base: &'a dyn KvRead,
    /// The changes.
    pub pending: &'a PendingLogins,
}

impl WithPending<'_> {
    /// A view that is right for the account that `key` belongs to.
    fn at(&self, key: &[u8]) -> Result<Overlay<'_>, KvError> {
        self.with(keys::directory_owner(key).and_then(|account| self.pending.get(&account)))
    }

    /// A view for a scan, which covers either the list of accounts or the records of one scope.
    fn starting_at(&self, key: &[u8]) -> Result<Overlay<'_>, KvError> {
        match Space::of(key) {
            Some(Space::DirectoryAccount) => self.with(self.pending.values()),
            _ => self.at(key),
        }
    }

    fn with<'c>(&self, changes: impl IntoIterator<Item = &'c LoginChange>) -> Result<Overlay<'_>, KvError> {
        let mut view = Overlay::new(self.base);
        for change in changes {
            view.append(preview(self.base, change)?.unwrap_or_default());
        }
        Ok(view)
    }
}

impl KvRead for WithPending<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.at(key)?.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.starting_at(from)?.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.starting_at(from)?.scan_back(from, to, visit)
    }
}

pub(super) fn apply(tx: &mut Tx<'_>, change: &LoginChange) -> Result<Outcome, Halt> {
    let account = change.account;
    accounts::existing(tx, account)?;
    let before = state_of(tx.view(), account)?;
    let (mut state, mut revoked) = (before.clone(), change.revoked.clone());
    state.merge(&change.state);
    if state.password != before.password {
        accounts::set_credential(tx, account, &change.credential)?;
        write(tx, account, IMPORTED_KIND, "", None)?;
        write(tx, account, SCRAM_KIND, "", change.verifier.clone())?;
        // Whoever knew the old password could create them.
        let page = records::list(
            tx.view(),
            &Scope::Account(account),
            APP_PASSWORD_KIND,
            "",
            None,
            usize::MAX,
        )?;
        revoked.extend(page.records.into_iter().map(|record| record.name));
    }
    for name in &revoked {
        write(tx, account, APP_PASSWORD_KIND, name, None)?;
    }
    if state.access != before.access || state.restrictions != before.restrictions {
        write(tx, account, ACCESS_KIND, "", Some(state.access_json().into_bytes()))?;
    }
    if state != before {
        write(tx, account, STATE_KIND, "", Some(encoded(&state)?))?;
    }
    Ok(Outcome::Done)
}

/// The rows that a change would write.
fn preview(view: &dyn KvRead, change: &LoginChange) -> Result<Result<Batch, Refusal>, KvError> {
    let base = Resolved::new(view);
    let mut tx = Tx::new(&base, lanes::TRUNK, UnixMillis(0), UnixMillis(0));
    match apply(&mut tx, change).and_then(|_| Ok(tx.finish()?)) {
        Ok((batch, _)) => Ok(Ok(batch)),
        Err(Halt::Refused(refusal)) => Ok(Err(refusal)),
        Err(Halt::Failed(ApplyError::Kv(error))) => Err(error),
        Err(Halt::Failed(error)) => Err(KvError::Damaged(error.to_string())),
    }
}

fn write(tx: &mut Tx<'_>, account: AccountId, kind: &str, name: &str, value: Option<Vec<u8>>) -> Result<(), Halt> {
    let (scope, key, expected) = (Scope::Account(account), RecordKey::new(kind, name), Expected::Any);
    if value.is_some() || tx.exists(&keys::directory_record(&scope, &key))? {
        records::change(
            tx,
            &[DirectoryChange {
                scope,
                key,
                expected,
                value,
            }],
        )?;
    }
    Ok(())
}

/// A restore can write any bytes to a record, so a malformed one counts as missing and does not close the replica.
fn state_of(view: &dyn KvRead, account: AccountId) -> Result<LoginState, ReadError> {
    let value = value_of(view, account, STATE_KIND)?;
    Ok(value
        .and_then(|bytes| store::decode(&[], &bytes).ok())
        .unwrap_or_default())
}

fn value_of(view: &dyn KvRead, account: AccountId, kind: &str) -> Result<Option<Vec<u8>>, ReadError> {
    let key = keys::directory_record(&Scope::Account(account), &RecordKey::new(kind, ""));
    Ok(store::load::<DirectoryRecordRow>(view, &key)?.map(|row| row.value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unchanged() -> LoginChange {
        LoginChange {
            account: AccountId([1; 16]),
            state: LoginState::default(),
            credential: Credential::None,
            verifier: None,
            revoked: BTreeSet::new(),
        }
    }

    fn merged(one: &LoginChange, two: &LoginChange) -> LoginChange {
        let (mut forward, mut backward) = (one.clone(), two.clone());
        forward.merge(two);
        backward.merge(one);
        backward.merge(two);
        assert_eq!(forward, backward);
        forward
    }

    #[test]
    fn only_someone_who_has_seen_a_lockout_lifts_it() {
        let is_disabled = |login: &LoginChange| login.state.restrictions[0].holds();
        let set = |login: &LoginChange, disabled, node, time| {
            let (mut next, stored) = (login.clone(), [is_disabled(login), false, true, false]);
            next.set_access(
                stored,
                [Some(disabled), None, None, None],
                NodeId(node),
                UnixMillis(time),
            );
            next
        };
        let locked = set(&unchanged(), true, 1, 10);
        let both = merged(&locked, &set(&set(&unchanged(), true, 2, 20), false, 2, 30));
        assert!(is_disabled(&both));
        let lifted = merged(&locked, &set(&both, false, 3, 5));
        assert_eq!(
            lifted.state.restrictions.each_ref().map(Restriction::holds),
            [false, false, true, false]
        );
    }

    #[test]
    fn the_last_reset_wins_over_changes_that_did_not_know_of_it() {
        let set = |login: &LoginChange, is_reset, time: u64| {
            let (mut next, credential) = (login.clone(), Credential::Password(time.to_string()));
            next.set_password(credential, None, is_reset, NodeId(time), UnixMillis(time));
            next
        };
        let reset = set(&unchanged(), true, 10);
        assert_eq!(merged(&reset, &set(&unchanged(), false, 20)), reset);
        for winner in [set(&unchanged(), true, 20), set(&reset, false, 5), set(&reset, true, 5)] {
            assert_eq!(merged(&reset, &winner), winner);
        }
    }
}
