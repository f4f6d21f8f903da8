//! The background loop that deletes expired uploads, and the WebDAV logins of removed applications.

use std::time::Duration;

use core_types::Leads;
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
    let visit = |account| async move {
        let mail = store.account(&account);
        let expired = jmap::expire_uploads(&mail).await;
        expired.and(webmail::delete_orphaned_logins(&mail).await)
    };
    store.sweep_accounts(|group| leads(group), visit).await
}

/// Long enough for the groups to elect their leaders.
const START_DELAY: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_secs(3600);
