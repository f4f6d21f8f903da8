//! Lists all that an account has shared, and revokes it. [`reach`] derives from the same lists what a user can reach.

pub(crate) mod dormant;
pub(crate) mod reach;

use std::collections::BTreeSet;
use std::time::Duration;

use admin_api::rights::{AccountRights, Belongings, Revocation, Right, RightKind, RightPage, RightSearch};
use admin_api::shares::{ShareSearch, access_level};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{AccountId, BoxFuture};
use directory::{Account, Grantee, GranteeName};
use futures_util::future::try_join;
use futures_util::{StreamExt, stream};
use groupware::{Collection, CollectionUsage, Rights};

use crate::accounts::{meetings, shares};
use crate::request::account::{login_of, mail_of};
use crate::request::context::Context;
use crate::request::drive::{files_of, from_files};
use crate::request::json::{Answer, Body};
use crate::request::replica;

pub(crate) async fn show(State(context): State<Context>, Path(address): Path<String>) -> Answer<AccountRights> {
    replica::catch_up_briefly(&context.store).await;
    let user = mail_of(&context, &address).await?.account().clone();
    let own = shared_by(&context, std::slice::from_ref(&user)).await;
    let mut rights = AccountRights {
        address: user.address.to_string(),
        disabled: context.store.directory().access(user.id).await?.disabled,
        shared: own.rights,
        errors: own.errors,
        ..AccountRights::default()
    };
    for owner in where_published(&context, &user).await? {
        let (mailboxes, files) = (
            mailboxes_shared_by(&context, &owner, &user),
            files_published_by(&context, &owner, &user),
        );
        match tokio::time::timeout(OWNER_TIMEOUT, try_join(mailboxes, files)).await {
            Ok(Ok((mailboxes, files))) => rights.shared.extend(mailboxes.into_iter().chain(files)),
            _ => rights
                .errors
                .push(format!("cannot read the shares and links of {}", owner.address)),
        }
    }
    reach::complete(&context, &user, &mut rights).await?;
    rights.reaches.sort();
    rights.shared.sort();
    Ok(Json(rights))
}

pub(crate) async fn search(State(context): State<Context>, Body(search): Body<RightSearch>) -> Answer<RightPage> {
    replica::catch_up_briefly(&context.store).await;
    if let Some(owner) = &search.owner {
        context.reach.check_address(owner)?;
        let owner = mail_of(&context, owner).await?.account().clone();
        return Ok(Json(shared_by(&context, &[owner]).await));
    }
    let invalid = || AdminError::new(Kind::Usage, "`after` must be the `next` of the previous page");
    let after = search.after.map(|id| AccountId::parse_hex(&id).ok_or_else(invalid));
    let (mut after, mut owners, mut more) = (after.transpose()?, Vec::new(), true);
    while more && owners.len() < OWNERS_PER_PAGE {
        let read = context
            .store
            .directory()
            .query(|reader| reader.accounts(after, OWNERS_PER_PAGE));
        let rows = read.await?;
        (after, more) = (rows.last().map(|row| row.account), rows.len() == OWNERS_PER_PAGE);
        let own = rows
            .iter()
            .filter(|row| row.active && context.reach.owns(&row.address.domain));
        owners.extend(own.map(login_of));
    }
    Ok(Json(RightPage {
        next: owners.last().filter(|_| more).map(|last| last.id.to_string()),
        ..shared_by(&context, &owners).await
    }))
}

pub(crate) async fn revoke(
    State(context): State<Context>,
    Path(address): Path<String>,
    Body(request): Body<Revocation>,
) -> Answer<()> {
    replica::catch_up_briefly(&context.store).await;
    let owner = mail_of(&context, &address).await?.account().clone();
    let Revocation { kind, id, grantee } = request;
    let listed = match kind {
        RightKind::Folder | RightKind::Link => of_files(&context, &owner).await?,
        RightKind::Calendar | RightKind::AddressBook | RightKind::Delegation | RightKind::Feed => {
            of_collections(&context, &owner).await?
        }
        RightKind::Mailbox | RightKind::SendAs | RightKind::Room | RightKind::Application => {
            let text = format!("a right of the kind {} has its own request", kind.as_str());
            return Err(AdminError::new(Kind::Usage, text));
        }
    };
    let is_meant = |it: &&Right| (it.kind, it.id.as_ref(), &it.grantee) == (kind, Some(&id), &grantee);
    let Some(right) = listed.iter().find(is_meant) else {
        let text = format!("{address} has no such share or link: see `everpost share list {address}`");
        return Err(AdminError::new(Kind::NoSuchObject, text));
    };
    if matches!(kind, RightKind::Link | RightKind::Folder) {
        revoke_of_files(&context, &owner, right).await?;
    } else {
        let collections = context.groupware.unchecked(&owner).await?.shared_collections().await?;
        for collection in collections.iter().filter(|it| id_of(it) == id) {
            match kind {
                RightKind::Feed => drop(collection.set_feed(false).await?),
                _ => collection.share(&grantee, None).await?,
            }
        }
    }
    Ok(Json(()))
}

