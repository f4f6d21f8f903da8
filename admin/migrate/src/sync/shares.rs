//! Turns the ACLs of a source's folders into shares.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::endpoints;
use admin_api::shares::{NewShare, Share, ShareRemoval, ShareSearch};
use admin_api::system_state::{domain_of, same_name};
use admin_client::{Exit, Failure};

use super::{Plan, Run, interrupted};
use crate::source::Source;

impl Run<'_> {
    /// Carries over the rights that the source has changed, unless they were changed here too.
    pub(super) async fn share(&mut self, source: &mut impl Source, plans: &mut [Plan]) -> Result<(), Failure> {
        for plan in plans.iter_mut().filter(|plan| !plan.has_vanished && !plan.is_partial) {
            let Some(name) = self.mailbox_of(&plan.mapping).map(|mailbox| mailbox.name.clone()) else {
                continue;
            };
            let wanted = match source.acl(&plan.folder).await {
                Ok(Some(entries)) => self.rights_of(&name, &entries),
                Ok(None) => return Ok(()),
                Err(reason) if source.has_failed() => return Err(interrupted(&reason)),
                Err(reason) => {
                    self.report
                        .warn(format!("mailbox {name}: its ACL is left out: {reason}"));
                    continue;
                }
            };
            if wanted == plan.mapping.shares {
                continue;
            }
            let present = self.shares_of(&plan.mapping.mailbox).await?;
            let users: BTreeSet<String> = wanted.keys().chain(plan.mapping.shares.keys()).cloned().collect();
            for user in users {
                let (new, old) = (wanted.get(&user), plan.mapping.shares.get(&user));
                if new != old && present.get(&user) == old && !self.set_rights(&name, &user, new).await? {
                    continue;
                }
                match new {
                    Some(rights) => plan.mapping.shares.insert(user, rights.clone()),
                    None => plan.mapping.shares.remove(&user),
                };
            }
            self.write(vec![self.mapping_record(&plan.mapping)?]).await?;
        }
        Ok(())
    }

    /// The rights of each address, or of `anyone`.
    fn rights_of(&mut self, mailbox: &str, entries: &[(String, String)]) -> BTreeMap<String, String> {
        let (address, accounts) = (self.account.address, &self.account.options.accounts);
        let mut rights = BTreeMap::new();
        // RFC 4314 2: without them, the other entries would give too much.
        if entries.iter().any(|(identifier, _)| identifier.starts_with('-')) {
            self.report.warn(format!(
                "mailbox {mailbox}: its ACL has negative rights, and is left out"
            ));
            return rights;
        }
        for (identifier, letters) in entries {
            let listed = accounts.iter().find(|(login, _)| same_name(login, identifier));
            let user = match (listed, identifier.as_str()) {
                (Some((_, address)), _) => address.clone(),
                (None, "anyone" | "authenticated") => "anyone".to_owned(),
                (None, name) if !name.contains(['@', '$', '!', '=', ':']) => format!("{name}@{}", domain_of(address)),
                // Another domain may be another tenant's.
                (None, name) if same_name(domain_of(name), domain_of(address)) => name.to_owned(),
                (None, name) => {
                    self.report.warn(format!(
                        "mailbox {mailbox}: the rights of {name} are not imported, since it is a group or in another \
                         domain: see `everpost share add`"
                    ));
                    continue;
                }
            };
            let letters = normalized(letters);
            if !letters.is_empty() && !same_name(&user, address) {
                rights.insert(user.to_lowercase(), letters);
            }
        }
        rights
    }

    pub(super) async fn shares_of(&self, mailbox: &str) -> Result<BTreeMap<String, String>, Failure> {
        let search = ShareSearch {
            owner: Some(self.account.address.to_owned()),
            user: None,
        };
        let shares: Vec<Share> = self.account.client.send(endpoints::SHARES, &search).await?;
        let own = shares
            .into_iter()
            .filter(|share| share.mailbox_id.as_deref() == Some(mailbox));
        Ok(own
            .map(|share| (share.user.to_lowercase(), normalized(&share.rights)))
            .collect())
    }

    /// Returns whether the node took them. If not, the next run tries again.
    async fn set_rights(&mut self, name: &str, user: &str, rights: Option<&String>) -> Result<bool, Failure> {
        let (client, address) = self.owner();
        let (users, mailbox) = (vec![user.to_owned()], Some(name.to_owned()));
        let request = match rights.cloned() {
            Some(rights) => client.send(endpoints::ADD_SHARE.at(address), &NewShare { users, mailbox, rights }),
            None => client.send(endpoints::REMOVE_SHARE.at(address), &ShareRemoval { users, mailbox }),
        };
        match request.await {
            Ok(_) => Ok(true),
            Err(failure) if matches!(failure.exit, Exit::TryAgain | Exit::Unreachable) => Err(failure),
            Err(Failure { message, .. }) => {
                self.report
                    .warn(format!("mailbox {name}: the rights of {user} are left out: {message}"));
                Ok(false)
            }
        }
    }
}

/// The letters of RFC 4314 in one order. Its obsolete ones count only if the server has no others (2.1.1).
fn normalized(letters: &str) -> String {
    let mut letters = letters.to_owned();
    if !letters.contains(['k', 'x', 't', 'e']) {
        letters = letters.replace('c', "k").replace('d', "te");
    }
    "lrswipkxtea"
        .chars()
        .filter(|letter| letters.contains(*letter))
        .collect()
}
