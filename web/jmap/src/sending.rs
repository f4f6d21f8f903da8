//! Sending mail and the settings around it: Identity, EmailSubmission, MDN, VacationResponse and SieveScript.

pub(crate) mod identity;
pub(crate) mod mdn;
mod properties;
mod rejection;
pub(crate) mod sieve_script;
mod source;
pub(crate) mod submission;
pub(crate) mod vacation;

use std::collections::{BTreeMap, BTreeSet};

use core_types::UnixMillis;
use directory::{Login, Revocation};
use jmap_proto::{Date, MethodError, Object};
use mailstore::{AccountMail, StoreError};
use outbox::History;
use serde_json::{Value, json};

use crate::{Call, Reply, methods, small_state};

/// The kind of the account records that complement the vacation setting and the scripts.
const SETTING_KIND: &str = "jmap-setting";

/// The state of each of these types in the user's own account.
pub(crate) async fn states(mail: &AccountMail) -> Result<Vec<(&'static str, String)>, StoreError> {
    let submissions = History::new(mail.store(), mail.account()).state().await?;
    Ok(vec![
        ("Identity", small_state::state(&identity::objects(mail).await?)),
        ("EmailSubmission", submissions.to_string()),
        ("VacationResponse", small_state::state(&[vacation::object(mail).await?])),
        ("SieveScript", small_state::state(&sieve_script::objects(mail).await?)),
    ])
}

/// An id that is the same on every node.
fn derived_id(prefix: char, source: impl AsRef<[u8]>) -> String {
    format!("{prefix}{:.24}", blake3::hash(source.as_ref()).to_hex().as_str())
}

fn to_millis(date: Date) -> UnixMillis {
    UnixMillis(u64::try_from(date.seconds).unwrap_or(0).saturating_mul(1000))
}

/// The user, as SMTP submission knows one.
fn login(call: &Call) -> Login {
    Login {
        account: call.user.account.clone(),
        access: call.user.access,
        revocation: Revocation::default(),
    }
}

/// Makes the implicit `Email/set` call of the `onSuccess` arguments, if there is anything to do.
async fn set_emails(call: &mut Call, account_id: &str, update: BTreeMap<String, Object>, destroy: BTreeSet<String>) {
    if !update.is_empty() || !destroy.is_empty() {
        let arguments = json!({"accountId": account_id, "update": update, "destroy": destroy});
        let reply = invoke(call, "Email/set", arguments).await;
        call.respond_also("Email/set", reply);
    }
}

async fn invoke(call: &mut Call, method: &str, arguments: Value) -> Reply {
    match (methods::find(method), arguments) {
        (Some((_, handler)), Value::Object(arguments)) => handler(call, arguments).await,
        _ => Err(MethodError::new("unknownMethod").into()),
    }
}

/// [`AccountMail::update`] with the errors of a `/set` method.
async fn update<T: directory::RecordType>(
    mail: &AccountMail,
    name: &str,
    edit: impl Fn(&mut directory::Typed<T>) -> Result<bool, jmap_proto::SetError>,
) -> Result<(), jmap_proto::SetError> {
    struct Failure(jmap_proto::SetError);
    impl From<StoreError> for Failure {
        fn from(error: StoreError) -> Self {
            Self(crate::set_error(error))
        }
    }
    let updated = mail.update(name, |record| edit(record).map_err(Failure)).await;
    updated.map(drop).map_err(|Failure(error)| error)
}
