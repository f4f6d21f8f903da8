//! Restores accounts that only the lost nodes knew, when their directory log does not reach back to the creation.
//!
//! The directory keeps no trace of a removed account. So an account gets its address and password back only if the log
//! of the new incarnation proves that nobody removed it. Otherwise its mail decides: if the mailbox group has no trace
//! of a removal, the account is created under a new address without a password, and a note tells the administrator.
//!
//! Every step can be repeated. Not here: replaying the log that is left, and merging the mail (`recovery_merge`).

use core_types::{AccountId, Address, BoxFuture, GroupId, Incarnation, KvRead};
use state::directory::Reader;
use state::directory::logins::{APP_PASSWORD_KIND, LoginChange};
use state::records::Scope;
use state::rows::{AccountRow, Credential, DirectoryAccountRow, RecoveryRow};
use state::{DirectoryOp, Op, Outcome, ReadError, Refusal};

use super::GroupRouter;
use super::error::MergeError;
use crate::group::Group;
use crate::log::GroupKey;
use consensus::Consensus;

impl GroupRouter {
    /// Restores the accounts of an ended directory replica that the directory lacks. `removals` is the result of
    /// [`Self::removals_since_recovery`].
    pub(super) async fn restore_accounts(
        &self,
        old: &Group,
        removals: Option<Vec<DirectoryOp>>,
    ) -> Result<(), MergeError> {
        let accounts = read_old(old, |reader| reader.accounts(None, usize::MAX))?;
        let was_removed = |op: DirectoryOp| removals.as_ref().map(|removals| removals.contains(&op));
        for row in accounts.into_iter().filter(|row| row.active) {
            let account = row.account;
            let domain = row.address.domain.clone();
            let read = self.read_directory(|reader| Ok((reader.account(account)?, reader.group(row.group)?)));
            // Its group may be of a site that only the lost nodes knew.
            let (current, group) = read.await?;
            let removed = (
                was_removed(DirectoryOp::RemoveAccount { account }),
                was_removed(DirectoryOp::RemoveDomain { domain }),
            );
            // `Some(false)` proves that there was no removal, and `None` means that the log cannot tell.
            match (current, removed) {
                (Some(current), _) if current.active => {}
                (_, (Some(true), _)) => {}
                // An earlier attempt added the account, and stopped before it was activated.
                (Some(_), _) => self.restore_account(old, row).await?,
                (None, (Some(false), Some(false))) if group.is_some() => self.restore_account(old, row).await?,
                (None, _) => {
                    let text = format!(
                        "Account {account} was {} in group {} before the directory was recovered, and is not in the \
                         directory now. If it was removed on purpose, there is nothing to do. Otherwise `everpost \
                         recover mail` on a stopped node of that group exports its mail.\n",
                        row.address, row.group
                    );
                    self.report_account(account, text).await?;
                }
            }
        }
        Ok(())
    }

    /// Merges the passwords and restrictions of an ended directory replica from its state.
    pub(super) async fn restore_logins(&self, old: &Group) -> Result<(), MergeError> {
        for login in self.lacking_logins(old).await? {
            self.propose_idempotent(DirectoryOp::ChangeLogin(Box::new(login)))
                .await?;
        }
        Ok(())
    }

