//! The table of methods.

use core_types::BoxFuture;
use jmap_proto::Object;
use jmap_proto::capability::*;
use serde_json::Value;

use crate::conditional::{self, DataType};
use crate::{Call, Reply};

pub(crate) type Handler = for<'a> fn(&'a mut Call, Object) -> BoxFuture<'a, Reply>;

macro_rules! handler {
    ($function:path) => {{
        let handler: Handler = |call, arguments| Box::pin($function(call, arguments));
        handler
    }};
    ($function:path, $data_type:ident) => {{
        let handler: Handler = |call, arguments| {
            Box::pin(conditional::run(
                call,
                DataType::$data_type,
                handler!($function),
                arguments,
            ))
        };
        handler
    }};
}

/// A method's capability and handler.
pub(crate) fn find(name: &str) -> Option<(&'static str, Handler)> {
    Some(match name {
        "Core/echo" => (CORE, handler!(echo)),
        "Blob/copy" => (CORE, handler!(crate::upload::copy)),
        "PushSubscription/get" => (CORE, handler!(crate::push::subscription::get)),
        "PushSubscription/set" => (CORE, handler!(crate::push::subscription::set)),
        "Identity/get" => (SUBMISSION, handler!(crate::sending::identity::get)),
        "Identity/changes" => (SUBMISSION, handler!(crate::sending::identity::changes)),
        "Identity/set" => (SUBMISSION, handler!(crate::sending::identity::set, Identity)),
        "EmailSubmission/get" => (SUBMISSION, handler!(crate::sending::submission::get)),
        "EmailSubmission/changes" => (SUBMISSION, handler!(crate::sending::submission::changes)),
        "EmailSubmission/query" => (SUBMISSION, handler!(crate::sending::submission::query)),
        "EmailSubmission/queryChanges" => (SUBMISSION, handler!(crate::sending::submission::query_changes)),
        "EmailSubmission/set" => (SUBMISSION, handler!(crate::sending::submission::set)),
        "MDN/send" => (MDN, handler!(crate::sending::mdn::send)),
        "MDN/parse" => (MDN, handler!(crate::sending::mdn::parse)),
        "VacationResponse/get" => (VACATION, handler!(crate::sending::vacation::get)),
        "VacationResponse/set" => (VACATION, handler!(crate::sending::vacation::set, VacationResponse)),
        "SieveScript/get" => (SIEVE, handler!(crate::sending::sieve_script::get)),
        "SieveScript/changes" => (SIEVE, handler!(crate::sending::sieve_script::changes)),
        "SieveScript/query" => (SIEVE, handler!(crate::sending::sieve_script::query)),
        "SieveScript/queryChanges" => (SIEVE, handler!(crate::sending::sieve_script::query_changes)),
        "SieveScript/set" => (SIEVE, handler!(crate::sending::sieve_script::set, SieveScript)),
        "SieveScript/validate" => (SIEVE, handler!(crate::sending::sieve_script::validate)),
        "Mailbox/get" => (MAIL, handler!(crate::mailbox::get)),
        "Mailbox/changes" => (MAIL, handler!(crate::mailbox::changes)),
        "Mailbox/query" => (MAIL, handler!(crate::mailbox::query)),
        "Mailbox/queryChanges" => (MAIL, handler!(crate::mailbox::query_changes)),
        "Mailbox/set" => (MAIL, handler!(crate::mailbox::set, Mailbox)),
        "SearchSnippet/get" => (MAIL, handler!(crate::snippet::get)),
        "Quota/get" => (QUOTA, handler!(crate::quota::get)),
        "Quota/changes" => (QUOTA, handler!(crate::quota::changes)),
        "Quota/query" => (QUOTA, handler!(crate::quota::query)),
        "Quota/queryChanges" => (QUOTA, handler!(crate::quota::query_changes)),
        "Thread/get" => (MAIL, handler!(crate::thread::get)),
        "Thread/changes" => (MAIL, handler!(crate::email_changes::of_threads)),
        "Email/get" => (MAIL, handler!(crate::email::get)),
        "Email/parse" => (MAIL, handler!(crate::email::parse)),
        "Email/set" => (MAIL, handler!(crate::email::set)),
        "Email/copy" => (MAIL, handler!(crate::email::copy, Email)),
        "Email/import" => (MAIL, handler!(crate::email::import, Email)),
        "Email/changes" => (MAIL, handler!(crate::email_changes::of_emails)),
        "Email/query" => (MAIL, handler!(crate::email_query::query)),
        "Email/queryChanges" => (MAIL, handler!(crate::email_query::query_changes)),
        _ => return None,
    })
}

/// Whether a method changes nothing, and so may be stopped at any point.
pub(crate) fn is_read_only(name: &str) -> bool {
    matches!(
        name.rsplit('/').next(),
        Some("get" | "changes" | "query" | "queryChanges" | "parse" | "validate" | "echo")
    )
}

/// Whether a call creates one email and does nothing else, so that it changes nothing if it gets no memory.
pub(crate) fn only_creates_one_email(name: &str, arguments: &Object) -> bool {
    let count = |key: &str| match arguments.get(key) {
        Some(Value::Object(objects)) => objects.len(),
        Some(Value::Array(ids)) => ids.len(),
        _ => 0,
    };
    // A result reference could add anything.
    matches!(name, "Email/set" | "Email/import" | "Email/copy")
        && !arguments.keys().any(|key| key.starts_with('#'))
        && (count("create") + count("emails"), count("update") + count("destroy")) == (1, 0)
}

/// RFC 8620 4.
async fn echo(_: &mut Call, arguments: Object) -> Reply {
    Ok(arguments.into())
}
