//! Storage policies: durability, compression and the cold tier.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the `AWS_*` variables of a node say: an access key, and the server of buckets that name none.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct S3Access {
    /// The access key ID.
    pub key_id: String,
    /// The secret access key.
    pub secret: String,
    /// The server's URL.
    pub endpoint: Option<String>,
    /// Its region.
    pub region: Option<String>,
}

impl fmt::Debug for S3Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Access").finish_non_exhaustive()
    }
}

/// A bucket with these options, unless it has its own. A folder stays as it is.
#[must_use]
pub fn with_s3_server(target: &str, endpoint: Option<&str>, region: Option<&str>) -> String {
    let mut text = target.to_owned();
    for (name, value) in [("endpoint=", endpoint), ("region=", region)] {
        let is_named = target.split(['?', '&']).any(|option| option.starts_with(name));
        if let Some(value) = value.filter(|_| target.starts_with("s3://") && !is_named) {
            let separator = if text.contains('?') { '&' } else { '?' };
            text = format!("{text}{separator}{name}{value}");
        }
    }
    text
}

/// How a domain's messages are stored. This is also the value of its `storage` record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoragePolicy {
    /// Whether local files are compressed.
    pub compression: bool,
    /// The cold tier: an absolute folder, or `s3://BUCKET/PREFIX`.
    pub tier: Option<String>,
    /// The age at which a message moves there.
    pub after_seconds: u64,
    /// The event from which that age counts.
    #[serde(default)]
    pub since: AgeSince,
    /// What happens to new mail while fewer than three nodes can store it.
    #[serde(default)]
    pub durability: Durability,
}

/// What happens to new mail while fewer than three nodes can store it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// It is accepted, and copied when the nodes return.
    #[default]
    Normal,
    /// It gets a temporary error.
    Strict,
}

/// The event from which a message's age counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum AgeSince {
    /// Its internal date.
    #[default]
    Arrival,
    /// The last time that a user read it, or else its internal date.
    Access,
}

impl Default for StoragePolicy {
    fn default() -> Self {
        Self {
            compression: true,
            tier: None,
            after_seconds: 90 * 86_400,
            since: AgeSince::Arrival,
            durability: Durability::Normal,
        }
    }
}

/// A domain with its policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DomainStorage {
    /// The domain.
    pub domain: String,
    /// Its policy.
    pub policy: StoragePolicy,
}

/// A change of a policy. Absent fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StorageChange {
    /// Whether local files are compressed.
    pub compression: Option<bool>,
    /// The cold tier, or `off`.
    pub tier: Option<String>,
    /// The age at which a message moves there.
    pub after_seconds: Option<u64>,
    /// The event from which that age counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<AgeSince>,
    /// What happens to new mail while fewer than three nodes can store it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
}

/// A request for a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StorageApply {
    /// Also read and verify every cold message.
    #[serde(default)]
    pub verify: bool,
    /// Also delete the site's objects under the replaced encryption key with this id; `none` for unencrypted ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erase_key: Option<String>,
}

/// The policies, and how far this node has applied them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageStatus {
    /// Every domain.
    pub domains: Vec<DomainStorage>,
    /// This node's last completed pass since it started.
    pub last_pass: Option<StoragePass>,
    /// Messages whose copy in the tier was found missing or corrupt.
    pub lost: u64,
}

/// The result of a pass over a node's message files. Copies of a message count once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoragePass {
    /// Counts the passes since the node started.
    pub number: u64,
    /// Messages in the cold tier after the pass.
    pub cold: u64,
    /// Their uncompressed size.
    pub cold_bytes: u64,
    /// Their number in each target, including targets that no policy names any more.
    pub cold_by_tier: BTreeMap<String, u64>,
    /// Messages that it moved to the tier.
    pub moved: u64,
    /// Messages that it brought back.
    pub recalled: u64,
    /// Local files that it compressed or decompressed.
    pub converted: u64,
    /// Cold messages that it verified.
    pub verified: u64,
    /// Objects under a replaced key that it deleted.
    #[serde(default)]
    pub erased: u64,
    /// The folders of other clusters and keys in the tiers. A pass lists them if it verifies all or erases a key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub foreign_folders: Vec<ForeignFolder>,
    /// Messages that are left for the next pass.
    pub postponed: u64,
    /// The first error. After one, the counts may be too low.
    pub error: Option<String>,
}

/// A folder in a cold tier with messages that this cluster has not written under this node's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForeignFolder {
    /// Where it is.
    pub path: String,
    /// Whether its messages are encrypted.
    pub encrypted: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_gets_only_the_options_that_it_lacks() {
        let complete = |target: &str| with_s3_server(target, Some("https://s3.example.net"), Some("eu-1"));

        assert_eq!(
            complete("s3://a/b"),
            "s3://a/b?endpoint=https://s3.example.net&region=eu-1"
        );
        assert_eq!(
            complete("s3://a?endpoint=http://own"),
            "s3://a?endpoint=http://own&region=eu-1"
        );
        assert_eq!(complete("/srv/mail"), "/srv/mail");
    }
}
