//! The background loop that deletes expired uploads, and the WebDAV logins of removed applications.

use std::time::Duration;

use core_types::Leads;
use directory::Account;
use mailstore::{MailStore, StoreError};
use worker::Worker;

/// Visits the accounts in the groups that this node leads, every hour.
pub(super) async fn run(store: MailStore, leads: Leads, worker: Worker) {
    for pause in std::iter::once(START_DELAY).chain(std::iter::repeat(INTERVAL)) {
        tokio::time::sleep(pause).await;
        let run = worker.start();
        if let Err(error) = sweep(&store, &leads).await {
            run.fail(&error);
        }
    }
}

async fn sweep(store: &MailStore, leads: &Leads) -> Result<(), StoreError> {
    let (mut after, mut result) = (None, Ok(()));
    loop {
        let rows = store
            .directory()
            .query(|reader| reader.accounts(after, ACCOUNTS_PER_PAGE))
            .await?;
        let Some(last) = rows.last() else { return result };
        after = Some(last.account);
        for row in rows.into_iter().filter(|row| row.active && leads(row.group)) {
            let mail = store.account(&Account {
                id: row.account,
                address: row.address,
                group: row.group,
            });
            result = result.and(jmap::expire_uploads(&mail).await);
            result = result.and(webmail::delete_orphaned_logins(&mail).await);
        }
        tokio::task::yield_now().await;
    }
}

/// Long enough for the groups to elect their leaders.
const START_DELAY: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_secs(3600);
const ACCOUNTS_PER_PAGE: usize = 100;
