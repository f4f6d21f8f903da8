//! `everpost share`: shared accounts and mailboxes.

use admin_api::endpoints;
use admin_api::shares::{self as api, ACCESS_LEVELS, NewShare, ShareRemoval, ShareSearch, SharesChanged};
use admin_client::{Failure, output};

use super::Session;
use crate::cli::{Share, ShareAccess};

impl Session {
    pub(super) async fn share(&self, command: Share) -> Result<(), Failure> {
        let changed = match command {
            Share::List { owner, user } => {
                let shares = self
                    .client
                    .send(endpoints::SHARES, &ShareSearch { owner, user })
                    .await?;
                return self.show_shares(&shares);
            }
            Share::Add {
                owner,
                users,
                mailbox,
                access,
                rights,
            } => {
                let rights = rights.unwrap_or_else(|| letters(access).to_owned());
                let request = NewShare { users, mailbox, rights };
                self.client.send(endpoints::ADD_SHARE.at(&owner), &request).await?
            }
            Share::Remove { owner, users, mailbox } => {
                let request = ShareRemoval { users, mailbox };
                self.client.send(endpoints::REMOVE_SHARE.at(&owner), &request).await?
            }
        };
        self.show_changed_shares(&changed)
    }

    pub(super) fn show_changed_shares(&self, changed: &SharesChanged) -> Result<(), Failure> {
        for user in changed.not_subscribed.iter().map(|user| output::visible(user)) {
            output::note(&format!(
                "warning: {user} has the rights, but was not subscribed to all mailboxes: repeat the command, or \
                 subscribe in the mail client"
            ));
        }
        self.show_shares(&changed.shares)
    }

    fn show_shares(&self, shares: &[api::Share]) -> Result<(), Failure> {
        if self.json {
            return output::json(shares);
        }
        let rows: Vec<_> = shares.iter().map(row).collect();
        output::table(&["OWNER", "MAILBOX", "USER", "RIGHTS"], &rows, "no shares");
        Ok(())
    }
}

pub(super) fn letters(access: ShareAccess) -> &'static str {
    let [read, write, full] = ACCESS_LEVELS.map(|(_, letters)| letters);
    match access {
        ShareAccess::Read => read,
        ShareAccess::Write => write,
        ShareAccess::Full => full,
    }
}

fn row(share: &api::Share) -> Vec<String> {
    let mailbox = match (&share.mailbox, &share.mailbox_id) {
        (Some(name), _) => name.clone(),
        (None, Some(id)) => format!("(unreachable: {id})"),
        (None, None) => "(all)".to_owned(),
    };
    let name = api::access_level(&share.rights);
    let mut rights = name.map_or_else(|| share.rights.clone(), |name| format!("{name} ({})", share.rights));
    if share.suspended {
        rights.push_str(", suspended while the owner is disabled");
    }
    vec![share.owner.clone(), mailbox, share.user.clone(), rights]
}
