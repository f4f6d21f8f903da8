//! Thread/get (RFC 8621 3.1).

use std::sync::Arc;

use emails::{ThreadId, email_id};
use jmap_proto::{GetArguments, GetResponse, MethodError, OBJECTS_IN_GET_MAX, Object};
use serde_json::json;

use crate::{Call, Reply};

pub(crate) async fn get(call: &mut Call, arguments: Object) -> Reply {
    let arguments = GetArguments::parse(arguments)?;
    let wants_emails = arguments
        .properties(&["id", "emailIds"])?
        .iter()
        .any(|name| name == "emailIds");
    let snapshot = call
        .context
        .emails
        .snapshot(&call.account(&arguments.account_id).await?)
        .await?;
    let threads = match arguments.ids.as_deref() {
        Some([]) => Arc::default(),
        _ => snapshot.threads().await?,
    };
    let all = || {
        threads
            .ids()
            .take(OBJECTS_IN_GET_MAX + 1)
            .map(|id| id.to_string())
            .collect()
    };
    let ids = arguments.ids.unwrap_or_else(all);
    if ids.len() > OBJECTS_IN_GET_MAX {
        return Err(MethodError::new("requestTooLarge")
            .describe("the account has more threads than maxObjectsInGet")
            .into());
    }
    let mut response = GetResponse {
        account_id: arguments.account_id,
        state: snapshot.state(),
        list: Vec::new(),
        not_found: Vec::new(),
    };
    for id in ids {
        let emails: Vec<_> = ThreadId::parse(&id)
            .into_iter()
            .flat_map(|id| threads.emails(id))
            .map(email_id)
            .collect();
        match (emails.is_empty(), wants_emails) {
            (true, _) => response.not_found.push(id),
            (false, true) => response.list.push(json!({"id": id, "emailIds": emails})),
            (false, false) => response.list.push(json!({"id": id})),
        }
    }
    Ok(response.into_value())
}
