//! The records that a feature needs published in DNS.

use async_trait::async_trait;
use core_types::Domain;

use crate::RecordType;

/// A record to publish.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ZoneRecord {
    /// The full name in lower-case ASCII, without the final dot.
    pub name: String,
    /// The record type.
    pub kind: RecordType,
    /// The data as in a zone file, except that a TXT record is its plain text: not quoted and not split.
    pub value: String,
    /// One sentence for the administrator: why the record matters.
    pub purpose: String,
}

/// A feature that needs records in DNS, such as DKIM.
#[async_trait]
pub trait RecordSource: Send + Sync {
    /// The records that `domain` needs now. Reads only local state, so that a lone node can answer.
    ///
    /// # Errors
    /// A description of why the state cannot be read.
    async fn records(&self, domain: &Domain) -> Result<Vec<ZoneRecord>, String>;
}
