//! Periodic work on every account.

use core_types::GroupId;
use directory::{Account, LookupError};

use crate::MailStore;

impl MailStore {
    /// Visits the active accounts of the selected groups, one at a time.
    ///
    /// # Errors
    /// The first error. An account that fails does not hold up the others.
    pub async fn sweep_accounts<E: From<LookupError>, F: Future<Output = Result<(), E>>>(
        &self,
        is_selected: impl Fn(GroupId) -> bool,
        visit: impl Fn(Account) -> F,
    ) -> Result<(), E> {
        let (directory, mut after, mut result) = (self.directory(), None, Ok(()));
        loop {
            let rows = directory
                .query(|reader| reader.accounts(after, ACCOUNTS_PER_PAGE))
                .await?;
            let Some(last) = rows.last() else { return result };
            after = Some(last.account);
            for row in rows {
                if row.active && is_selected(row.group) {
                    result = result.and(visit(Account::from(&row)).await);
                }
            }
            tokio::task::yield_now().await;
        }
    }
}

const ACCOUNTS_PER_PAGE: usize = 100;
