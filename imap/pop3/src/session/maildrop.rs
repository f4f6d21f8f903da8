//! The INBOX behind a session's maildrop: its list at login, its messages' bytes, its deletes.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use core_types::{MailboxGuid, MailboxName, MessageGuid, Uid};
use directory::{Account, Admitted};
use mailstore::{AccountMail, MessageBytes, StoreError};
use tokio::task::JoinHandle;

use crate::Context;
use crate::proto::{Entry, Refusal};
use crate::refusal::of_store;

/// Where the messages of a maildrop come from.
pub(super) struct MaildropSource {
    /// The unique ids of imported messages, until the machine takes them.
    pub(super) kept_uidls: BTreeMap<MessageGuid, String>,
    mail: AccountMail,
    inbox: MailboxGuid,
    /// The messages after the last one that was opened. They are read while the client takes that one.
    ahead: BTreeMap<MessageGuid, JoinHandle<Option<MessageBytes>>>,
    /// Counts the session.
    _admitted: Admitted,
}

/// A message that is being sent.
pub(super) struct OpenMessage {
    bytes: MessageBytes,
    /// Octets that were handed out, without `first`.
    position: u64,
    /// Read before it is said that the message can be had.
    first: Option<Bytes>,
}

impl MaildropSource {
    /// The INBOX with everything that was acknowledged anywhere before the call, in the order of the UIDs.
    pub(super) async fn open(context: &Context, account: &Account) -> Result<(Self, Vec<Entry>), Refusal> {
        let admitted = context.admit(account.id).ok_or(Refusal::InUse)?;
        let mail = context.store().account(account);
        let read = async {
            let snapshot = snapshot(&mail).await?;
            // After the messages, since a load stores the ids first.
            let kept_uidls = mail.kept_uidls().await?;
            Ok::<_, StoreError>(snapshot.map(|(inbox, entries)| (inbox, entries, kept_uidls)))
        };
        match read.await {
            Ok(Some((inbox, entries, kept_uidls))) => Ok((
                Self {
                    kept_uidls,
                    mail,
                    inbox,
                    ahead: BTreeMap::new(),
                    _admitted: admitted,
                },
                entries,
            )),
            Ok(None) => Err(Refusal::Temporary),
            Err(error) => {
                tracing::warn!(account = %account.address, %error, "cannot open the maildrop");
                Err(of_store(&error))
            }
        }
    }

    /// Opens a message, wherever in the account it is by now, and begins to read `next`. `lines` are those of TOP.
    pub(super) async fn open_message(
        &mut self,
        guid: MessageGuid,
        next: [Option<MessageGuid>; 2],
        lines: Option<u64>,
    ) -> Result<OpenMessage, Refusal> {
        let ahead = self.ahead.remove(&guid);
        let opened = async {
            let Some((_, row)) = self.mail.message_by_guid(guid).await? else {
                return Ok(None);
            };
            let ahead = match ahead {
                Some(task) => task.await.ok().flatten(),
                None => None,
            };
            let at_hand = match ahead {
                None if lines == Some(0) => self.mail.kept_header(&row).await,
                ahead => ahead,
            };
            let bytes = match at_hand {
                Some(bytes) => bytes,
                None => self.mail.open(&row).await?,
            };
            let first = bytes.read(0..PIECE_BYTES as u64).await?;
            if lines.is_none() {
                self.mail.note_read(row.blob, row.internal_date);
            }
            let message = OpenMessage {
                bytes,
                position: 0,
                first: Some(first),
            };
            Ok(Some(message))
        };
        let opened = opened.await;
        self.ahead.retain(|guid, _| next.contains(&Some(*guid)));
        for guid in next.into_iter().flatten() {
            self.ahead.entry(guid).or_insert_with(|| {
                let mail = self.mail.clone();
                tokio::spawn(async move { mail.read_ahead(guid).await })
            });
        }
        match opened {
            Ok(message) => message.ok_or(Refusal::Gone),
            Err(error) => Err(logged(guid, &error)),
        }
    }

    /// Deletes these messages, as far as they are in the INBOX still: one that was moved elsewhere since login stays.
    ///
    /// Up to [`core_types::limits::MESSAGES_PER_OP_MAX`] of them, all or none; of more, an error may leave the first
    /// ones deleted (RFC 1939 6 permits that).
    pub(super) async fn delete(&self, guids: &[MessageGuid]) -> Result<(), Refusal> {
        match self.mail.expunge(self.inbox, guids, false).await {
            Ok(_) => Ok(()),
            Err(error) => {
                tracing::warn!(account = %self.mail.account().address, %error, "cannot commit the deletions at QUIT");
                Err(of_store(&error))
            }
        }
    }
}

impl OpenMessage {
    /// The next octets, at most [`PIECE_BYTES`]; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Refusal> {
        let piece = match self.first.take() {
            Some(first) => first,
            None if self.position >= self.bytes.size() => return Ok(None),
            None => {
                let end = self.position.saturating_add(PIECE_BYTES as u64);
                let read = self.bytes.read(self.position..end).await;
                read.map_err(|error| {
                    tracing::warn!(%error, "message transfer aborted");
                    of_store(&error)
                })?
            }
        };
        self.position = self.position.saturating_add(piece.len() as u64);
        match piece.is_empty() {
            true if self.position < self.bytes.size() => Err(Refusal::Temporary),
            true => Ok(None),
            false => Ok(Some(piece)),
        }
    }
}

/// The INBOX's messages, page by page; from the start again when its UIDs were given anew in the meantime.
async fn snapshot(mail: &AccountMail) -> Result<Option<(MailboxGuid, Vec<Entry>)>, StoreError> {
    mail.sync().await?;
    for _ in 0..SNAPSHOT_ATTEMPTS {
        let Some(inbox) = mail.mailbox_by_name(&MailboxName::inbox()).await? else {
            return Ok(None);
        };
        let mut entries = Vec::new();
        let mut from = Uid(1);
        while let ControlFlow::Continue(next) = read_page(mail, inbox.guid, from, &mut entries).await? {
            from = next;
        }
        let after = mail.mailbox(inbox.guid).await?;
        if after.is_some_and(|after| after.uid_validity == inbox.uid_validity) {
            entries.shrink_to_fit();
            return Ok(Some((inbox.guid, entries)));
        }
    }
    Ok(None)
}

async fn read_page(
    mail: &AccountMail,
    inbox: MailboxGuid,
    from: Uid,
    entries: &mut Vec<Entry>,
) -> Result<ControlFlow<(), Uid>, StoreError> {
    let rows = mail.messages(inbox, from, PAGE_MESSAGES).await?;
    entries.extend(rows.iter().map(|row| Entry {
        size: row.size,
        guid: row.guid,
    }));
    Ok(match rows.last().and_then(|last| last.uid.0.checked_add(1)) {
        Some(next) if rows.len() >= PAGE_MESSAGES => ControlFlow::Continue(Uid(next)),
        _ => ControlFlow::Break(()),
    })
}

fn logged(guid: MessageGuid, error: &StoreError) -> Refusal {
    tracing::warn!(message = %guid, %error, "cannot open a message");
    of_store(error)
}

/// Octets of a message that are read, encoded and written at once.
const PIECE_BYTES: usize = 64 * 1024;
/// Rows that are read at once.
const PAGE_MESSAGES: usize = 1000;
/// How often the INBOX is read before the client is asked to come back.
const SNAPSHOT_ATTEMPTS: usize = 3;
