//! Makes `ifInState` a condition of a method's writes, and keeps `oldState` true (RFC 8620 5.3).

use jmap_proto::Object;
use mailstore::StoreError;
use mailstore::conditional::{Coverage, Interference};
use serde_json::Value;

use crate::methods::Handler;
use crate::{Call, Reply};

/// The data type whose state a method names.
#[derive(Clone, Copy)]
pub(crate) enum DataType {
    Email,
    Mailbox,
    Identity,
    VacationResponse,
    SieveScript,
}

impl DataType {
    /// All that the type's state is derived from in the account.
    fn coverage(self) -> Coverage {
        let kinds: &[&str] = match self {
            Self::Email => &[],
            Self::Mailbox => &["jmap-mailbox"],
            Self::Identity => &["jmap-identity"],
            Self::VacationResponse => &["jmap-setting", "sieve-state"],
            Self::SieveScript => &["sieve-script", "sieve-state"],
        };
        Coverage {
            mailboxes: matches!(self, Self::Email | Self::Mailbox),
            subscriptions: matches!(self, Self::Mailbox),
            record_kinds: kinds.iter().map(ToString::to_string).collect(),
        }
    }
}

/// Runs a method that compares `ifInState` and then writes.
///
/// If another client writes in between, the method's writes are refused and it runs again. It then finds another state,
/// unless the change was to something that the user does not see.
pub(crate) async fn run(call: &mut Call, data_type: DataType, handler: Handler, mut arguments: Object) -> Reply {
    let id = arguments.get("accountId").and_then(Value::as_str).unwrap_or_default();
    let Ok(mail) = call.account(id).await else {
        return handler(call, arguments).await;
    };
    let is_condition = arguments.get("ifInState").is_some_and(Value::is_string);
    let mut backoff = mail.store().directory().backoff();
    loop {
        let Some(guard) = mail.guard(data_type.coverage(), is_condition).await? else {
            return handler(call, arguments).await;
        };
        let given = match is_condition {
            true => arguments.clone(),
            false => std::mem::take(&mut arguments),
        };
        let implicit_count = call.implicit.len();
        let (mut reply, interference) = guard.run(&mail, handler(call, given)).await;
        if interference != Interference::Refused {
            if let (Interference::Interleaved, Ok(Value::Object(response))) = (interference, &mut reply) {
                // A client that took the new state for the result of its own call would miss the other change.
                response.insert("oldState".to_owned(), Value::Null);
            }
            return reply;
        }
        call.implicit.truncate(implicit_count);
        if !backoff.wait().await {
            return Err(StoreError::contended().into());
        }
        mail.sync().await?;
    }
}
