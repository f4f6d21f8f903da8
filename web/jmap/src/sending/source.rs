//! The Email that is submitted, or answered with a receipt.

use std::collections::BTreeSet;

use core_types::limits::SMTP_RECIPIENTS_MAX;
use core_types::{Address, BlobId, Flags};
use jmap_proto::SetError;
use mailstore::{AccountMail, MessageBytes, Rights};
use outbox::{Envelope, EnvelopeAddress};
use serde_json::json;

use crate::{Call, Error};

/// The fields that are read.
const FIELDS: &[&str] = &[
    "from",
    "sender",
    "to",
    "cc",
    "bcc",
    "subject",
    "message-id",
    "return-path",
    "content-type",
    "original-recipient",
    "disposition-notification-to",
    "disposition-notification-options",
];
/// Their size together. It holds [`SMTP_RECIPIENTS_MAX`] addresses with long names.
const FIELDS_BYTES_MAX: usize = 512 * SMTP_RECIPIENTS_MAX;

pub(super) struct Source {
    pub(super) blob: BlobId,
    pub(super) bytes: MessageBytes,
    pub(super) thread_id: String,
    pub(super) flags: Flags,
    pub(super) may_set_keywords: bool,
    fields: Vec<u8>,
}

impl Source {
    pub(super) async fn find(call: &Call, mail: &AccountMail, id: &str) -> Result<Option<Self>, SetError> {
        match Self::read(call, mail, id).await? {
            Some(source) if source.fields.len() > FIELDS_BYTES_MAX => {
                Err(SetError::new("invalidEmail").describe("the address fields and the subject are too long"))
            }
            found => Ok(found),
        }
    }

    /// The value of the first field of this name.
    pub(super) fn field(&self, name: &str) -> Option<String> {
        mime::fields(&self.fields)
            .find(|field| field.is(name))
            .map(|field| unfolded(field.value))
    }

    /// The addresses in all fields of these names, each once. Malformed ones are included, to be reported.
    pub(super) fn addresses(&self, names: &[&str]) -> Vec<String> {
        let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
        let fields = mime::fields(&self.fields).filter(|field| names.iter().any(|name| field.is(name)));
        for item in fields.flat_map(|field| mime::parse_address_list(&mime::unfold(field.value), FIELDS_BYTES_MAX)) {
            let mime::Address::Mailbox { mailbox, host, .. } = item else {
                continue;
            };
            let (mailbox, host) = (String::from_utf8_lossy(&mailbox), String::from_utf8_lossy(&host));
            let quoted = format!("\"{}\"@{host}", mailbox.replace('\\', "\\\\").replace('"', "\\\""));
            let address = match Address::parse(&quoted) {
                Ok(address) => address.to_string(),
                Err(_) if host.is_empty() => mailbox.into_owned(),
                Err(_) => format!("{mailbox}@{host}"),
            };
            if seen.insert(address.to_lowercase()) {
                all.push(address);
            }
        }
        all
    }

    async fn read(call: &Call, mail: &AccountMail, id: &str) -> Result<Option<Self>, Error> {
        let snapshot = call.context.emails.snapshot(mail).await?;
        let Some(email) = emails::parse_email_id(id).and_then(|id| snapshot.email(id)) else {
            return Ok(None);
        };
        crate::blob::reserve_buffers(email.row.size).await?;
        let (structure, bytes) = (mail.structure(&email.row).await?, mail.open(&email.row).await?);
        let header = bytes
            .read_all(0..structure.root().map_or(0, |root| root.body_start))
            .await?;
        let threads = snapshot.threads_by_email(&[email.id]).await?;
        let permissions = mail.permissions().await?;
        let may_write = |mailbox| permissions.rights(mailbox).contains(Rights::WRITE);
        Ok(Some(Self {
            fields: call
                .context
                .blocking(move || mime::header_fields(&header, FIELDS, false))
                .await,
            blob: email.row.blob,
            bytes,
            thread_id: threads.iter().map(ToString::to_string).collect(),
            may_set_keywords: email.mailboxes().into_iter().all(may_write),
            flags: email.flags,
        }))
    }
}

/// The id of the only Email with this Message-ID.
pub(super) async fn by_message_id(call: &mut Call, account_id: &str, message_id: &str) -> Option<String> {
    let id = String::from_utf8_lossy(mime::message_ids(message_id.as_bytes()).next()?);
    let filter = json!({"header": ["Message-ID", format!("<{}>", id.trim_matches(['<', '>']))]});
    let found = super::invoke(
        call,
        "Email/query",
        json!({"accountId": account_id, "filter": filter, "limit": 2}),
    )
    .await;
    match found.ok()?.get("ids")?.as_array()?.as_slice() {
        [only] => only.as_str().map(str::to_owned),
        _ => None,
    }
}

/// An envelope without parameters.
pub(super) fn plain_envelope(sender: String, recipients: Vec<String>) -> Envelope {
    let plain = |email| EnvelopeAddress {
        email,
        parameters: None,
    };
    Envelope {
        mail_from: plain(sender),
        rcpt_to: recipients.into_iter().map(plain).collect(),
    }
}

pub(super) fn unfolded(value: &[u8]) -> String {
    String::from_utf8_lossy(&mime::unfold(value)).trim().to_owned()
}
