//! Replaces a zone's key by a double-signature rollover (RFC 6781), with the intervals of RFC 7583.
//!
//! 1. The new key joins the DNSKEY RRset, and both keys sign everything.
//! 2. When no cache can lack the new key, the parent is to replace the DS record. CDS and CDNSKEY ask for it (RFC 7344).
//! 3. When the old DS record has left the parent and all caches, the old key is deleted.
//!
//! The directory's leader takes the steps. Not here: nodes that miss them (`outdated`).

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_api::dns::DnsFinding;
use admin_api::values::format_time;
use admin_api::{Check, HealthCode, KeyKind, KeyStatus};
use admin_error::{AdminError, Kind};
use core_types::{Domain, GroupId};
use serde::{Deserialize, Serialize};
use state::records::Scope;

use crate::Zones;
use crate::authority::Key;
use crate::parent::{self, ASSUMED_TTL, ParentDs};
use crate::plan::LONG_TTL;
use crate::record::plain;
use crate::stored::{LocalDomain, OwnRecords, Snapshot, ZoneSettings};
use crate::workers::INTERVAL;

/// Until all nodes serve a change. Like all times here, it is in seconds.
const NODE_PROPAGATION: u32 = 300;
/// Until all name servers of the parent serve a change, including those that were not asked.
const PARENT_PROPAGATION: u32 = 3600;
/// Between two queries to the parent.
const POLL_SECONDS: u32 = 300;

/// A rollover in progress.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Rollover {
    /// The new key.
    pub(crate) key: String,
    /// When no cache can lack the new key.
    ready_at: Option<u32>,
    /// That time has passed, and the parent should have the new key's DS record.
    pub(crate) is_ready: bool,
    /// The longest TTL of the old DS record; `None` if the parent never showed that record.
    ds_ttl: Option<u32>,
    /// The longest TTL in the zone.
    zone_ttl: u32,
    /// When the old key is deleted; `None` while the parent relies on it.
    removal_at: Option<u32>,
    /// The new key has leaked too, so another rollover follows.
    repeats: bool,
}

impl Rollover {
    /// Whether the zone has CDS and CDNSKEY records. Without a DS record they would have a registry switch DNSSEC on.
    pub(crate) fn asks_parent(&self) -> bool {
        self.is_ready && self.ds_ttl.is_some()
    }

    fn waits_for_parent(&self) -> bool {
        self.is_ready && self.removal_at.is_none()
    }
}

/// Begins a rollover. One that is in progress goes on, unless its new key `has_leaked`.
pub(crate) fn begin(settings: &mut ZoneSettings, has_leaked: bool) -> Result<(), String> {
    match &mut settings.rollover {
        Some(_) if !has_leaked => {}
        // The parent may have its DS record already.
        Some(rollover) if rollover.is_ready => rollover.repeats = true,
        slot => {
            *slot = Some(Rollover {
                key: Key::generate()?,
                ..Rollover::default()
            });
        }
    }
    Ok(())
}

/// Takes the steps that are due. Without an answer of the parent, the old key stays.
fn advance(local: &mut LocalDomain, parent: Option<&ParentDs>, now: u32) -> Result<(), String> {
    let (apex, settings) = (local.apex(), &mut local.settings);
    let (Some(old), Some(rollover)) = (&settings.key, &mut settings.rollover) else {
        return Ok(());
    };
    let ttls = local.own.iter().filter_map(|record| record.ttl);
    rollover.zone_ttl = ttls.fold(rollover.zone_ttl.max(LONG_TTL), u32::max);
    // RFC 7583: IpubC = DprpC + TTLkey.
    let ready_at = now.saturating_add(NODE_PROPAGATION + LONG_TTL);
    rollover.is_ready |= now >= *rollover.ready_at.get_or_insert(ready_at);
    let Some(parent) = parent else { return Ok(()) };
    let has = |key: &str| Key::load(key, &apex).is_ok_and(|key| parent.has(&apex, &key));
    if has(old) {
        rollover.ds_ttl = rollover.ds_ttl.max(Some(parent.ttl));
    }
    // After a typing error at the registrar, the old DS record may be put back.
    let is_mistyped = rollover.ds_ttl.is_some() && !parent.records.is_empty() && !has(&rollover.key);
    if !rollover.is_ready || has(old) || is_mistyped {
        rollover.removal_at = None;
        return Ok(());
    }
    // RFC 7583: Iret = DprpP + TTLds. Until now, a node that was cut off may have signed with the old key alone.
    let ttl = rollover.ds_ttl.unwrap_or(ASSUMED_TTL).max(rollover.zone_ttl);
    let removal_at = now.saturating_add(PARENT_PROPAGATION).saturating_add(ttl);
    if now >= *rollover.removal_at.get_or_insert(removal_at) {
        let repeats = rollover.repeats;
        settings.key = settings.rollover.take().map(|rollover| rollover.key);
        if repeats {
            begin(settings, false)?;
        }
    }
    Ok(())
}

