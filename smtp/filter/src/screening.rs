//! The checks that need no content: allow and block lists, DNS lists, greylisting and reputation.

use std::net::IpAddr;

use core_types::Address;
use directory::Account;
use mailauth::Results;
use mailstore::DeliverTo;
use smtp_proto::Reply;
use spam::Rule;

/// The sending side of an inbound transaction.
#[derive(Clone, Debug)]
pub struct Client {
    /// Its address.
    pub address: IpAddr,
    /// Its HELO name.
    pub hello: String,
    /// MAIL FROM.
    pub sender: Option<Address>,
    /// It skips greylisting, reputation and DNS lists: an exempt network, or LMTP.
    pub is_exempt: bool,
}

/// The list entry that decides for a recipient, described for the trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listed {
    /// The sender is allowed.
    Allowed(String),
    /// The sender is blocked.
    Blocked(String),
}

/// A refusal and its cause.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// `block_list`, `dns_list`, `greylist` or `reputation`.
    pub stage: &'static str,
    /// The 4xx or 5xx reply.
    pub reply: Reply,
}

/// One node's screening, with the soft state that it shares with its site.
#[derive(Clone)]
pub struct Screening {}

impl Screening {
    /// At RCPT, for a recipient that exists.
    pub async fn check_recipient(&self, _client: &Client, _to: &Address, _accounts: &[Account]) -> Result<(), Refusal> {
        Ok(())
    }

    /// After DATA: the entry that decides for one account, or for an address without accounts.
    pub async fn listed(
        &self,
        _client: &Client,
        _author: Option<&str>,
        _results: Option<&Results>,
        _to: &Address,
        _account: Option<&Account>,
    ) -> Option<Listed> {
        None
    }

    /// After DATA, unless every recipient allows the sender: the rules of DNS lists, URI lists and reputation, or
    /// the greylisting that had to wait for DKIM.
    pub async fn check_message(
        &self,
        _client: &Client,
        _to: &[DeliverTo],
        _results: Option<&Results>,
        _link_hosts: &[String],
    ) -> Result<Vec<Rule>, Refusal> {
        Ok(Vec::new())
    }

    /// Adds an inbound message to the sender's history.
    pub fn record(&self, _client: &Client, _results: Option<&Results>, _is_spam: bool) {}

    /// Notes that a user wrote to these addresses, which makes them known.
    pub fn record_outbound(&self, _to: &[Address]) {}
}
