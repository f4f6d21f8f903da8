//! States, /changes and /queryChanges for data types with few objects.
//!
//! The state lists the id and a hash of each object. It needs no history, so it is good on every node and after any
//! merge. With too many objects it is one hash, which tells only whether anything has changed.

use std::collections::{BTreeMap, BTreeSet};

use jmap_proto::{ChangesArguments, ChangesResponse, MethodError, QueryChangesArguments};
use serde_json::Value;

use crate::Reply;

/// The hash of each object, by id.
type Hashes<'a> = BTreeMap<&'a str, String>;

pub(crate) fn state(objects: &[Value]) -> String {
    let listed = encode(&hashes(objects));
    if objects.len() > LISTED_MAX {
        hash(&listed)
    } else {
        listed
    }
}

pub(crate) fn changes(arguments: &ChangesArguments, objects: &[Value]) -> Reply {
    let (mut known, current) = (decode(&arguments.since_state, objects)?, hashes(objects));
    let mut changed = BTreeSet::from_iter(known.keys().chain(current.keys()).copied());
    changed.retain(|id| known.get(id) != current.get(id));
    let mut response = ChangesResponse {
        account_id: arguments.account_id.clone(),
        old_state: arguments.since_state.clone(),
        ..ChangesResponse::default()
    };
    for id in changed.into_iter().take(arguments.max_changes.unwrap_or(usize::MAX)) {
        match (known.remove(id), current.get(id)) {
            (None, _) => response.created.push(id.to_owned()),
            (_, None) => response.destroyed.push(id.to_owned()),
            _ => response.updated.push(id.to_owned()),
        }
        known.extend(current.get(id).map(|hash| (id, hash.clone())));
    }
    response.has_more_changes = known != current;
    response.new_state = if response.has_more_changes {
        encode(&known)
    } else {
        state(objects)
    };
    Ok(response.into_value())
}

/// The order of two results must depend on nothing but their content.
pub(crate) fn query_changes(arguments: &QueryChangesArguments, results: &[Value]) -> Reply {
    let (known, current) = (decode(&arguments.since_query_state, results)?, hashes(results));
    let differs = |id: &str| known.get(id) != current.get(id);
    let removed = known.keys().filter(|id| differs(id)).map(ToString::to_string).collect();
    let added = results.iter().map(id_of).enumerate().filter(|(_, id)| differs(id));
    let added = added.map(|(index, id)| (index, id.to_owned())).collect();
    Ok(arguments.respond(state(results), removed, added, results.len())?)
}

fn hashes(objects: &[Value]) -> Hashes<'_> {
    objects
        .iter()
        .map(|object| (id_of(object), hash(&object.to_string())))
        .collect()
}

pub(crate) fn id_of(object: &Value) -> &str {
    object.get("id").and_then(Value::as_str).unwrap_or_default()
}

pub(crate) fn hash(text: &str) -> String {
    format!("{:.12}", blake3::hash(text.as_bytes()).to_hex().as_str())
}

/// A checksum follows the list, so that a truncated state is not taken for a shorter list.
fn encode(hashes: &Hashes<'_>) -> String {
    let list = Vec::from_iter(hashes.iter().map(|(id, hash)| format!("{id}:{hash}"))).join(".");
    format!("{list}.{}", hash(&list))
}

fn decode<'a>(text: &'a str, current: &'a [Value]) -> Result<Hashes<'a>, MethodError> {
    match text.rsplit_once('.') {
        Some((list, checksum)) if list.len() <= STATE_BYTES_MAX && hash(list) == checksum => {
            let entries = list.split('.').filter_map(|entry| entry.split_once(':'));
            Ok(entries.map(|(id, hash)| (id, hash.to_owned())).collect())
        }
        None if text == state(current) => Ok(hashes(current)),
        _ => Err(MethodError::new("cannotCalculateChanges")),
    }
}

pub(crate) const LISTED_MAX: usize = 200;
const STATE_BYTES_MAX: usize = 256 << 10;
