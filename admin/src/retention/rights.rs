//! Keeps an undeleted or restored account within its tenant. A domain may have changed hands in its absence.

use admin_error::AdminError;
use core_types::{AccountId, Domain};
use directory::{Account, Directory, GranteeId, SendAs};
use identity::tenants::of_domain;
use mailstore::MailStore;
use mailstore::acl::{Grantee, SHARED_BY};
use state::records::Scope;

use crate::request::account::login_of;

/// Ends the account's send-as rights in other tenants' domains, and the shares between it and their accounts and
/// groups. It also leaves the groups whose lists have dropped it meanwhile.
pub(crate) async fn revoke_foreign(store: &MailStore, account: &Account) -> Result<(), AdminError> {
    let (directory, scope) = (store.directory(), Scope::Account(account.id));
    directory.confirm().await?;
    let tenant = of_domain(directory, &account.address.domain).await?;

    let mut rights = directory.load::<SendAs>(&scope, "").await?;
    let before = rights.value.addresses.clone();
    for sender in &before {
        if let Ok(domain) = Domain::parse(sender.rsplit('@').next().unwrap_or_default())
            && of_domain(directory, &domain).await? != tenant
        {
            rights.value.addresses.retain(|other| other != sender);
        }
    }
    if rights.value.addresses != before {
        directory.save(&scope, rights).await?;
    }

    let mail = store.account(account);
    for (grantee, _) in mail.shares().await? {
        if of_domain(directory, grantee.domain()).await? != tenant {
            mail.unshare(&grantee).await?;
        }
    }
    directory.leave_unlisted(account).await?;
    for owner in sharing_with(directory, account.id).await? {
        if of_domain(directory, &owner.address.domain).await? != tenant {
            store.account(&owner).unshare(&Grantee::User(account.clone())).await?;
        }
    }
    Ok(())
}

/// The accounts that share something with this one. Unlike its mounts, they include those that are disabled.
async fn sharing_with(directory: &Directory, account: AccountId) -> Result<Vec<Account>, AdminError> {
    let read = directory.query(|reader| {
        let mut owners = Vec::new();
        GranteeId::User(account).visit_records(reader, SHARED_BY, &mut |name, _| {
            if let Some(id) = AccountId::parse_hex(name) {
                owners.extend(reader.account(id)?.as_ref().map(login_of));
            }
            Ok(true)
        })?;
        Ok(owners)
    });
    Ok(read.await?)
}
