//! Carries out a sync through the admin API. A step that is interrupted is planned again by the next sync.

use admin_api::access::AccessChange;
use admin_api::ldap::{LdapChange, LdapLink, LdapReport, LdapSync};
use admin_api::local::Client;
use admin_api::user_groups::LdapGroup;
use admin_api::{Alias, FailureDetail, List, ListChange, NewQuota, Posting, accounts, endpoints};
use core_types::Address;
use directory::{Directory, RecordError, RecordType};
use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt, stream};
use state::records::Scope;

use crate::Error;
use crate::plan::{Action, GroupStep, Plan, Rename, Step};
use crate::records::{LoginName, Managed, Source, deletion};
use crate::snapshot::{Local, Remote};

/// Without `api` it is a dry run, which reads both sides and changes nothing.
pub(crate) async fn apply(
    directory: &Directory,
    api: Option<&Client>,
    source: &Source,
    options: LdapSync,
    now: u64,
) -> Result<LdapReport, Error> {
    let (config, remote) = (&source.config, Remote::read(source).await?);
    let mut local = Local::read(directory, config).await?;
    let mut outcomes = Outcomes::default();
    let renames = Rename::all(config, &remote, &local, now);
    for step in &renames {
        if let Some(api) = api {
            outcomes.note(step.change(), rename(directory, api, step).await);
        } else {
            local.rename(step);
            outcomes.changes.push(step.change());
        }
    }
    if api.is_some() && !renames.is_empty() {
        local = Local::read(directory, config).await?;
    }
    let Plan {
        steps,
        group_steps,
        marks,
        report,
    } = Plan::of(config, &remote, &local, options, now);
    let mut of_groups = Outcomes::default();
    if let Some(api) = api {
        set_marks(api, &marks, &mut outcomes).await;
        take_all(directory, api, &steps, &mut outcomes).await;
        for step in &group_steps {
            of_groups.note(step.change(), Box::pin(take_group_step(api, step)).await);
        }
    } else {
        outcomes.changes.extend(steps.iter().map(Step::change));
        of_groups.changes.extend(group_steps.iter().map(GroupStep::change));
    }
    let (changes, failures) = (outcomes.changes, [outcomes.failures, of_groups.failures].concat());
    let total = renames.len() + steps.len() + group_steps.len() + marks.len();
    let summary = |first: &String| format!("{} of {total} changes failed, first {first}", failures.len());
    Ok(LdapReport {
        change_count: changes.len() as u64,
        changes,
        user_group_change_count: of_groups.changes.len() as u64,
        user_group_changes: of_groups.changes,
        error: failures.first().map(summary),
        ..report
    })
}

async fn set_marks(api: &Client, marks: &[(Address, LdapLink)], outcomes: &mut Outcomes) {
    for batch in marks.chunks(STEPS_AT_ONCE) {
        let mut requests = Vec::new();
        for (address, link) in batch {
            let address = address.to_string();
            requests.push(Box::pin(async move {
                let sent = api.send(endpoints::LINK_LDAP_ACCOUNT.at(&address), link).await;
                sent.err()
                    .map(|failure| format!("update_account {address}: {}", failure.message))
            }));
        }
        outcomes.failures.extend(join_all(requests).await.into_iter().flatten());
    }
}

async fn take_all(directory: &Directory, api: &Client, steps: &[Step], outcomes: &mut Outcomes) {
    let phases: Vec<&[Step]> = steps.chunk_by(|one, other| one.phase() == other.phase()).collect();
    for phase in phases {
        let mut results = stream::iter(phase)
            .map(|step| take(directory, api, step).boxed())
            .buffered(STEPS_AT_ONCE)
            .boxed();
        for step in phase {
            outcomes.note(step.change(), results.next().await.unwrap_or(Ok(())));
        }
    }
}

async fn take_group_step(api: &Client, step: &GroupStep) -> Result<(), Failure> {
    let group = match step {
        GroupStep::Remove(name) => return Ok(api.call(endpoints::REMOVE_USER_GROUP.at(name)).await?),
        GroupStep::Set(group) => group,
    };
    let (mut add, mut remove) = (group.add.chunks(MEMBERS_AT_ONCE), group.remove.chunks(MEMBERS_AT_ONCE));
    let mut suspend = group.suspend.chunks(MEMBERS_AT_ONCE);
    let mut previous = group.previous.clone();
    for _ in 0..add.len().max(remove.len()).max(suspend.len()).max(1) {
        let part = LdapGroup {
            name: group.name.clone(),
            entry: group.entry.clone(),
            previous: previous.replace(group.name.clone()),
            add: add.next().unwrap_or_default().to_vec(),
            remove: remove.next().unwrap_or_default().to_vec(),
            suspend: suspend.next().unwrap_or_default().to_vec(),
        };
        api.send(endpoints::LINK_LDAP_GROUP, &part).await?;
    }
    Ok(())
}

#[derive(Default)]
struct Outcomes {
    changes: Vec<LdapChange>,
    failures: Vec<String>,
}

impl Outcomes {
    fn note(&mut self, change: LdapChange, result: Result<(), Failure>) {
        match result {
            Ok(()) => self.changes.push(change),
            Err(Failure(why)) => self.failures.push(format!("{change}: {why}")),
        }
    }
}

