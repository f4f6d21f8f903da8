//! Email/set, Email/copy and Email/import (RFC 8621 4.6 to 4.8).

use std::collections::BTreeMap;

use jmap_proto::{
    CopyArguments, CopyResponse, MethodError, OBJECTS_IN_SET_MAX, Object, SetArguments, SetError, check_state,
};
use mailstore::pending_move::PendingMove;
use serde::Deserialize;
use serde_json::{Value, json};

use super::create::{self, Source};
use super::moves;
use super::patch::Patch;
use super::snooze;
use super::target::Target;
use super::unchanged;
use super::update::{self, Change};
use crate::conditional::{self, DataType};
use crate::methods::Handler;
use crate::{Call, Reply, set_error};

pub(crate) async fn set(call: &mut Call, arguments: Object) -> Reply {
    let handler: Handler = |call, arguments| Box::pin(try_set(call, arguments));
    conditional::run(call, DataType::Email, handler, arguments).await
}

async fn try_set(call: &Call, arguments: Object) -> Reply {
    let arguments = SetArguments::parse(arguments)?;
    let target = Target::open(call, &arguments.account_id, arguments.if_in_state.as_deref()).await?;
    let mut response = create::all(&target, Source::Properties, arguments.create).await;
    let resolve = |id: &str| {
        let new = id
            .strip_prefix('#')
            .and_then(|creation| response.created.get(creation)?.get("id")?.as_str());
        new.map_or_else(|| call.resolve(id), str::to_owned)
    };
    let mut changes = BTreeMap::from_iter(arguments.destroy.iter().map(|id| (resolve(id), Change::Destroy)));
    let mut updates = BTreeMap::from_iter(arguments.update.into_iter().map(|(id, patch)| (resolve(&id), patch)));
    let snoozes = snooze::take(call, &mut updates);
    for (id, patch) in updates {
        match checked_patch(&target, &id, &patch).await {
            Ok(_) if changes.contains_key(&id) => response.record_update(&id, Err(SetError::new("willDestroy"))),
            Ok(patch) => _ = changes.insert(id, Change::Update(patch)),
            Err(error) => response.record_update(&id, Err(error)),
        }
    }
    for (id, error) in snooze::store(&target, snoozes, &changes).await {
        changes.remove(&id);
        response.record_update(&id, Err(error));
    }
    let mut failures = Box::pin(update::apply(&target, &changes)).await;
    for (id, change) in &changes {
        let result = failures.remove(id.as_str()).map_or(Ok(()), Err);
        match change {
            Change::Update(_) => response.record_update(id, result.map(|()| Value::Null)),
            Change::Destroy => response.record_destroy(id, result),
        }
    }
    response.new_state = target.new_state().await;
    Ok(response.into_value())
}

/// A patch that changes no immutable property.
async fn checked_patch(target: &Target<'_>, id: &str, object: &Object) -> Result<Patch, SetError> {
    let (context, mut patch) = (&target.call.context, Patch::parse(target, object)?);
    let given = std::mem::take(&mut patch.immutable);
    if !given.is_empty() {
        let snapshot = context.emails.snapshot(&target.mail).await.map_err(set_error)?;
        unchanged::check(context, &snapshot, id, given).await?;
    }
    Ok(patch)
}

pub(crate) async fn copy(call: &mut Call, arguments: Object) -> Reply {
    let arguments = CopyArguments::parse(arguments)?;
    let source = call
        .account(&arguments.from_account_id)
        .await
        .map_err(|error| match error.0.kind {
            "accountNotFound" => MethodError::new("fromAccountNotFound"),
            _ => error.0,
        })?;
    let snapshot = call.context.emails.snapshot(&source).await?;
    check_state(arguments.if_from_in_state.as_deref(), &snapshot.state())?;
    let target = Target::open(call, &arguments.account_id, arguments.if_in_state.as_deref()).await?;
    // Clients also delete the originals in a call of their own.
    source.check_durability_of(&target.mail)?;
    let mut pending = Box::pin(moves::begin(&target, &snapshot, &arguments)).await?;
    let copies = create::all(&target, Source::Account(&snapshot), arguments.create.clone());
    let done = PendingMove::keep_alive(pending.as_mut(), Box::pin(copies)).await;
    let new_state = target.new_state().await;
    if arguments.on_success_destroy_original {
        let originals = done
            .created
            .keys()
            .filter_map(|creation| arguments.create.get(creation)?.get("id")?.as_str());
        let implicit = Object::from_iter([
            ("accountId".to_owned(), json!(arguments.from_account_id)),
            ("ifInState".to_owned(), json!(arguments.destroy_from_if_in_state)),
            ("destroy".to_owned(), originals.collect()),
        ]);
        let reply = Box::pin(set(call, implicit)).await;
        if let Some(pending) = pending.filter(|_| moves::is_settled(&done, &reply)) {
            pending.end().await;
        }
        call.respond_also("Email/set", reply);
    }
    let response = CopyResponse {
        from_account_id: arguments.from_account_id,
        account_id: arguments.account_id,
        old_state: done.old_state,
        new_state,
        created: done.created,
        not_created: done.not_created,
    };
    Ok(response.into_value())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ImportArguments {
    account_id: String,
    if_in_state: Option<String>,
    emails: BTreeMap<String, Object>,
}

pub(crate) async fn import(call: &mut Call, arguments: Object) -> Reply {
    let ImportArguments {
        account_id,
        if_in_state,
        emails,
    } = jmap_proto::parse(arguments)?;
    if emails.len() > OBJECTS_IN_SET_MAX {
        return Err(MethodError::new("requestTooLarge")
            .describe(format!("more than {OBJECTS_IN_SET_MAX} emails"))
            .into());
    }
    let target = Target::open(call, &account_id, if_in_state.as_deref()).await?;
    let done = create::all(&target, Source::Blob, emails).await;
    let new_state = target.new_state().await;
    Ok(json!({
        "accountId": account_id,
        "oldState": done.old_state,
        "newState": new_state,
        "created": (!done.created.is_empty()).then_some(done.created),
        "notCreated": (!done.not_created.is_empty()).then_some(done.not_created),
    }))
}