/// Revokes a link or the share of a folder.
pub(crate) async fn revoke_of_files(context: &Context, owner: &Account, right: &Right) -> Result<(), AdminError> {
    let drive = files_of(context).unchecked(owner);
    let id = right.id.as_deref().unwrap_or_default();
    let revoked = match right.kind {
        RightKind::Link => drive.revoke_link(&format!("{}-{id}", owner.id)).await,
        _ => {
            let path = files::Path::parse(id).map_err(from_files)?;
            drive.share(&path, &right.grantee, None).await
        }
    };
    revoked.map_err(from_files)
}

pub(crate) async fn belongings(State(context): State<Context>, Path(address): Path<String>) -> Answer<Belongings> {
    let owner = mail_of(&context, &address).await?.account().clone();
    Ok(Json(belongings_of(&context, &owner).await?.0))
}

pub(super) async fn belongings_of(
    context: &Context,
    owner: &Account,
) -> Result<(Belongings, CollectionUsage), AdminError> {
    let files = files_of(context).unchecked(owner).usage().await.map_err(from_files)?;
    let collections = context.groupware.unchecked(owner).await?.usage().await?;
    let mut shared = [of_files(context, owner).await?, of_collections(context, owner).await?].concat();
    // A successor's rights are not the team's.
    if files.files + collections.objects > 0 && !context.store.directory().access(owner.id).await?.disabled {
        shared.extend(of_whole_account(context, owner).await?);
    }
    let (links, users): (Vec<_>, Vec<_>) = shared.into_iter().map(|it| it.grantee).partition(String::is_empty);
    let belongings = Belongings {
        files: files.files,
        folders: files.folders,
        calendars: collections.calendars,
        address_books: collections.address_books,
        objects: collections.objects,
        bytes: files.bytes + collections.bytes,
        meetings: meetings::count(context, owner).await? as u64,
        users: BTreeSet::from_iter(users).into_iter().collect(),
        links: links.len() as u64,
    };
    Ok((belongings, collections))
}

/// All that these accounts have shared. One that cannot be read holds up no other.
async fn shared_by(context: &Context, owners: &[Account]) -> RightPage {
    let (mut reads, mut page) = (Vec::new(), RightPage::default());
    let end = tokio::time::Instant::now() + PAGE_TIMEOUT;
    for owner in owners {
        let parts = [
            ("mailboxes", of_mailboxes(context, owner)),
            ("members", of_whole_account(context, owner)),
            ("files", of_files(context, owner)),
            ("calendars and address books", of_collections(context, owner)),
        ];
        reads.extend(parts.into_iter().map(|(what, read)| -> BoxFuture<'_, _> {
            Box::pin(async move {
                let end = end.min(tokio::time::Instant::now() + OWNER_TIMEOUT);
                let reason = match tokio::time::timeout_at(end, read).await {
                    Ok(Ok(rights)) => return Ok(rights),
                    Ok(Err(error)) => error.message,
                    Err(_) => "timed out".to_owned(),
                };
                Err(format!("cannot read the {what} of {}: {reason}", owner.address))
            })
        }));
    }
    for result in stream::iter(reads)
        .buffer_unordered(READS_AT_ONCE)
        .collect::<Vec<_>>()
        .await
    {
        match result {
            Ok(rights) => page.rights.extend(rights),
            Err(error) => page.errors.push(error),
        }
    }
    page.rights.sort();
    page.errors.sort();
    page
}

type Listed<'a> = BoxFuture<'a, Result<Vec<Right>, AdminError>>;