/// Advances all rollovers while this node leads the directory.
pub(crate) async fn run(zones: Arc<Zones>) {
    let worker = zones.cluster.workers.register("dnssec-rollover");
    // When each rollover was last looked at, by its new key.
    let mut polled: BTreeMap<String, u32> = BTreeMap::new();
    loop {
        worker.tick(INTERVAL).await;
        let Some(snapshot) = zones.snapshot() else { continue };
        let before = std::mem::take(&mut polled);
        for (domain, local) in &snapshot.domains {
            let Some(rollover) = &local.settings.rollover else {
                continue;
            };
            let Some(now) = leader_time(&zones) else { break };
            let last = before.get(&rollover.key).copied();
            let recent = last.filter(|last| now.abs_diff(*last) < POLL_SECONDS);
            polled.insert(rollover.key.clone(), recent.unwrap_or(now));
            if recent.is_none() {
                let run = worker.start();
                if let Err(error) = step(&zones, domain, local.clone(), now).await {
                    run.fail(&error);
                }
            }
        }
    }
}

/// The time, if this node leads the directory and most clocks agree with its own. A wrong one would shorten the waits.
fn leader_time(zones: &Zones) -> Option<u32> {
    let now = zones.cluster.clock.now().seconds();
    let (skews, known) = zones.cluster.clocks.skews();
    (cluster::leads(&zones.cluster.groups, GroupId::DIRECTORY) && 2 * skews.len() <= known).then_some(now)
}

async fn step(zones: &Zones, domain: &Domain, mut local: LocalDomain, now: u32) -> Result<(), AdminError> {
    let (directory, scope) = (zones.directory(), Scope::Domain(domain.clone()));
    let failed = |why: String| AdminError::new(Kind::Failed, why);
    let mut stored = directory.load::<ZoneSettings>(&scope, "").await?;
    local.settings = stored.value.clone();
    local.own = directory.load::<OwnRecords>(&scope, "").await?.value.records;
    let parent = parent::ds_records(zones, &local.apex()).await;
    advance(&mut local, parent.as_ref().ok(), now).map_err(failed)?;
    if local.settings != stored.value {
        let next = next_step(&local);
        stored.value = local.settings;
        directory.save(&scope, stored).await?;
        tracing::info!(%domain, next, "DNSSEC key rollover advanced");
    }
    parent.map(drop).map_err(failed)
}

/// The row of `key list`; `None` without a key.
pub(crate) fn status(domain: &Domain, local: &LocalDomain) -> Option<KeyStatus> {
    let key = Key::load(local.settings.key.as_deref()?, &local.apex());
    Some(KeyStatus {
        kind: KeyKind::Dnssec,
        name: domain.to_string(),
        id: key.map_or_else(|_| "corrupt".to_owned(), |key| key.ds.key_tag().to_string()),
        since: None,
        rotating: local.settings.rollover.is_some(),
        next_step: next_step(local),
    })
}

fn next_step(local: &LocalDomain) -> Option<String> {
    let (rollover, apex) = (local.settings.rollover.as_ref()?, local.apex());
    let time = |seconds: u32| format_time(u64::from(seconds) * 1000);
    let step = match (rollover.removal_at, rollover.ready_at) {
        (Some(at), _) => format!("wait: the old key is deleted at {}", time(at)),
        _ if rollover.is_ready => {
            let (zone, ds) = (plain(&apex), Key::load(&rollover.key, &apex).ok()?.ds);
            format!("at the registrar or parent zone, replace the DS record of {zone} with {ds}")
        }
        (_, Some(at)) => format!("wait: the new DS record is shown at {}", time(at)),
        (_, None) => "wait: the new DS record is shown in about an hour".to_owned(),
    };
    Some(
        step + if rollover.repeats {
            "; another rollover follows"
        } else {
            ""
        },
    )
}

/// A warning for each rollover that waits for the administrator.
pub(crate) fn checks(snapshot: &Snapshot) -> Vec<Check> {
    let waits = |local: &&LocalDomain| local.settings.rollover.as_ref().is_some_and(Rollover::waits_for_parent);
    let steps = snapshot.domains.values().filter(waits).filter_map(next_step);
    let check = |step| HealthCode::DnssecDsPending.check(format!("a DNSSEC key rollover is waiting: {step}."));
    steps.map(check).collect()
}

