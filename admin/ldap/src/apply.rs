//! Carries out a plan through the admin API. A step that is interrupted is planned again by the next sync.

use admin_api::access::AccessChange;
use admin_api::ldap::LdapReport;
use admin_api::local::Client;
use admin_api::{Alias, FailureDetail, List, ListChange, NewQuota, Posting, endpoints};
use directory::{Directory, RecordError, RecordType};
use futures_util::{FutureExt, StreamExt, stream};
use state::records::Scope;

use crate::plan::{Action, Plan, Step};
use crate::records::{Managed, deletion};

pub(crate) async fn apply(directory: &Directory, api: &Client, plan: Plan) -> LdapReport {
    let Plan { steps, mut report } = plan;
    let phases: Vec<&[Step]> = steps.chunk_by(|one, other| one.phase() == other.phase()).collect();
    let mut failures = Vec::new();
    for phase in phases {
        let mut results = stream::iter(phase)
            .map(|step| take(directory, api, step).boxed())
            .buffered(STEPS_AT_ONCE)
            .boxed();
        for step in phase {
            match results.next().await {
                Some(Err(why)) => failures.push(format!("{}: {why}", step.change())),
                _ => report.changes.push(step.change()),
            }
        }
    }
    report.change_count = report.changes.len() as u64;
    report.error = failures
        .first()
        .map(|first| format!("{} of {} changes failed, first {first}", failures.len(), steps.len()));
    report
}

/// An alias or list is marked before it is made and until it is gone, so that it is never taken for an administrator's.
async fn take(directory: &Directory, api: &Client, step: &Step) -> Result<(), String> {
    let (scope, address) = (Scope::Domain(step.address.domain.clone()), step.address.to_string());
    let is_removal = matches!(step.action, Action::RemoveAlias | Action::RemoveList);
    if !is_removal && !matches!(step.action, Action::Account { .. }) {
        mark(directory, &scope, &address)
            .await
            .map_err(|error| error.to_string())?;
    }
    match call(api, &address, &step.action).await {
        Err(failure) if is_removal && failure.kind == "no_such_object" => {}
        result => result.map_err(|failure| failure.message)?,
    }
    if is_removal {
        let changes = vec![deletion(scope, Managed::KIND, &address)];
        directory
            .change_records(changes)
            .await
            .map_err(|error| error.to_string())?;
    }
    Ok(())
}

async fn mark(directory: &Directory, scope: &Scope, address: &str) -> Result<(), RecordError> {
    let record = directory.load::<Managed>(scope, address).await?;
    if record.version().is_none() {
        directory.save(scope, record).await?;
    }
    Ok(())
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
        Action::AddList(members) => {
            let list = List {
                address: address.to_owned(),
                owner: members.first().cloned().unwrap_or_default(),
                posting: Posting::Domains,
                members: members.clone(),
            };
            api.send(endpoints::ADD_LIST, &list).await
        }
        Action::ChangeList { add, remove } => {
            let change = ListChange {
                add: add.clone(),
                remove: remove.clone(),
                ..ListChange::default()
            };
            api.send(endpoints::CHANGE_LIST.at(address), &change).await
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
    }
}

/// Steps in flight, whose writes share the log's syncs.
const STEPS_AT_ONCE: usize = 16;
