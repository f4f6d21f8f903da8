//! IMAP URLs (RFC 5092) of messages and their parts, for CATENATE, URLFETCH and BURL.
//!
//! A URL is only ever looked up in this cluster's store. Its host is never contacted.

mod auth;
mod parse;

use std::ops::Range;

use bytes::Bytes;
use core_types::limits::HEADER_BLOCK_BYTES_MAX;
use core_types::{BoxFuture, MailboxName, Uid, UidValidity, UnixMillis};
use directory::{Account, LookupError};
use state::Refusal;
use state::rows::{MailboxRow, MessageRow};

use crate::{AccountMail, MailStore, MessageBytes, Rights, StoreError};

/// The URL of a message, or of a part of one.
pub struct ImapUrl {
    /// The login name and the host; `None` in a relative URL.
    server: Option<(String, String)>,
    /// As the user sees it; `None` for the selected mailbox.
    pub mailbox: Option<MailboxName>,
    uid_validity: Option<UidValidity>,
    uid: Uid,
    part: Vec<u32>,
    text: SectionText,
    partial: Range<u64>,
    auth: Option<UrlAuth>,
}

#[derive(Debug, PartialEq, Eq)]
enum SectionText {
    All,
    Header,
    Fields { not: bool, names: Vec<String> },
    Text,
    Mime,
}

/// RFC 4467 3.
struct UrlAuth {
    /// The URL up to the end of its access identifier.
    rump: String,
    expires: Option<UnixMillis>,
    access: AccessIdentifier,
    token: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
enum AccessIdentifier {
    /// The submission server, for this user.
    Submit(String),
    User(String),
    /// `authuser` or `anonymous`. There are no anonymous logins, so they are the same.
    Anyone,
}

/// Why a URL gives no content.
#[derive(Debug, thiserror::Error)]
pub enum UrlError {
    /// It is malformed, not authorised, or names nothing. The text is for the client.
    #[error("{0}")]
    Invalid(&'static str),
    /// It cannot be looked up now.
    #[error(transparent)]
    Store(StoreError),
}

impl From<StoreError> for UrlError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Refused(Refusal::NoSuchMailbox) => NO_MESSAGE,
            error => Self::Store(error),
        }
    }
}

impl From<LookupError> for UrlError {
    fn from(error: LookupError) -> Self {
        Self::Store(StoreError::Unavailable(error.to_string()))
    }
}

/// The bytes that a URL names.
pub struct UrlContent {
    bytes: MessageBytes,
    left: Range<u64>,
}

impl UrlContent {
    /// How many are still to be read.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.left.end - self.left.start
    }

    /// The next piece, at most a frame of the blob.
    ///
    /// # Errors
    /// As [`MessageBytes::read`].
    pub async fn read(&mut self) -> Result<Option<Bytes>, StoreError> {
        if self.left.is_empty() {
            return Ok(None);
        }
        let piece = self.bytes.read(self.left.clone()).await?;
        if piece.is_empty() {
            return Err(StoreError::Internal(
                "a message is shorter than its index says".to_owned(),
            ));
        }
        self.left.start += piece.len() as u64;
        Ok(Some(piece))
    }
}

impl ImapUrl {
    /// Whether it has an access identifier, and is therefore opened by [`MailStore::fetch_url`].
    #[must_use]
    pub fn has_urlauth(&self) -> bool {
        self.auth.is_some()
    }
}

impl AccountMail {
    /// Opens a URL without URLAUTH with the user's own rights. `mailbox` is the one that it names.
    pub fn open_url<'a>(
        &'a self,
        mailbox: &'a MailboxRow,
        url: &'a ImapUrl,
    ) -> BoxFuture<'a, Result<UrlContent, UrlError>> {
        Box::pin(async move {
            // Nothing else shows that it is not about a mailbox of the same name on another server.
            if let Some((user, host)) = &url.server {
                let names = self.store().directory().host_names().await;
                let names = names.map_err(|error| StoreError::Unavailable(error.to_string()))?;
                let is_ours =
                    names.is_some_and(|names| names.all().any(|name| name.as_str().eq_ignore_ascii_case(host)));
                if !is_ours || !self.store().is_login_of(user, self.user()).await? {
                    return Err(UrlError::Invalid(
                        "The URL is of another user or server; use a relative one",
                    ));
                }
            }
            let message = self.url_message(mailbox, url).await?;
            self.open_section(&message, url).await
        })
    }

    async fn url_message(&self, mailbox: &MailboxRow, url: &ImapUrl) -> Result<MessageRow, UrlError> {
        if !self.rights(mailbox.guid).await?.contains(Rights::READ) {
            return Err(NO_MESSAGE);
        }
        if url.uid_validity.is_some_and(|named| named != mailbox.uid_validity) {
            return Err(UrlError::Invalid("The mailbox has another UIDVALIDITY than the URL"));
        }
        let found = self.messages(mailbox.guid, url.uid, 1).await?.pop();
        found.filter(|message| message.uid == url.uid).ok_or(NO_MESSAGE)
    }

    async fn open_section(&self, message: &MessageRow, url: &ImapUrl) -> Result<UrlContent, UrlError> {
        let mut range = 0..message.size;
        if !url.part.is_empty() || url.text != SectionText::All {
            let part = self.structure(message).await?.find_part(&url.part);
            let found = part.and_then(|part| match url.text {
                SectionText::All => Some(part.body),
                SectionText::Header | SectionText::Fields { .. } => part.header,
                SectionText::Text => part.text,
                SectionText::Mime => part.mime,
            });
            range = found.ok_or(UrlError::Invalid("The message has no such section"))?;
        }
        let mut bytes = self.open(message).await?;
        self.note_read(message.blob, message.internal_date);
        if let SectionText::Fields { not, names } = &url.text {
            range.end = range.end.min(range.start.saturating_add(HEADER_BLOCK_BYTES_MAX as u64));
            let fields = mime::header_fields(&bytes.read_all(range).await?, names, *not);
            range = 0..fields.len() as u64;
            bytes = MessageBytes::in_memory(fields.into());
        }
        let within = |offset: u64| range.start.saturating_add(offset).min(range.end);
        let left = within(url.partial.start)..within(url.partial.end);
        Ok(UrlContent { bytes, left })
    }
}

impl MailStore {
    async fn is_login_of(&self, name: &str, account: &Account) -> Result<bool, LookupError> {
        let address = self.directory().login_address(name).await?;
        Ok(address.is_some_and(|address| address.folded() == account.address.folded()))
    }
}

const NO_MESSAGE: UrlError = UrlError::Invalid("The URL names no message that you can read");