    /// The passwords and restrictions that an ended directory replica has and the current one lacks. Needs no quorum.
    pub fn ended_logins(&self, key: GroupKey) -> BoxFuture<'_, Result<Vec<LoginChange>, MergeError>> {
        Box::pin(async move {
            let node = self.inner.groups.inner.config.node;
            let recoveries = self.recoveries(key.group).await?;
            let is_recovered_here = recoveries
                .iter()
                .any(|(_, row)| row.ended == key.incarnation && row.by == node);
            if is_recovered_here || self.inner.groups.is_merged(key).await? {
                return Ok(Vec::new());
            }
            let old = self.inner.groups.inner.open_ended(key).await?;
            let logins = self.lacking_logins(&old).await;
            crate::incarnations::end(&old).await;
            logins
        })
    }

    async fn lacking_logins(&self, old: &Group) -> Result<Vec<LoginChange>, MergeError> {
        let mut lacking = Vec::new();
        for row in read_old(old, |reader| reader.accounts(None, usize::MAX))? {
            if let Some(login) = read_old(old, |reader| reader.login(row.account))?
                && self.read_directory(|reader| reader.lacks_login(&login)).await? == Ok(true)
            {
                lacking.push(login);
            }
        }
        Ok(lacking)
    }

    /// Whether an op of an ended replica adds an app password to an account that has a newer password by now.
    pub(super) async fn adds_stale_app_password(&self, old: &Group, op: &DirectoryOp) -> Result<bool, MergeError> {
        let DirectoryOp::ChangeRecords(changes) = op else {
            return Ok(false);
        };
        if let [change] = changes.as_slice()
            && let Scope::Account(account) = change.scope
            && change.key.kind == APP_PASSWORD_KIND
            && change.value.is_some()
            && let Some(theirs) = read_old(old, |reader| reader.login(account))?
            && let Some(ours) = self.read_directory(|reader| reader.login(account)).await?
        {
            return Ok(ours.has_newer_password(&theirs));
        }
        Ok(false)
    }

    /// Adds an account to the directory that only an ended replica of `group` knows, unless it was removed or has
    /// moved. Returns the account's group, if the directory has the account now.
    pub(super) async fn adopt_account(
        &self,
        group: GroupId,
        account: AccountId,
        row: &AccountRow,
    ) -> Result<Option<GroupId>, MergeError> {
        let has_left = self.inner.query_trunk(group, |view| {
            let is_removed = state::mailbox::Reader::new(view).deleted_mailbox(row.inbox)?.is_some();
            Ok(is_removed || state::relocation::refusal(view, account)?.is_some())
        });
        if has_left.await? {
            return Ok(None);
        }
        let timeout = self.inner.groups.inner.config.request_timeout;
        self.inner.groups.read_barrier(GroupId::DIRECTORY, timeout).await?;
        // The merge of an ended directory replica may still bring the account back with its real address.
        let ended = self.inner.groups.ended();
        if ended.iter().any(|key| key.group == GroupId::DIRECTORY) {
            return Err(MergeError::DirectoryNotMerged);
        }
        let (known, domains) = self
            .read_directory(|reader| Ok((reader.account(account)?, reader.domains()?)))
            .await?;
        if let Some(known) = known {
            return self.finish_adoption(known).await.map(Some);
        }
        let first = domains.first().ok_or(MergeError::NoDomain)?;
        let address = format!("{}@{}", adopted_name(account), first.domain);
        let text = format!(
            "The mail of account {account} is now in {address}, which has no password. Set one with `everpost account \
             passwd {address}`.\n"
        );
        self.report_account(account, text).await?;
        let add = DirectoryOp::AddAccount {
            account,
            address: Address::parse(&address)?,
            group: Some(group),
            credential: Credential::None,
            quota_bytes: row.quota_bytes,
        };
        self.propose_idempotent(add).await?;
        self.propose_idempotent(DirectoryOp::ActivateAccount { account })
            .await?;
        Ok(Some(group))
    }

    /// Activates an account if an earlier [`Self::adopt_account`] only added it. Returns its group.
    pub(super) async fn finish_adoption(&self, known: DirectoryAccountRow) -> Result<GroupId, MergeError> {
        let account = known.account;
        if !known.active && known.address.local_part.as_str() == adopted_name(account) {
            self.propose_idempotent(DirectoryOp::ActivateAccount { account })
                .await?;
        }
        Ok(known.group)
    }

    /// Recreates an account with its records and forwarding. It becomes active last, so that it is never usable without
    /// the restrictions in its records.
    async fn restore_account(&self, old: &Group, row: DirectoryAccountRow) -> Result<(), MergeError> {
        let account = row.account;
        let records = read_old(old, |reader| reader.export_records(&Scope::Account(account)))?;
        let forwarding = read_old(old, |reader| reader.forwarding(account))?;
        let domain = row.address.domain.clone();
        self.propose_idempotent(DirectoryOp::AddDomain { domain }).await?;
        let add = DirectoryOp::AddAccount {
            account,
            address: self.address_for(account, &row.address).await?,
            group: Some(row.group),
            credential: row.credential,
            quota_bytes: row.quota_bytes,
        };
        self.propose_idempotent(add).await?;
        for record in records {
            self.propose_idempotent(DirectoryOp::ChangeRecords(vec![record]))
                .await?;
        }
        self.propose_idempotent(DirectoryOp::SetForwarding { account, forwarding })
            .await?;
        self.propose_idempotent(DirectoryOp::ActivateAccount { account })
            .await?;
        tracing::warn!(address = %row.address, %account, "an account from before the recovery was restored");
        Ok(())
    }

    /// Every removal of an account or domain that `old` has not seen. `None` if the local log may lack some.
    pub(super) async fn removals_since_recovery(
        &self,
        old: &Group,
        recoveries: &[(Incarnation, RecoveryRow)],
    ) -> Result<Option<Vec<DirectoryOp>>, MergeError> {
        let inner = &self.inner.groups.inner;
        let trunk = inner.group(GroupId::DIRECTORY).ok_or(MergeError::NoReplica)?;
        let group = GroupId::DIRECTORY;
        let incarnation = trunk.incarnation();
        let follows_old = |(recovered, row): &&(Incarnation, RecoveryRow)| {
            *recovered == incarnation
                && row.ended == old.incarnation()
                && old.inner.replica.applied() >= Some(row.last.1)
        };
        let Some((_, row)) = recoveries.iter().find(follows_old) else {
            return Ok(None);
        };
        let entries = inner.commands_from(&trunk.inner.replica, row.begun + 1).await?;
        // Check this after the read, because the log may be purged meanwhile.
        let state = inner.dependencies.log.state(GroupKey { group, incarnation });
        let is_complete = state.is_some_and(|state| state.purged.is_none_or(|purged| purged.index <= row.begun));
        let removals = entries.into_iter().filter_map(|logged| match logged.command.op {
            Op::Directory(op @ (DirectoryOp::RemoveAccount { .. } | DirectoryOp::RemoveDomain { .. })) => Some(op),
            _ => None,
        });
        Ok(is_complete.then(|| removals.collect()))
    }

    /// Proposes an op that an earlier attempt or another node may have carried out already.
    async fn propose_idempotent(&self, op: DirectoryOp) -> Result<(), MergeError> {
        let timeout = self.inner.groups.inner.config.request_timeout;
        let proposed = self.propose(GroupId::DIRECTORY, self.inner.own_command(Op::Directory(op)), timeout);
        match proposed.await? {
            Outcome::Refused(Refusal::AlreadyExists | Refusal::RecordConflict(_)) => Ok(()),
            Outcome::Refused(refusal) => Err(MergeError::AccountNotRestored(refusal)),
            _ => Ok(()),
        }
    }

    /// Logs a note for the administrator, and saves it in the folder of salvaged mail.
    async fn report_account(&self, account: AccountId, text: String) -> Result<(), MergeError> {
        tracing::error!(%account, note = text.trim_end(), "an account from before the recovery needs attention");
        let name = format!("account-{account}.txt");
        Ok(self.inner.groups.inner.leave_note(name, text).await?)
    }

    pub(super) async fn read_directory<T: Send>(
        &self,
        read: impl FnOnce(&Reader<'_>) -> Result<T, ReadError> + Send,
    ) -> Result<T, MergeError> {
        Ok(self
            .inner
            .query_trunk(GroupId::DIRECTORY, |view| read(&Reader::new(view)))
            .await?)
    }
}

fn adopted_name(account: AccountId) -> String {
    format!("recovered-{:.8}", account.to_string())
}

/// Reads an ended directory replica. Nothing writes to its rows, so they need no lock.
fn read_old<T>(old: &Group, read: impl FnOnce(&Reader<'_>) -> Result<T, ReadError>) -> Result<T, ReadError> {
    let rows: &dyn KvRead = &*old.inner.replica.rows;
    read(&Reader::new(rows))
}
