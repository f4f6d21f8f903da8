//! Cloudflare's API v4: single records, changed in atomic batches.

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::http::{Http, decode, join_fields, split_fields};
use super::{Api, Change, Listing, Row, UpdateError};
use crate::record::plain;

pub(super) const ENDPOINT: &str = "https://api.cloudflare.com/client/v4";
/// The TTL that stands for Cloudflare's own choice. Every proxied record has it.
const TTL_AUTOMATIC: u32 = 1;
const TTL_MAX: u32 = 86400;
/// RRsets in one batch, whose size Cloudflare limits.
const BATCH_SETS_MAX: usize = 40;

pub(super) struct Cloudflare {
    http: Http,
    path: String,
}

#[derive(Deserialize)]
struct Page<T> {
    result: Vec<T>,
    result_info: PageInfo,
}

#[derive(Deserialize)]
struct PageInfo {
    total_pages: u32,
}

#[derive(Deserialize)]
struct Zone {
    id: String,
    #[serde(default)]
    status: String,
}

#[derive(Deserialize)]
struct Record {
    id: String,
    name: String,
    r#type: String,
    ttl: u32,
    #[serde(flatten)]
    rest: Value,
}

#[derive(Deserialize)]
struct Outcome {
    success: bool,
}

impl Cloudflare {
    pub(super) fn new(http: Http) -> Self {
        Self {
            http,
            path: String::new(),
        }
    }
}

#[async_trait]
impl Api for Cloudflare {
    async fn list(&mut self, zone: &mut Listing) -> Result<(), UpdateError> {
        let zones: Page<Zone> = self.http.get(&format!("/zones?name={}", plain(&zone.apex))).await?;
        self.path = format!("/zones/{}/dns_records", serving_zone(&zones.result)?.id);
        for number in 1.. {
            let page: Page<Record> = self
                .http
                .get(&format!("{}?per_page=500&page={number}", self.path))
                .await?;
            for Record {
                id,
                name,
                r#type: kind,
                ttl,
                rest,
            } in page.result
            {
                // Email Routing locks its records, and a batch that touches one fails.
                if rest.pointer("/meta/read_only") == Some(&Value::Bool(true)) {
                    zone.special.extend(Listing::key(&name, &kind));
                    continue;
                }
                let names = fields(&kind);
                let data = rest.get("data").filter(|_| !names.contains(&"content"));
                let value = join_fields(&kind, data.unwrap_or(&rest), names);
                // The proxy passes no mail, so a record of the cluster is then patched as one with too long a TTL.
                let ttl = if ttl == TTL_AUTOMATIC { u32::MAX } else { ttl };
                zone.add(
                    &name,
                    &kind,
                    Row {
                        id,
                        ttl,
                        value,
                        ..Row::default()
                    },
                );
            }
            if number >= page.result_info.total_pages {
                break;
            }
        }
        Ok(())
    }

    async fn apply(&self, changes: &[Change]) -> Result<(), UpdateError> {
        for batch in changes.chunks(BATCH_SETS_MAX) {
            let (mut deletes, mut patches, mut posts) = (Vec::new(), Vec::new(), Vec::new());
            for change in batch {
                let ttl = change.ttl.min(TTL_MAX);
                deletes.extend(change.removed.iter().map(|row| json!({ "id": row.id })));
                patches.extend(
                    change
                        .retimed
                        .iter()
                        .map(|row| json!({ "id": row.id, "ttl": ttl, "proxied": false })),
                );
                posts.extend(change.added.iter().map(|value| record(change, ttl, value)));
            }
            let body = json!({ "deletes": deletes, "patches": patches, "posts": posts });
            let response = self.http.call("POST", &format!("{}/batch", self.path), body).await?;
            if !decode::<Outcome>(&response)?.success {
                return Err(UpdateError::Malformed);
            }
        }
        Ok(())
    }

    fn ttl_min(&self) -> u32 {
        60
    }
}

/// A token for several accounts also sees the zones that a domain has left, or is about to move to.
fn serving_zone(zones: &[Zone]) -> Result<&Zone, UpdateError> {
    let best = zones
        .iter()
        .min_by_key(|zone| (zone.status != "active", zone.status == "moved"));
    match best.ok_or(UpdateError::NoZone)? {
        zone if zone.status == "moved" => Err(
            "the domain has moved away from this zone, so nobody would see its records"
                .to_owned()
                .into(),
        ),
        zone => Ok(zone),
    }
}

fn record(change: &Change, ttl: u32, value: &str) -> Map<String, Value> {
    let kind = change.kind.to_string();
    let undotted = value
        .strip_suffix('.')
        .filter(|rest| !rest.ends_with(' '))
        .unwrap_or(value);
    let mut record = match fields(&kind) {
        ["content"] => Map::from_iter([("content".to_owned(), undotted.into())]),
        names @ [_, "content"] => split_fields(undotted, names),
        names => Map::from_iter([("data".to_owned(), split_fields(undotted, names).into())]),
    };
    let common = [
        ("name", json!(change.name)),
        ("type", json!(kind)),
        ("ttl", json!(ttl)),
        ("proxied", json!(false)),
    ];
    record.extend(common.map(|(key, value)| (key.to_owned(), value)));
    record
}

/// The fields of a type in the order of a zone file. A type without `content` has them in the object `data`.
fn fields(kind: &str) -> &'static [&'static str] {
    match kind {
        "MX" => &["priority", "content"],
        "SRV" => &["priority", "weight", "port", "target"],
        "TLSA" => &["usage", "selector", "matching_type", "certificate"],
        "CAA" => &["flags", "tag", "value"],
        "DS" => &["key_tag", "algorithm", "digest_type", "digest"],
        "SSHFP" => &["algorithm", "type", "fingerprint"],
        "HTTPS" => &["priority", "target", "value"],
        _ => &["content"],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_zone_that_serves_the_domain_is_updated() {
        let chosen = |states: &[&str]| {
            let zone = |status: &&str| Zone {
                id: (*status).to_owned(),
                status: (*status).to_owned(),
            };
            serving_zone(&Vec::from_iter(states.iter().map(zone)))
                .ok()
                .map(|zone| zone.id.clone())
        };
        assert_eq!(chosen(&["moved", "pending", "active"]).as_deref(), Some("active"));
        assert_eq!(chosen(&["moved", "pending"]).as_deref(), Some("pending"));
        assert_eq!(chosen(&["moved"]), None);
    }
}
