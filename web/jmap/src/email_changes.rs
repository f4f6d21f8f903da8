//! Email/changes and Thread/changes (RFC 8621 4.3 and 3.2).

use emails::{Changes, ChangesError};
use jmap_proto::{ChangesArguments, ChangesResponse, MethodError, OBJECTS_IN_GET_MAX, Object, QUERY_RESULTS_MAX};
use serde_json::Value;

use crate::{Call, Error, Reply};

pub(crate) async fn of_emails(call: &mut Call, arguments: Object) -> Reply {
    let arguments = ChangesArguments::parse(arguments)?;
    let snapshot = call
        .context
        .emails
        .snapshot(&call.account(&arguments.account_id).await?)
        .await?;
    let changes = snapshot
        .email_changes(&arguments.since_state, limit(&arguments))
        .await?;
    Ok(response(arguments, changes))
}

pub(crate) async fn of_threads(call: &mut Call, arguments: Object) -> Reply {
    let arguments = ChangesArguments::parse(arguments)?;
    let snapshot = call
        .context
        .emails
        .snapshot(&call.account(&arguments.account_id).await?)
        .await?;
    let changes = snapshot
        .thread_changes(&arguments.since_state, limit(&arguments))
        .await?;
    Ok(response(arguments, changes))
}

impl From<ChangesError> for Error {
    fn from(error: ChangesError) -> Self {
        match error {
            ChangesError::CannotCalculate(why) => MethodError::new("cannotCalculateChanges").describe(why).into(),
            ChangesError::Store(error) => error.into(),
        }
    }
}

/// The default lets a /get in the same request refer to the result.
fn limit(arguments: &ChangesArguments) -> usize {
    arguments
        .max_changes
        .unwrap_or(OBJECTS_IN_GET_MAX)
        .min(QUERY_RESULTS_MAX)
}

fn response(arguments: ChangesArguments, changes: Changes) -> Value {
    let response = ChangesResponse {
        account_id: arguments.account_id,
        old_state: arguments.since_state,
        new_state: changes.new_state,
        has_more_changes: changes.has_more,
        created: changes.created,
        updated: changes.updated,
        destroyed: changes.destroyed,
    };
    response.into_value()
}
