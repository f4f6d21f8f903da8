//! Remembers the rights that `config export` and `config apply` have seen, so that an older file cannot bring one back.
//!
//! No revocation has to report here: a right that is remembered and absent has ended, in whichever way.
//! Not here: which keys of the file are rights (crate `admin_ctl`).

use std::collections::{BTreeMap, BTreeSet};

use admin_api::configured::{ConfiguredRights, DIGEST_LENGTH, DIGESTS_PER_REQUEST};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use directory::{Directory, RecordError, RecordType};
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::request::context::Context;
use crate::request::json::{Answer, Body};

/// The digests that start with two digits, which are the record's name. The oldest come first.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Shard {
    held: Vec<String>,
    ended_by_file: Vec<String>,
}

impl RecordType for Shard {
    const KIND: &'static str = "configured-rights";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Shard {
    fn note(&mut self, rights: &ConfiguredRights) {
        move_to(&mut self.held, &mut self.ended_by_file, &rights.held);
        move_to(&mut self.ended_by_file, &mut self.held, &rights.ended_by_file);

        let excess = (self.held.len() + self.ended_by_file.len()).saturating_sub(SHARD_DIGESTS_MAX);
        let of_ended = excess.min(self.ended_by_file.len());
        self.ended_by_file.drain(..of_ended);
        self.held.drain(..excess - of_ended);
    }
}

pub(crate) async fn find(State(context): State<Context>, Body(held): Body<Vec<String>>) -> Answer<ConfiguredRights> {
    let asked = ConfiguredRights {
        held,
        ..ConfiguredRights::default()
    };
    check(&asked)?;

    let mut found = ConfiguredRights::default();
    for (name, asked) in by_shard(&asked) {
        let shard = context
            .store
            .directory()
            .load::<Shard>(&Scope::Cluster, &name)
            .await?
            .value;
        let asked = BTreeSet::from_iter(asked.held);
        found
            .held
            .extend(shard.held.into_iter().filter(|it| asked.contains(it)));
        found
            .ended_by_file
            .extend(shard.ended_by_file.into_iter().filter(|it| asked.contains(it)));
    }
    Ok(Json(found))
}

pub(crate) async fn note(State(context): State<Context>, Body(rights): Body<ConfiguredRights>) -> Answer<()> {
    check(&rights)?;
    remember(context.store.directory(), &rights).await?;
    Ok(Json(()))
}

/// Writes only the records that change.
pub(crate) async fn remember(directory: &Directory, rights: &ConfiguredRights) -> Result<(), RecordError> {
    let shards = by_shard(rights);
    let attempt = || async {
        let mut changes = Vec::new();
        let mut bytes = 0;
        for (name, rights) in &shards {
            let mut record = directory.load::<Shard>(&Scope::Cluster, name).await?;
            let before = record.value.clone();
            record.value.note(rights);
            if record.value == before {
                continue;
            }

            let change = record.change(Scope::Cluster)?;
            bytes += change.value.as_ref().map_or(0, Vec::len);
            changes.push(change);
            if bytes >= OP_BYTES {
                directory.change_records(std::mem::take(&mut changes)).await?;
                bytes = 0;
            }
        }
        if !changes.is_empty() {
            directory.change_records(changes).await?;
        }
        Ok(())
    };
    directory.retry(|| Box::pin(attempt())).await
}

fn check(rights: &ConfiguredRights) -> Result<(), AdminError> {
    let is_digest = |text: &String| text.len() == DIGEST_LENGTH && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_valid = rights.held.len() + rights.ended_by_file.len() <= DIGESTS_PER_REQUEST
        && rights.held.iter().chain(&rights.ended_by_file).all(is_digest);
    let text = format!("send at most {DIGESTS_PER_REQUEST} digests of {DIGEST_LENGTH} hexadecimal digits");
    is_valid.then_some(()).ok_or_else(|| AdminError::new(Kind::Usage, text))
}

fn by_shard(rights: &ConfiguredRights) -> BTreeMap<String, ConfiguredRights> {
    let mut shards = BTreeMap::<String, ConfiguredRights>::new();
    for digest in &rights.held {
        shards
            .entry(format!("{digest:.2}"))
            .or_default()
            .held
            .push(digest.clone());
    }
    for digest in &rights.ended_by_file {
        shards
            .entry(format!("{digest:.2}"))
            .or_default()
            .ended_by_file
            .push(digest.clone());
    }
    shards
}

fn move_to(target: &mut Vec<String>, other: &mut Vec<String>, digests: &[String]) {
    let mut new = BTreeSet::from_iter(digests);
    other.retain(|digest| !new.contains(digest));
    for digest in target.iter() {
        new.remove(digest);
    }
    target.extend(new.into_iter().cloned());
}

/// At 19 bytes each they fit a record. All records together hold 800,000, and then forget the oldest.
const SHARD_DIGESTS_MAX: usize = 3200;
const OP_BYTES: usize = 256 * 1024;
