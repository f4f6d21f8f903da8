//! Test support: a DNS server in memory.
#![allow(clippy::unwrap_used, clippy::missing_panics_doc, reason = "only tests use it")]

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use core_types::Domain;
use dns::{Addresses, Answer, Dns, DnsError, MailExchanger, RData, RecordType};
use hickory_proto::rr::Name;
use hickory_proto::rr::rdata::{MX, PTR, TXT};
use parking_lot::Mutex;

/// Answers from a list of records. It never answers for a name with the label `silent`, and fails for one with `broken`.
/// A name with the label `slow` takes 3 s.
#[derive(Default)]
pub struct FakeDns {
    records: Mutex<Vec<(String, RData)>>,
    asked: Mutex<Vec<String>>,
    is_silent: AtomicBool,
}

impl FakeDns {
    /// With these records; see [`FakeDns::add`].
    #[must_use]
    pub fn with(records: &[&str]) -> Arc<Self> {
        let dns = Self::default();
        records.iter().for_each(|record| dns.add(record));
        Arc::new(dns)
    }

    /// Adds a record that is written as `NAME TYPE DATA`, without quotes.
    pub fn add(&self, record: &str) {
        let (name, rest) = record.split_once(' ').unwrap();
        let data = match rest.split_once(' ').unwrap() {
            ("TXT", text) => RData::TXT(TXT::try_new(text.as_bytes().chunks(255)).unwrap()),
            ("MX", host) => RData::MX(MX::new(10, Name::from_ascii(host).unwrap())),
            ("PTR", host) => RData::PTR(PTR(Name::from_ascii(host).unwrap())),
            (_, address) => address.parse::<IpAddr>().unwrap().into(),
        };
        self.records.lock().push((name.to_owned(), data));
    }

    /// Removes the records of a name.
    pub fn remove(&self, name: &str) {
        self.records.lock().retain(|(owner, _)| owner != name);
    }

    /// Makes it answer no question at all, or answer again.
    pub fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, Ordering::Relaxed);
    }

    /// The names that were looked up.
    pub fn asked(&self) -> Vec<String> {
        self.asked.lock().clone()
    }
}

#[async_trait]
impl Dns for FakeDns {
    async fn mail_exchangers(&self, _: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        Err(DnsError::NoSuchName)
    }

    async fn addresses(&self, _: &str) -> Result<Addresses, DnsError> {
        Err(DnsError::NoSuchName)
    }

    async fn lookup(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        self.asked.lock().push(name.to_owned());
        if self.is_silent.load(Ordering::Relaxed) || name.split('.').any(|label| label == "silent") {
            std::future::pending::<()>().await;
        }
        if name.split('.').any(|label| label == "broken") {
            return Err(DnsError::Unavailable("SERVFAIL".to_owned()));
        }
        if name.split('.').any(|label| label == "slow") {
            tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        }
        let records = self.records.lock();
        let mut named = records.iter().filter(|(owner, _)| owner == name).peekable();
        named.peek().ok_or(DnsError::NoSuchName)?;
        let records = named.map(|(_, data)| data.clone());
        Ok(Answer {
            records: records.filter(|data| data.record_type() == kind).collect(),
            ..Answer::default()
        })
    }
}
