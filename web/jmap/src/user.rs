//! The authenticated user, and the accounts that the user can reach (RFC 8620 1.6).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use admin_types::settings;
use directory::{Access, Account, Revocation};
use jmap_proto::MethodError;
use login::ApiSession;
use mailstore::{AccountMail, StoreError};

use crate::Error;
use crate::authentication::is_enabled;

/// Who makes a request. As an extractor, it authenticates the request.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) account: Account,
    pub(crate) access: Access,
    pub(crate) peer: IpAddr,
    /// The user's own mail, before any read barrier.
    pub(crate) mail: AccountMail,
    /// The web session, if the cookie was the credential.
    pub(crate) session: Option<Arc<ApiSession>>,
    pub(crate) revocation: Revocation,
}

impl User {
    /// The user's own account, then those that share mailboxes with it.
    pub(crate) async fn accounts(&self) -> Result<Vec<AccountMail>, StoreError> {
        accounts(&self.mail).await
    }

    /// An account, after a read barrier.
    pub(crate) async fn open(&self, id: &str) -> Result<AccountMail, Error> {
        let mail = if id == account_id(&self.account) {
            self.mail.clone()
        } else {
            let mut accounts = self.accounts().await?.into_iter();
            let found = accounts.find(|mail| account_id(mail.account()) == id);
            found.ok_or_else(|| MethodError::new("accountNotFound"))?
        };
        mail.sync().await?;
        Ok(mail)
    }

    /// Waits until the credential is no longer good. A long-lived response ends then.
    pub(crate) async fn revoked(&self) {
        while tokio::time::timeout(RECHECK_INTERVAL, self.revocation.revoked())
            .await
            .is_err()
        {
            let switch = match &self.session {
                Some(session) if session.has_ended().await => return,
                Some(_) => settings::WEBMAIL.name,
                None => settings::JMAP.name,
            };
            if matches!(is_enabled(self.mail.store(), switch).await, Ok(false)) {
                return;
            }
        }
    }
}

/// [`User::accounts`] outside a request.
pub(crate) async fn accounts(own: &AccountMail) -> Result<Vec<AccountMail>, StoreError> {
    let mounts = own.mounts().await?;
    let shared = mounts.iter().filter(|mount| mount.is_listed);
    let shared = shared.map(|mount| own.acting_on(&mount.owner));
    Ok(std::iter::once(own.clone()).chain(shared).collect())
}

/// The JMAP id of an account.
pub(crate) fn account_id(account: &Account) -> String {
    format!("A{}", account.id)
}

/// How often a long-lived response checks its web session and the administrator's switch.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
