//! Quotas (RFC 9425). An account with a storage limit has one, and any other has none.

use jmap_proto::capability::{MAIL, SIEVE};
use jmap_proto::{
    ChangesArguments, Comparator, Filter, GetArguments, MethodError, Object, QueryArguments, QueryChangesArguments,
};
use mailstore::{AccountMail, StoreError};
use serde_json::{Value, json};

use crate::email_filter::short_text;
use crate::{Call, Error, Reply, small_state};

pub(crate) async fn get(call: &mut Call, arguments: Object) -> Reply {
    let arguments = GetArguments::parse(arguments)?;
    let quota = open(call, &arguments.account_id).await?;
    let object = quota.map(|quota| {
        json!({
            "id": ID,
            "resourceType": RESOURCE_TYPE,
            "used": quota.used,
            "hardLimit": quota.limit,
            "scope": SCOPE,
            "name": NAME,
            "types": types(call),
        })
    });
    Ok(arguments.respond(encode(quota), PROPERTIES, Vec::from_iter(object))?)
}

pub(crate) async fn changes(call: &mut Call, arguments: Object) -> Reply {
    let arguments = ChangesArguments::parse(arguments)?;
    let new = open(call, &arguments.account_id).await?;
    let old = match arguments.since_state.as_str() {
        NO_QUOTA => None,
        state => Some(decode(state).ok_or_else(|| MethodError::new("cannotCalculateChanges"))?),
    };
    let updated = old.zip(new).filter(|(old, new)| old != new);
    let ids = |applies: bool| Vec::from_iter(applies.then_some(ID));
    Ok(json!({
        "accountId": arguments.account_id,
        "oldState": arguments.since_state,
        "newState": encode(new),
        "hasMoreChanges": false,
        "created": ids(old.is_none() && new.is_some()),
        "updated": ids(updated.is_some()),
        "destroyed": ids(old.is_some() && new.is_none()),
        "updatedProperties": updated.filter(|(old, new)| old.limit == new.limit).map(|_| ["used"]),
    }))
}

pub(crate) async fn query(call: &mut Call, arguments: Object) -> Reply {
    let arguments = QueryArguments::parse(arguments)?;
    let results = results(call, &arguments.account_id, arguments.filter.as_ref(), &arguments.sort).await?;
    Ok(arguments.respond(small_state::state(&results), true, vec![ID.to_owned(); results.len()])?)
}

pub(crate) async fn query_changes(call: &mut Call, arguments: Object) -> Reply {
    let arguments = QueryChangesArguments::parse(arguments)?;
    let results = results(call, &arguments.account_id, arguments.filter.as_ref(), &arguments.sort).await?;
    small_state::query_changes(&arguments, &results)
}

pub(crate) async fn state(mail: &AccountMail) -> Result<String, StoreError> {
    read(mail).await.map(encode)
}

/// In octets.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Quota {
    used: u64,
    limit: u64,
}

async fn read(mail: &AccountMail) -> Result<Option<Quota>, StoreError> {
    match mail.quota().await {
        Ok(quota) => Ok(quota.limit_bytes.map(|limit| Quota {
            used: quota.used_bytes,
            limit: limit.min(INTEGER_MAX),
        })),
        Err(StoreError::Denied) => Ok(None),
        Err(error) => Err(error),
    }
}

/// RFC 9425 4.1: a quota is left out if the client uses none of its types.
async fn open(call: &Call, account: &str) -> Result<Option<Quota>, Error> {
    Ok(read(&call.account(account).await?)
        .await?
        .filter(|_| !types(call).is_empty()))
}

fn types(call: &Call) -> Vec<&'static str> {
    let all = [(MAIL, "Email"), (SIEVE, "SieveScript")].into_iter();
    all.filter_map(|(capability, name)| call.uses(capability).then_some(name))
        .collect()
}

async fn results(call: &Call, account: &str, filter: Option<&Value>, sort: &[Comparator]) -> Result<Vec<Value>, Error> {
    let filter = Filter::parse(filter, &mut |name, value| match name {
        _ if value.is_null() => Ok(true),
        "name" => Ok(NAME.to_lowercase().contains(&short_text(name, value)?.to_lowercase())),
        "scope" => Ok(short_text(name, value)? == SCOPE),
        "resourceType" => Ok(short_text(name, value)? == RESOURCE_TYPE),
        "type" => Ok(types(call).contains(&short_text(name, value)?)),
        _ => Err(MethodError::new("unsupportedFilter").describe(format!("cannot filter by {name}"))),
    })?;
    if let Some(other) = sort.iter().find(|by| !matches!(by.property.as_str(), "name" | "used")) {
        return Err(MethodError::new("unsupportedSort")
            .describe(format!("cannot sort by {}", other.property))
            .into());
    }
    let quota = open(call, account)
        .await?
        .filter(|_| filter.matches(&|matches| *matches));
    Ok(Vec::from_iter(quota.map(|_| json!({"id": ID}))))
}

fn encode(quota: Option<Quota>) -> String {
    quota.map_or_else(
        || NO_QUOTA.to_owned(),
        |Quota { used, limit }| format!("{used}-{limit}"),
    )
}

fn decode(state: &str) -> Option<Quota> {
    let (used, limit) = state.split_once('-')?;
    Some(Quota {
        used: used.parse().ok()?,
        limit: limit.parse().ok()?,
    })
}

const ID: &str = "storage";
const NAME: &str = "Storage";
const SCOPE: &str = "account";
const RESOURCE_TYPE: &str = "octets";
const NO_QUOTA: &str = "none";
/// RFC 8620 1.3.
const INTEGER_MAX: u64 = (1 << 53) - 1;
const PROPERTIES: &[&str] = &[
    "id",
    "resourceType",
    "used",
    "hardLimit",
    "scope",
    "name",
    "types",
    "warnLimit",
    "softLimit",
    "description",
];
