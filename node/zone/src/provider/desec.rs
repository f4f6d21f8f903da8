//! deSEC's API v1: RRsets, changed in atomic batches.

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::json;

use super::http::Http;
use super::{Api, Change, Listing, UpdateError};

pub(super) const ENDPOINT: &str = "https://desec.io/api/v1";
const TTL_MAX: u32 = 86400;

pub(super) struct Desec {
    http: Http,
    path: String,
    ttl_min: u32,
}

#[derive(Deserialize)]
struct Zone {
    minimum_ttl: u32,
}

#[derive(Deserialize)]
struct RecordSet {
    name: String,
    r#type: String,
    ttl: u32,
    records: Vec<String>,
}

impl Desec {
    pub(super) fn new(mut http: Http, zone: &str) -> Self {
        http.scheme = "Token";
        Self {
            http,
            path: format!("/domains/{zone}/"),
            ttl_min: 0,
        }
    }
}

#[async_trait]
impl Api for Desec {
    async fn list(&mut self, zone: &mut Listing) -> Result<(), UpdateError> {
        self.ttl_min = self.http.get::<Zone>(&self.path).await?.minimum_ttl;
        for set in self
            .http
            .get_linked::<RecordSet>(&format!("{}rrsets/", self.path), "cursor=")
            .await?
        {
            zone.add_set(&set.name, &set.r#type, set.ttl, set.records);
        }
        Ok(())
    }

    async fn apply(&self, changes: &[Change]) -> Result<(), UpdateError> {
        // An RRset without records is deleted.
        let set = |change: &Change| {
            json!({
                "subname": change.relative.trim_matches('@'),
                "type": change.kind.to_string(),
                "ttl": change.ttl.max(self.ttl_min).min(TTL_MAX),
                "records": change.values(),
            })
        };
        let body = changes.iter().map(set).collect();
        self.http
            .call("PUT", &format!("{}rrsets/", self.path), body)
            .await
            .map(drop)
    }

    fn ttl_min(&self) -> u32 {
        self.ttl_min
    }
}
