//! The interface to SMTP submission, for front ends that must not import it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use async_trait::async_trait;
use core_types::BlobId;
use directory::Login;
use mailstore::{AccountMail, MessageBytes, StoreError};
use serde::{Deserialize, Serialize};
use smtp_proto::Reply;

use crate::{Deposit, Part};

/// Runs a transaction of SMTP submission without a connection.
#[async_trait]
pub trait Submitter: Send + Sync {
    /// Checks the transaction, and calls [`Deposit::commit`] in place of delivery. A refused recipient refuses it all.
    async fn submit(&self, transaction: Transaction<'_>, deposit: &mut Deposit) -> Result<(), Rejection>;

    /// Brings a delayed message's entries up to date with today's rights and routes. Returns whether that changed them.
    async fn revise(&self, _mail: &AccountMail, _blob: BlobId, _parts: &mut Vec<Part>) -> Result<bool, StoreError> {
        Ok(false)
    }
}

/// What an SMTP client would send.
#[derive(Clone, Copy)]
pub struct Transaction<'a> {
    /// The user.
    pub login: &'a Login,
    /// The client's address.
    pub peer: IpAddr,
    /// The sender and the recipients, unchecked.
    pub envelope: &'a Envelope,
    /// The message.
    pub message: &'a MessageBytes,
}

/// The SMTP envelope, as in RFC 8621 7.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Envelope {
    /// MAIL FROM. An empty address is the null sender.
    pub mail_from: EnvelopeAddress,
    /// RCPT TO.
    pub rcpt_to: Vec<EnvelopeAddress>,
}

/// The arguments of MAIL or RCPT.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnvelopeAddress {
    /// The address, without angle brackets.
    pub email: String,
    /// The ESMTP parameters, without xtext encoding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parameters: Option<BTreeMap<String, Option<String>>>,
}

/// Why a message was not accepted.
#[derive(Debug)]
pub enum Rejection {
    /// The reply to MAIL.
    Sender(Reply),
    /// The refused addresses, with the replies to RCPT.
    Recipients(Vec<(String, Reply)>),
    /// The user may not use an address in the From field.
    Author(Reply),
    /// Any other reply to the message.
    Message(Reply),
    /// The store failed. After [`StoreError::Unknown`], the message may be in the outbox.
    Store(StoreError),
}

impl From<StoreError> for Rejection {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}
