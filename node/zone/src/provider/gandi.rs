//! Gandi's LiveDNS API v5: one request for each RRset.

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::{Value, json};

use super::http::Http;
use super::{Api, Change, Listing, UpdateError};

pub(super) const ENDPOINT: &str = "https://api.gandi.net/v5/livedns";

pub(super) struct Gandi {
    http: Http,
    path: String,
}

#[derive(Deserialize)]
struct RecordSet {
    rrset_name: String,
    rrset_type: String,
    rrset_ttl: Option<u32>,
    rrset_values: Vec<String>,
}

impl Gandi {
    pub(super) fn new(http: Http, zone: &str) -> Self {
        Self {
            http,
            path: format!("/domains/{zone}/records"),
        }
    }
}

#[async_trait]
impl Api for Gandi {
    async fn list(&mut self, zone: &mut Listing) -> Result<(), UpdateError> {
        for set in self.http.get_linked::<RecordSet>(&self.path, "page=1").await? {
            let ttl = set.rrset_ttl.unwrap_or(crate::plan::LONG_TTL);
            zone.add_set(&zone.absolute(&set.rrset_name), &set.rrset_type, ttl, set.rrset_values);
        }
        Ok(())
    }

    async fn apply(&self, changes: &[Change]) -> Result<(), UpdateError> {
        for change in changes {
            let (method, body) = match change.values().as_slice() {
                [] => ("DELETE", Value::Null),
                values => ("PUT", json!({ "rrset_ttl": change.ttl, "rrset_values": values })),
            };
            let path = format!("{}/{}/{}", self.path, change.relative, change.kind);
            self.http.call(method, &path, body).await?;
        }
        Ok(())
    }

    fn ttl_min(&self) -> u32 {
        300
    }
}
