//! What a user can reach, and through which grantee. Only what is within the caller's own reach is listed.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::rights::{AccountRights, Right, RightKind};
use admin_api::shares::ShareSearch;
use admin_api::tenants::{contains, parent};
use admin_error::AdminError;
use axum::Json;
use axum::extract::State;
use core_types::{AccountId, Domain};
use directory::user_groups::GROUP_PREFIX;
use directory::{Account, Bookers, Grantee, GranteeId, RecordType, SendAs, UserGroup};
use identity::applications;
use state::records::{RecordKey, Scope};

use super::{dormant, right, shared_by};
use crate::accounts::shares;
use crate::request::account::mail_of;
use crate::request::context::Context;
use crate::request::json::Body;

/// The names of the grantees that a user is, by their stored forms.
type Names = BTreeMap<String, String>;

/// Adds the user's groups and rights, and the rights on the account that the directory holds.
pub(super) async fn complete(context: &Context, user: &Account, rights: &mut AccountRights) -> Result<(), AdminError> {
    let (directory, mut names) = (context.store.directory(), Names::new());
    let grantees = directory.grantees(user).await?;
    let groups = grantees.groups().iter().cloned().map(Grantee::Group);
    for grantee in groups.chain([
        Grantee::User(user.clone()),
        Grantee::Domain(user.address.domain.clone()),
    ]) {
        if !context.reach.owns(grantee.domain()) {
            continue;
        }
        let place = match &grantee {
            Grantee::User(_) => Some((Scope::Account(user.id), String::new())),
            Grantee::Group(group) => Some((group.id.scope(), group.id.record_name())),
            Grantee::Domain(_) => None,
        };
        if let Some((scope, name)) = place {
            let senders = directory.load::<SendAs>(&scope, &name).await?.value.addresses;
            rights
                .reaches
                .extend(senders.iter().map(|sender| send_as(sender, &grantee)));
        }
        rights
            .groups
            .extend(matches!(grantee, Grantee::Group(_)).then(|| grantee.to_string()));
        names.insert(grantee.id().to_string(), grantee.to_string());
    }
    add_shares(context, user, &names, rights).await?;
    for row in directory.query(|reader| reader.domains()).await? {
        if context.reach.owns(&row.domain) {
            add_senders(context, user, &row.domain, &mut rights.shared).await?;
            if directory.may_be_joined(&user.address.domain, &row.domain).await? {
                add_rooms(context, user, &names, &row.domain, rights).await?;
            }
        }
    }
    let mut open = applications::of_user(directory, user).await?;
    open.retain(|application| contains(context.reach.tenant(), parent(&application.name)));
    for application in open {
        let describe = |grantee| Right {
            name: Some(application.label.clone()),
            grantee,
            ..right(RightKind::Application, "")
        };
        rights
            .reaches
            .extend(admitted(application.only.as_deref(), &names).into_iter().map(describe));
    }
    Ok(())
}

/// What is granted to a group itself, and the groups that it is in.
pub(crate) async fn of_group(context: &Context, group: &UserGroup) -> Result<AccountRights, AdminError> {
    let directory = context.store.directory();
    let grantee = Grantee::Group(group.clone());
    let (id, name) = (grantee.id(), grantee.to_string());

    let mut owners = Vec::new();
    for (kind, name, _) in dormant::records_of(directory, &id).await? {
        if let Some(owner) = dormant::owner_in(&kind, &name) {
            owners.extend(context.groupware.account(owner).await?);
        }
    }
    owners.retain(|owner| context.reach.owns(&owner.address.domain));
    owners.sort_by_key(|owner| owner.id);
    owners.dedup();
    let page = shared_by(context, &owners).await;

    let outer = directory.query(|reader| UserGroup::listing(reader, &grantee)).await?;
    let mut rights = AccountRights {
        groups: outer.into_iter().map(|it| Grantee::Group(it).to_string()).collect(),
        reaches: page.rights.into_iter().filter(|it| it.grantee == name).collect(),
        errors: page.errors,
        address: name,
        ..AccountRights::default()
    };

    let senders = directory
        .load::<SendAs>(&group.id.scope(), &group.id.record_name())
        .await?;
    rights
        .reaches
        .extend(senders.value.addresses.iter().map(|sender| send_as(sender, &grantee)));
    rights.reaches.extend(limits_naming(context, &grantee).await?);
    rights.reaches.sort();
    Ok(rights)
}

/// The rooms and applications whose lists name a grantee.
pub(crate) async fn limits_naming(context: &Context, grantee: &Grantee) -> Result<Vec<Right>, AdminError> {
    let directory = context.store.directory();
    let key = grantee.id().to_string();
    let names_it = |only: &Option<Vec<String>>| only.as_ref().is_some_and(|keys| keys.contains(&key));
    let describe = |kind, owner: &str, name| Right {
        name,
        grantee: grantee.to_string(),
        ..right(kind, owner)
    };

    let mut found = Vec::new();
    for row in directory.domains().await? {
        if !context.reach.owns(&row.domain) || !directory.may_be_joined(grantee.domain(), &row.domain).await? {
            continue;
        }
        for id in resources_of(context, &row.domain).await? {
            if names_it(&directory.load::<Bookers>(&Scope::Account(id), "").await?.value.only)
                && let Some(room) = context.groupware.account(id).await?
            {
                found.push(describe(RightKind::Room, &room.address.to_string(), None));
            }
        }
    }
    for application in applications::subtree(directory, context.reach.tenant()).await? {
        if names_it(&application.only) {
            found.push(describe(RightKind::Application, "", Some(application.label)));
        }
    }
    Ok(found)
}

