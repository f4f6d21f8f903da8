//! Changes several settings in one op. The pipeline handles one object, so versions and audit entries are dealt with here.

use std::collections::BTreeSet;

use admin_api::objects::ObjectKind;
use admin_api::{SettingChange, SettingChanges};
use admin_error::{AdminError, Kind};
use audit::Event;
use axum::Json;
use axum::extract::State;
use core_types::{GroupId, feature_level};
use directory::lease::Lease;
use serde_json::Value;
use state::DirectoryOp;

use crate::changes::objects::Object;
use crate::changes::versions::{self, EditLease};
use crate::changes::{audit_log, values};
use crate::delivery::routes;
use crate::logins::scram;
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::proposal::change;

pub(crate) async fn set(State(context): State<Context>, Body(request): Body<SettingChanges>) -> Answer<()> {
    let mut leases = Vec::new();
    let result = check_and_store(&context, request.changes, &mut leases).await;
    let releases = leases.into_iter().map(Lease::delete);
    futures_util::future::join_all(releases).await;
    result.map(Json)
}

/// A setting's version, for a change that must find it as it is now.
pub(crate) async fn version(context: &Context, name: &str) -> Result<String, AdminError> {
    let (kind, name) = (ObjectKind::Setting, name.to_owned());
    Ok(versions::of(&Object { kind, name }.read(context).await?))
}

async fn check_and_store(
    context: &Context,
    changes: Vec<SettingChange>,
    leases: &mut Vec<Lease<EditLease>>,
) -> Result<(), AdminError> {
    let names = BTreeSet::from_iter(changes.iter().map(|it| it.name.as_str()));
    if changes.len() > names.len().min(CHANGES_MAX) {
        let text = format!("give at most {CHANGES_MAX} settings, and each only once");
        return Err(AdminError::new(Kind::Usage, text));
    }
    let object = |name: &str| Object {
        kind: ObjectKind::Setting,
        name: name.to_owned(),
    };
    // In the order of the names, so that two requests cannot wait for each other.
    let mut locks = Vec::new();
    for name in names {
        locks.push(context.locks.lock(&object(name)).await.ok_or_else(versions::busy)?);
        leases.extend(versions::lease(context, &object(name)).await?);
    }
    let mut checked = Vec::new();
    for SettingChange { name, value, version } in changes {
        let old = object(&name).read(context).await?;
        version.map_or(Ok(()), |version| versions::check(&old, &version))?;
        let value = super::accepted(context, &name, value).await?;
        checked.push((name, value, old));
    }
    let values = Vec::from_iter(checked.iter().map(|(name, value, _)| (name.as_str(), value.as_deref())));
    crate::alerts::check_header_server(context, &values).await?;
    let groups = context.store.groups();
    let refusal = groups.check_level(GroupId::DIRECTORY, feature_level::SET_SETTINGS);
    let is_atomic = refusal.await.map_err(mailstore::StoreError::from)?.is_none();
    if is_atomic && !checked.is_empty() {
        let settings = checked.iter().map(|(name, value, _)| (name.clone(), value.clone()));
        let Json(()) = change(context, DirectoryOp::SetSettings(settings.collect())).await?;
    }
    let mut result = Ok(());
    for (name, value, old) in checked {
        if !is_atomic {
            let (name, value) = (name.clone(), value.clone());
            let Json(()) = change(context, DirectoryOp::SetSetting { name, value }).await?;
        }
        result = result.and(record(context, &name, old, value.clone()).await);
        routes::follow_setting(context, &name, value.is_some()).await;
        result = result.and(scram::follow_setting(context, &name, value.as_deref()).await.map(drop));
    }
    result
}

async fn record(context: &Context, name: &str, mut old: Value, new: Option<String>) -> Result<(), AdminError> {
    let Some(log) = context.node.audit() else { return Ok(()) };
    let mut new = new.map(|value| super::without_secret(name, value)).into();
    values::redact(&mut old);
    values::redact(&mut new);
    let event = Event::by(&context.caller, "setting.set").object(name).values(old, new);
    log.record(event).await.map_err(|error| audit_log::not_recorded(&error))
}

/// Reason: each takes a lease, and the first must outlast the request.
const CHANGES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    async fn set_all(context: &Context, changes: &[(usize, &str, Option<&str>)]) -> Result<(), Kind> {
        let changes = Vec::from_iter(changes.iter().map(|(number, value, version)| SettingChange {
            name: format!("pace.d{number}.example"),
            value: Some((*value).to_owned()),
            version: version.map(str::to_owned),
        }));
        let result = set(State(context.clone()), Body(SettingChanges { changes })).await;
        result.map(drop).map_err(|error| error.kind)
    }

    async fn count(context: &Context) -> usize {
        let all = context
            .store
            .directory()
            .query(|reader| reader.settings())
            .await
            .unwrap();
        all.iter().filter(|(name, _)| name.starts_with("pace.")).count()
    }

    #[tokio::test(start_paused = true)]
    async fn one_op_replaces_those_of_an_older_cluster() {
        let mut rounds = Vec::new();
        for level in [6, 7] {
            let (test, context, _) = crate::testing::site().await;
            test.groups.set_level(level);
            test.groups.take_rounds();
            let changes = [0, 1, 2, 3].map(|number| (number, "5", None));
            set_all(&context, &changes[..1]).await.unwrap();
            let for_one = test.groups.take_rounds();
            set_all(&context, &changes[1..]).await.unwrap();
            rounds.push(test.groups.take_rounds() - for_one);
        }
        assert_eq!(rounds[0] - 2, rounds[1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_setting_keeps_the_warning_about_an_earlier_one() {
        let (_test, context, _) = crate::testing::site().await;
        let changes = [("retention.deleted_mail", "2h"), ("pace.a.example", "5")].map(|(name, value)| SettingChange {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            version: None,
        });
        let request = Body(SettingChanges {
            changes: changes.into(),
        });
        let (result, notes) = crate::request::notes::collect(set(State(context), request)).await;
        let Json(()) = result.unwrap();
        assert!(notes.warning.unwrap().contains("erased for good"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_that_is_under_way_on_the_node_is_not_overwritten() {
        let (_test, context, _) = crate::testing::site().await;
        let (kind, name) = (ObjectKind::Setting, "pace.d0.example".to_owned());
        let _other = context.locks.lock(&Object { kind, name }).await;
        assert_eq!(set_all(&context, &[(0, "5", None)]).await, Err(versions::busy().kind));
    }

    #[tokio::test(start_paused = true)]
    async fn one_refused_setting_stops_all() {
        for level in [6, 7] {
            let (test, context, _) = crate::testing::site().await;
            test.groups.set_level(level);
            let many = Vec::from_iter((0..=CHANGES_MAX).map(|number| (number, "5", None)));
            for (changes, kind) in [
                (&many[..], Kind::Usage),
                (&[many[0], many[0]], Kind::Usage),
                (&[many[0], (1, "ten", None)], Kind::Usage),
                (&[many[0], (1, "5", Some("stale"))], Kind::Conflict),
            ] {
                assert_eq!(
                    (set_all(&context, changes).await, count(&context).await),
                    (Err(kind), 0)
                );
            }
            set_all(&context, &many[1..]).await.unwrap();
            assert_eq!(count(&context).await, CHANGES_MAX);
        }
    }
}