pub(super) fn of_mailboxes<'a>(context: &'a Context, owner: &'a Account) -> Listed<'a> {
    Box::pin(async move {
        if context.store.account(owner).shares().await?.is_empty() {
            return Ok(Vec::new());
        }
        let search = ShareSearch {
            owner: Some(owner.address.to_string()),
            user: None,
        };
        let Json(shares) = shares::list(State(context.clone()), Body(search)).await?;
        let describe = |share: admin_api::shares::Share| Right {
            // The name of a mailbox is unknown while its group is unreachable.
            id: share
                .mailbox
                .clone()
                .or_else(|| share.mailbox_id.is_none().then(String::new)),
            name: share.mailbox.or(share.mailbox_id),
            rights: access_level(&share.rights).unwrap_or(&share.rights).to_owned(),
            suspended: share.suspended,
            grantee: match share.user.as_str() {
                Grantee::ANYONE => format!("@{}", owner.address.domain),
                _ => share.user,
            },
            ..right(RightKind::Mailbox, &share.owner)
        };
        Ok(shares.into_iter().map(describe).collect())
    })
}

/// The rights of a successor, and of a shared account's members, that follow from their share of the mail.
fn of_whole_account<'a>(context: &'a Context, owner: &'a Account) -> Listed<'a> {
    Box::pin(async move {
        let (mut found, is_disabled) = (Vec::new(), is_disabled(context, owner).await?);
        let read = context
            .store
            .directory()
            .query(|reader| directory::is_impersonal(reader, owner.id));
        let is_impersonal = read.await?;
        for (grantee, share) in context.store.account(owner).shares().await? {
            let Some(rights) = Rights::of_mail(share.on_account(is_impersonal)) else {
                continue;
            };
            for kind in [RightKind::Folder, RightKind::Calendar, RightKind::AddressBook] {
                found.push(Right {
                    grantee: grantee.to_string(),
                    rights: level(if kind == RightKind::Folder {
                        rights
                    } else {
                        rights.min(Rights::Write)
                    }),
                    suspended: is_disabled && !share.is_handover,
                    ..right(kind, &owner.address.to_string())
                });
            }
        }
        Ok(found)
    })
}

/// The other accounts in which a user may have shares or links. A link works only while the user is a member.
pub(super) async fn where_published(context: &Context, user: &Account) -> Result<Vec<Account>, AdminError> {
    let mut owners = context.store.directory().published_in(user.id).await?;
    owners.retain(|owner| context.reach.owns(&owner.address.domain));
    owners.extend(context.store.account(user).mail_owners().await?);
    owners.sort_by_key(|owner| owner.id);
    owners.dedup();
    Ok(owners)
}

/// The shares of single mailboxes in another's account, for the grantees to which a user has given some.
pub(super) fn mailboxes_shared_by<'a>(context: &'a Context, owner: &'a Account, author: &'a Account) -> Listed<'a> {
    Box::pin(async move {
        let mut shares = context.store.account(owner).shares().await?;
        shares.retain(|(_, share)| share.has_author(author.id));
        if shares.is_empty() {
            return Ok(Vec::new());
        }

        let grantees = BTreeSet::from_iter(shares.iter().map(|(grantee, _)| grantee.to_string()));
        let mut found = of_mailboxes(context, owner).await?;
        found.retain(|right| right.name.is_some() && grantees.contains(&right.grantee));
        Ok(found)
    })
}

/// The shares and links that a user has made in a shared account's files.
pub(super) fn files_published_by<'a>(context: &'a Context, owner: &'a Account, author: &'a Account) -> Listed<'a> {
    Box::pin(async move {
        let read = (context.store.directory()).query(|reader| directory::is_impersonal(reader, owner.id));
        match read.await? {
            true => files_by(context, owner, Some(author)).await,
            false => Ok(Vec::new()),
        }
    })
}

pub(super) fn of_files<'a>(context: &'a Context, owner: &'a Account) -> Listed<'a> {
    files_by(context, owner, None)
}

fn files_by<'a>(context: &'a Context, owner: &'a Account, author: Option<&'a Account>) -> Listed<'a> {
    Box::pin(async move {
        let drive = files_of(context).unchecked(owner);
        let mut found = Vec::new();
        for (path, grantee, rights) in drive.shares_by(author).await.map_err(from_files)? {
            found.push(Right {
                name: Some(path.to_string()),
                id: Some(path.to_string()),
                rights: level(rights),
                suspended: is_suspended(context, owner, &grantee).await?,
                grantee,
                ..right(RightKind::Folder, &owner.address.to_string())
            });
        }
        found.extend(links_of(context, owner, author).await?);
        Ok(found)
    })
}

