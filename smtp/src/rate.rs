//! To how many external recipients an account may send at a time. Addresses in local domains do not count, and
//! newsletter accounts have no limit.
//!
//! A transaction's recipients are counted together, right before its data, in the account's own group; so the limit holds
//! over all nodes. While the group does not answer each node has the limit by itself, and never is it "as many as you like".
//! Not here: the window (crate `state`).

use core_types::limits::SUBMISSION_WINDOW;
use directory::Account;
use filter::policy::{Overrides, scopes_of};
use mailstore::StoreError;
use smtp_proto::{Enhanced, Reply, Verdict};
use state::Refusal;

use crate::policy::Resolved;
use crate::{Context, policy};

const ACCOUNT_GONE: Reply = Reply::new(550, Enhanced(5, 7, 1), "Your account does not exist any more");

/// Whether one more external recipient fits into a transaction. More of them would never be let through together: the
/// client sends to the rest in another transaction (RFC 5321 4.5.3.1.10).
pub(crate) async fn check_recipient(context: &Context, account: &Account, accepted: &[Resolved]) -> Result<(), Reply> {
    let Some(limit) = limit_of(context, account).await? else {
        return Ok(());
    };
    if external_count(accepted) < limit {
        return Ok(());
    }
    let text = format!("One message may have at most {limit} external recipients");
    Err(Reply::with_text(452, Enhanced(4, 5, 3), text))
}

/// Counts a transaction's recipients, if the account may send to them now.
pub(crate) async fn count(context: &Context, account: &Account, recipients: &[Resolved]) -> Verdict {
    let recipients = external_count(recipients);
    if recipients == 0 {
        return Verdict::Accepted;
    }
    match try_count(context, account, recipients).await {
        Ok(()) => Verdict::Accepted,
        Err(reply) => Verdict::Refused(reply),
    }
}

async fn try_count(context: &Context, account: &Account, recipients: u32) -> Result<(), Reply> {
    let Some(limit) = limit_of(context, account).await? else {
        return Ok(());
    };
    match context.store.count_recipients(account, recipients, limit).await {
        Ok(None) => Ok(()),
        Ok(Some(wait)) => {
            tracing::warn!(account = %account.id, recipients, limit, "an account exceeded its recipient rate limit");
            Err(too_many(limit, wait.as_secs() + 1))
        }
        Err(StoreError::Refused(Refusal::NoSuchAccount)) => Err(ACCOUNT_GONE),
        Err(error) => {
            tracing::warn!(account = %account.id, %error, "cannot check the recipient rate limit; message not accepted");
            Err(policy::store_refusal(&error))
        }
    }
}

fn external_count(recipients: &[Resolved]) -> u32 {
    let external = recipients.iter().filter(|recipient| recipient.is_external());
    u32::try_from(external.count()).unwrap_or(u32::MAX)
}

async fn limit_of(context: &Context, account: &Account) -> Result<Option<u32>, Reply> {
    let limit = context.store.directory().query(|reader| {
        if Overrides::read(reader, &scopes_of(account))?.is_newsletter() {
            return Ok(None);
        }
        reader.submission_limit(&account.address).map(Some)
    });
    limit.await.map_err(|error| policy::lookup_refusal(&error))
}

fn too_many(limit: u32, seconds: u64) -> Reply {
    let minutes = SUBMISSION_WINDOW.as_secs() / 60;
    let text = format!("You may send to {limit} recipients in {minutes} minutes: try again in {seconds} seconds");
    Reply::with_text(450, Enhanced(4, 7, 1), text)
}