/// During a rollover, the DS record of either key validates the zone.
pub(crate) fn accept_either_ds(local: &LocalDomain, findings: &mut [DnsFinding]) {
    let zone = plain(&local.apex());
    for finding in findings
        .iter_mut()
        .filter(|one| one.required && one.kind == "DS" && one.name == zone)
    {
        if local
            .keys()
            .iter()
            .any(|key| finding.found.contains(&key.ds.to_string()))
        {
            finding.required = false;
            finding.why = "It is for the other key of a rollover: see `everpost key list`.".to_owned();
        }
    }
}

#[cfg(test)]
mod tests {
    use admin_api::dns::OwnRecord;

    use super::*;
    use crate::testing::{name, snapshot};

    const HOUR: u32 = 3600;
    const DAY: u32 = 24 * HOUR;

    /// A zone whose rollover has just begun, with its old and its new key.
    fn rolling() -> (LocalDomain, String, String) {
        let mut local = snapshot(&["a.test"]).domains.into_values().next().unwrap();
        let old = Key::generate().unwrap();
        local.settings.key = Some(old.clone());
        begin(&mut local.settings, false).unwrap();
        let new = local.settings.rollover.clone().unwrap().key;
        (local, old, new)
    }

    /// The state after a look at a parent that has the DS records of these keys, with a TTL of a day.
    fn after(local: &mut LocalDomain, now: u32, keys: Option<&[&String]>) -> &'static str {
        let parent = keys.map(|keys| ParentDs {
            records: keys
                .iter()
                .map(|key| Key::load(key, &name("a.test")).unwrap().ds)
                .collect(),
            ttl: DAY,
        });
        advance(local, parent.as_ref(), now).unwrap();
        match &local.settings.rollover {
            None => "done",
            Some(rollover) if rollover.waits_for_parent() => "ready",
            Some(rollover) if rollover.is_ready => "retired",
            Some(_) => "published",
        }
    }

    #[test]
    fn the_old_key_stays_until_its_ds_record_has_left_the_parent_and_the_caches() {
        let (mut local, old, new) = rolling();
        let mistyped = Key::generate().unwrap();
        let steps: [(u32, Option<&[&String]>, &str); 11] = [
            (0, Some(&[&old]), "published"),
            (HOUR + 299, Some(&[&old]), "published"),
            (HOUR + 300, Some(&[&old]), "ready"),
            (10 * DAY, Some(&[&old, &new]), "ready"),
            (20 * DAY, Some(&[&mistyped]), "ready"),
            (30 * DAY, Some(&[&new]), "retired"),
            (40 * DAY, Some(&[&old]), "ready"),
            (50 * DAY, Some(&[&new]), "retired"),
            (51 * DAY + HOUR - 1, Some(&[&new]), "retired"),
            (51 * DAY + HOUR, None, "retired"),
            (51 * DAY + HOUR, Some(&[&new]), "done"),
        ];
        for (now, parent, expected) in steps {
            assert_eq!(after(&mut local, now, parent), expected, "{now}");
            let wanted = if expected == "published" { &old } else { &new };
            assert_eq!(local.settings.parent_key(), Some(wanted.as_str()), "{now}");
            assert_eq!(local.keys().len(), if expected == "done" { 1 } else { 2 });
        }
    }

    #[test]
    fn a_zone_without_a_ds_record_asks_for_none_and_waits_for_its_longest_ttl() {
        let (mut local, ..) = rolling();
        local.own.push(OwnRecord {
            name: "www.a.test".to_owned(),
            kind: "A".to_owned(),
            value: "192.0.2.1".to_owned(),
            ttl: Some(7 * DAY),
        });
        assert_eq!(after(&mut local, 0, Some(&[])), "published");
        local.own.clear();
        assert_eq!(after(&mut local, DAY, Some(&[])), "retired");
        assert!(!local.settings.rollover.as_ref().unwrap().asks_parent());
        assert_eq!(after(&mut local, 8 * DAY, Some(&[])), "retired");
        assert_eq!(after(&mut local, 9 * DAY, Some(&[])), "done");
    }

    #[test]
    fn a_new_key_that_has_leaked_is_replaced_too() {
        let (mut local, old, first) = rolling();
        let begin_again = |local: &mut LocalDomain, has_leaked| {
            begin(&mut local.settings, has_leaked).unwrap();
            local.settings.rollover.clone().unwrap().key
        };
        assert_eq!(begin_again(&mut local, false), first);
        let second = begin_again(&mut local, true);
        assert_ne!(second, first);
        after(&mut local, 0, Some(&[&old]));
        assert_eq!(after(&mut local, DAY, Some(&[&second])), "retired");
        assert_eq!(begin_again(&mut local, true), second);
        assert_eq!(after(&mut local, 3 * DAY, Some(&[&second])), "published");
        assert_eq!(local.settings.key, Some(second));
    }
}