/// The links to an account's files: all, or those that one of its members has made.
pub(crate) fn links_of<'a>(context: &'a Context, owner: &'a Account, author: Option<&'a Account>) -> Listed<'a> {
    Box::pin(async move {
        let drive = files_of(context).unchecked(owner);
        let suspended = is_disabled(context, owner).await?;
        let rules = drive.link_rules().await.map_err(from_files)?;
        let address = owner.address.to_string();

        let mut found = Vec::new();
        for (path, token, link) in drive.links(None).await.map_err(from_files)? {
            if author.is_some_and(|author| link.author != Some(author.id.to_string())) {
                continue;
            }
            found.push(Right {
                name: Some(path.to_string()),
                // Without the owner before it, and the secret after it.
                id: Some(Vec::from_iter(token.split('-').skip(1).take(2)).join("-")),
                rights: level(Rights::Read),
                suspended: suspended || !link.works(rules, context.store.clock().now().0 / 1000),
                expires: rules.end(link.created, link.expires),
                ..right(RightKind::Link, &address)
            });
        }
        Ok(found)
    })
}

pub(super) fn of_collections<'a>(context: &'a Context, owner: &'a Account) -> Listed<'a> {
    Box::pin(async move {
        let (mut found, suspended) = (Vec::new(), is_disabled(context, owner).await?);
        for collection in context.groupware.unchecked(owner).await?.shared_collections().await? {
            let kind = match collection.kind {
                groupware::Kind::AddressBook => RightKind::AddressBook,
                _ if collection.name.is_empty() => RightKind::Delegation,
                _ => RightKind::Calendar,
            };
            let describe = |kind, grantee, rights| Right {
                name: (kind != RightKind::Delegation).then(|| collection.display_name().to_owned()),
                id: Some(id_of(&collection)),
                grantee,
                rights: level(rights),
                suspended,
                ..right(kind, &owner.address.to_string())
            };
            for (grantee, rights) in collection.shares().await? {
                found.push(Right {
                    suspended: is_suspended(context, owner, &grantee).await?,
                    ..describe(kind, grantee, rights)
                });
            }
            if collection.feed_token().await?.is_some() {
                let terms = collection.feed_terms().await?;
                found.push(Right {
                    suspended: suspended || !terms.works,
                    expires: terms.expires,
                    ..describe(RightKind::Feed, String::new(), Rights::Read)
                });
            }
        }
        Ok(found)
    })
}

async fn is_disabled(context: &Context, owner: &Account) -> Result<bool, AdminError> {
    Ok(context.store.directory().access(owner.id).await?.disabled)
}

/// Whether an owner's own share with a grantee has no effect now.
async fn is_suspended(context: &Context, owner: &Account, grantee: &str) -> Result<bool, AdminError> {
    let is_colleague = match GranteeName::parse(grantee, None) {
        Some(name) => {
            context
                .groupware
                .same_tenant(&owner.address.domain, name.domain())
                .await?
        }
        None => true,
    };
    Ok(!is_colleague || is_disabled(context, owner).await?)
}

fn id_of(collection: &Collection) -> String {
    format!("{}/{}", collection.kind.as_str(), collection.name)
}

fn right(kind: RightKind, owner: &str) -> Right {
    Right {
        kind,
        owner: owner.to_owned(),
        name: None,
        grantee: String::new(),
        rights: String::new(),
        suspended: false,
        expires: None,
        id: None,
    }
}

fn level(rights: Rights) -> String {
    let name = match rights {
        Rights::FreeBusy => "free-busy",
        Rights::Read => "read",
        Rights::Write => "write",
        Rights::Owner => "full",
    };
    name.to_owned()
}

const OWNERS_PER_PAGE: usize = 200;
const READS_AT_ONCE: usize = 64;
/// Longer than a change of leader takes.
const OWNER_TIMEOUT: Duration = Duration::from_secs(10);
/// Two of them fit the command line's timeout.
const PAGE_TIMEOUT: Duration = Duration::from_secs(25);
