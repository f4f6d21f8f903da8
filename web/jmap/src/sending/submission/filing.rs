//! Decides where the outbox files a submitted message when it is sent.

use mailstore::{AccountMail, StoreError};
use outbox::{Filing, Submission};
use state::rows::SpecialUse;

use crate::sending::source::Source;

/// `None` if there is nothing to do, which spares most messages a write.
pub(super) async fn plan(
    mail: &AccountMail,
    source: &Source,
    submission: &Submission,
) -> Result<Option<Filing>, StoreError> {
    let shared_account = match source.addresses(&["from"]).as_slice() {
        [author] => outbox::shared_account(mail, author).await?,
        _ => None,
    };
    let is_held = submission.send_at > mail.store().clock().now();
    let is_needed =
        shared_account.is_some() || (is_held && mail.special_mailbox(SpecialUse::Scheduled).await?.is_some());
    let email = emails::parse_email_id(&submission.email_id).filter(|_| is_needed);
    Ok(email.map(|email| Filing {
        send_at: submission.send_at,
        email,
        shared_account,
    }))
}