/// What others share with the user. The directory's pointers only say whom to ask.
async fn add_shares(
    context: &Context,
    user: &Account,
    names: &Names,
    rights: &mut AccountRights,
) -> Result<(), AdminError> {
    let search = ShareSearch {
        owner: None,
        user: Some(user.address.to_string()),
    };
    let Json(mailboxes) = shares::list(State(context.clone()), Body(search)).await?;
    let (mut ids, mut owners) = (context.groupware.all_owners_sharing(user).await?, Vec::new());
    for address in BTreeSet::from_iter(mailboxes.into_iter().map(|share| share.owner)) {
        ids.insert(mail_of(context, &address).await?.account().id);
    }
    let mut void = BTreeSet::new();
    for id in ids {
        let owner = context.groupware.account(id).await?;
        let Some(owner) = owner.filter(|it| it.id != user.id && context.reach.owns(&it.address.domain)) else {
            continue;
        };
        let colleagues = context.groupware.grantees_at(user, &owner).await?;
        for (key, name) in names {
            if colleagues.iter().all(|grantee| grantee.to_string() != *key) {
                void.insert((owner.address.to_string(), name.clone()));
            }
        }
        owners.push(owner);
    }
    let page = shared_by(context, &owners).await;
    for found in page
        .rights
        .into_iter()
        .filter(|it| names.values().any(|name| *name == it.grantee))
    {
        // An owner's own shares hold only for colleagues. Those of mail are the administrator's.
        let is_own_share = found.kind != RightKind::Mailbox && found.id.is_some();
        let is_void = is_own_share && void.contains(&(found.owner.clone(), found.grantee.clone()));
        rights.reaches.extend((!is_void).then_some(found));
    }
    rights.errors.extend(page.errors);
    Ok(())
}

/// The accounts and groups of a domain that may send as the user.
async fn add_senders(
    context: &Context,
    user: &Account,
    domain: &Domain,
    shared: &mut Vec<Right>,
) -> Result<(), AdminError> {
    let (directory, address) = (context.store.directory(), user.address.folded().to_string());
    let whole_domain = format!("@{}", user.address.domain);
    for (scope, record) in directory.query(|reader| SendAs::in_domain(reader, domain)).await? {
        let id = match scope {
            Scope::Account(id) => Some(GranteeId::User(id)),
            _ => GranteeId::parse(&format!("{GROUP_PREFIX}{}@{domain}", record.key().name)),
        };
        for sender in [&address, &whole_domain]
            .into_iter()
            .filter(|it| record.value.addresses.contains(*it))
        {
            if let Some(id) = &id
                && let Some(grantee) = directory.grantee(id).await?.filter(|it| !it.is(user))
            {
                shared.push(send_as(sender, &grantee));
            }
        }
    }
    Ok(())
}

/// The rooms of a domain that the user may book. If the user is one, who may book it.
async fn add_rooms(
    context: &Context,
    user: &Account,
    names: &Names,
    domain: &Domain,
    rights: &mut AccountRights,
) -> Result<(), AdminError> {
    let directory = context.store.directory();
    let is_colleague = directory.same_tenant(&user.address.domain, domain).await?;
    for id in resources_of(context, domain).await? {
        let resource = directory.resource(id).await?;
        let Some(room) = context.groupware.account(id).await?.filter(|_| resource.kind.is_some()) else {
            continue;
        };
        let only = directory.load::<Bookers>(&Scope::Account(id), "").await?.value.only;
        let describe = |grantee| Right {
            grantee,
            ..right(RightKind::Room, &room.address.to_string())
        };
        if id == user.id {
            rights.shared.extend(only.is_none().then(|| describe(String::new())));
            for key in only.as_deref().unwrap_or_default() {
                rights.shared.extend(directory.grantee_name(key).await?.map(describe));
            }
        } else if is_colleague || resource.outsiders || only.is_some() {
            rights
                .reaches
                .extend(admitted(only.as_deref(), names).into_iter().map(describe));
        }
    }
    Ok(())
}

/// The accounts of a domain that are or were a room or equipment.
async fn resources_of(context: &Context, domain: &Domain) -> Result<Vec<AccountId>, AdminError> {
    let mark = RecordKey::new(admin_api::resources::Resource::KIND, "");
    let marked = context.store.directory().query(|reader| {
        let (mut all, mut marked) = (Vec::new(), Vec::new());
        reader.for_each_account(domain, &mut |_, id| all.push(id))?;
        for id in all {
            marked.extend(reader.record(&Scope::Account(id), &mark)?.map(|_| id));
        }
        Ok(marked)
    });
    Ok(marked.await?)
}

/// The user's grantees on a list. Without a list it is open to everyone, which has no name.
fn admitted(only: Option<&[String]>, names: &Names) -> Vec<String> {
    match only {
        Some(keys) => keys.iter().filter_map(|key| names.get(key).cloned()).collect(),
        None => vec![String::new()],
    }
}

fn send_as(sender: &str, grantee: &Grantee) -> Right {
    Right {
        grantee: grantee.to_string(),
        id: Some(sender.to_owned()),
        ..right(RightKind::SendAs, sender)
    }
}