/// Why a step failed.
struct Failure(String);

impl From<RecordError> for Failure {
    fn from(error: RecordError) -> Self {
        Self(error.to_string())
    }
}

impl From<FailureDetail> for Failure {
    fn from(failure: FailureDetail) -> Self {
        Self(failure.message)
    }
}

/// The old address becomes an alias. The new one may have been an alias of the sync.
async fn rename(directory: &Directory, api: &Client, rename: &Rename) -> Result<(), Failure> {
    if rename.is_listed {
        mark(directory, &rename.from).await?;
    }
    let (from, to) = (rename.from.to_string(), rename.to.to_string());
    api.send(endpoints::RENAME_ACCOUNT.at(&from), &accounts::Rename { to })
        .await?;
    Ok(unmark(directory, &rename.to).await?)
}

/// An alias or list is marked before it is made and until it is gone, so that it is never taken for an administrator's.
async fn take(directory: &Directory, api: &Client, step: &Step) -> Result<(), Failure> {
    let address = step.address.to_string();
    match &step.action {
        Action::RemoveAlias | Action::RemoveList => {
            match call(api, &address, &step.action).await {
                Err(failure) if failure.kind == "no_such_object" => {}
                result => result?,
            }
            unmark(directory, &step.address).await?;
        }
        Action::Account { .. } => call(api, &address, &step.action).await?,
        Action::AddList { .. } | Action::ChangeList { .. } | Action::SetAlias(_) => {
            mark(directory, &step.address).await?;
            call(api, &address, &step.action).await?;
        }
        Action::RemoveLoginName(domain) => {
            let change = deletion(Scope::Domain(domain.clone()), LoginName::KIND, &address);
            directory.change_records(vec![change]).await?;
        }
        Action::SetLoginName(account) => {
            let scope = Scope::Domain(account.domain.clone());
            let mut record = directory.load::<LoginName>(&scope, &address).await?;
            record.value.account = account.to_string();
            directory.save(&scope, record).await?;
        }
    }
    Ok(())
}

async fn mark(directory: &Directory, address: &Address) -> Result<(), RecordError> {
    let scope = Scope::Domain(address.domain.clone());
    let record = directory.load::<Managed>(&scope, &address.to_string()).await?;
    if record.version().is_none() {
        directory.save(&scope, record).await?;
    }
    Ok(())
}

async fn unmark(directory: &Directory, address: &Address) -> Result<(), RecordError> {
    let change = deletion(
        Scope::Domain(address.domain.clone()),
        Managed::KIND,
        &address.to_string(),
    );
    directory.change_records(vec![change]).await.map(drop)
}

async fn call(api: &Client, address: &str, action: &Action) -> Result<(), FailureDetail> {
    match action {
        Action::RemoveAlias => api.call(endpoints::REMOVE_ALIAS.at(address)).await,
        Action::RemoveList => api.call(endpoints::REMOVE_LIST.at(address)).await,
        Action::Account {
            link,
            set_quota,
            set_disabled,
            ..
        } => {
            if *set_quota {
                api.send(
                    endpoints::SET_QUOTA.at(address),
                    &NewQuota {
                        quota_bytes: link.quota_bytes,
                    },
                )
                .await?;
            }
            // The link says "disabled" for at least as long as the account is.
            let access = AccessChange {
                disabled: *set_disabled,
                restrictions: None,
            };
            if *set_disabled == Some(false) {
                api.send(endpoints::CHANGE_ACCESS.at(address), &access).await?;
            }
            api.send(endpoints::LINK_LDAP_ACCOUNT.at(address), link).await?;
            if *set_disabled == Some(true) {
                api.send(endpoints::CHANGE_ACCESS.at(address), &access).await?;
            }
            Ok(())
        }
        Action::AddList { owner, members } => {
            let list = List {
                address: address.to_owned(),
                owner: owner.clone(),
                posting: Posting::Domains,
                members: members.clone(),
            };
            api.send(endpoints::ADD_LIST, &list).await
        }
        Action::ChangeList { add, remove } => {
            let (mut add, mut remove) = (add.chunks(MEMBERS_AT_ONCE), remove.chunks(MEMBERS_AT_ONCE));
            for _ in 0..add.len().max(remove.len()).max(1) {
                let change = ListChange {
                    add: add.next().unwrap_or_default().to_vec(),
                    remove: remove.next().unwrap_or_default().to_vec(),
                    ..ListChange::default()
                };
                api.send(endpoints::CHANGE_LIST.at(address), &change).await?;
            }
            Ok(())
        }
        Action::SetAlias(targets) => {
            api.send(
                endpoints::SET_ALIAS,
                &Alias {
                    address: address.to_owned(),
                    targets: targets.clone(),
                },
            )
            .await
        }
        // These are records of the sync, without an endpoint.
        Action::RemoveLoginName(_) | Action::SetLoginName(_) => Ok(()),
    }
}

/// The members that one request adds, and those that it removes. With the longest addresses, they fit a log entry.
const MEMBERS_AT_ONCE: usize = 900;
/// Steps in flight, whose writes share the log's syncs.
const STEPS_AT_ONCE: usize = 16;
