//! Puts short forms in place of the long states of mailboxes, emails and threads. The methods see only long ones.

use emails::ShortStates;
use jmap_proto::Object;
use serde_json::Value;

use crate::{Call, Error, account_id};

/// The states that a client gave in a call.
#[derive(Default)]
pub(crate) struct Given(Vec<(String, String)>);

/// Expands the states among the arguments of a method.
pub(crate) async fn expand(call: &Call, method: &str, arguments: &mut Object) -> Result<Given, Error> {
    let mut given = Given::default();
    for name in ARGUMENTS.iter().filter(|_| family(method).is_some()) {
        let Some(Value::String(state)) = arguments.get_mut(*name) else {
            continue;
        };
        let text = state.clone();
        if ShortStates::is_short(&text) {
            let own = call.account(&account_id(&call.user.account)).await?;
            *state = ShortStates::expand(&own, &text).await?;
        }
        given.0.push((state.clone(), text));
    }
    Ok(given)
}

/// Shortens the states in the response of a method. An old state is returned as the client gave it.
pub(crate) async fn shorten(call: &Call, method: &str, given: &Given, response: &mut Value) {
    let (Some(family), Some(response)) = (family(method), response.as_object_mut()) else {
        return;
    };
    let is_current = response.get("hasMoreChanges") != Some(&Value::Bool(true));
    let account = response.get("accountId").and_then(Value::as_str).map(str::to_owned);
    for name in PROPERTIES {
        let Some((Value::String(state), account)) = response.get_mut(name).zip(account.as_deref()) else {
            continue;
        };
        if let Some((_, text)) = given
            .0
            .iter()
            .find(|(long, _)| name.starts_with("old") && long == state)
        {
            state.clone_from(text);
        } else if ShortStates::is_long(state)
            && let Ok(own) = call.account(&account_id(&call.user.account)).await
        {
            let states = &call.context.short_states;
            *state = states.shorten(&own, &series(family, account), state, is_current).await;
        }
    }
}

/// The name under which the states of a family and an account are shortened.
pub(crate) fn series(family: &str, account: &str) -> String {
    format!("{family}/{account}")
}

/// Methods and types whose states have one format.
pub(crate) fn family(method: &str) -> Option<&'static str> {
    match method.split_once('/').unwrap_or((method, "")) {
        ("Email" | "Thread", _) => Some("email"),
        ("Mailbox", "query" | "queryChanges") => Some("mailbox-query"),
        ("Mailbox", _) => Some("mailbox"),
        _ => None,
    }
}

const ARGUMENTS: [&str; 4] = ["sinceState", "sinceQueryState", "ifInState", "ifFromInState"];
const PROPERTIES: [&str; 6] = [
    "oldState",
    "oldQueryState",
    "state",
    "newState",
    "queryState",
    "newQueryState",
];
