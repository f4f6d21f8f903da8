//! Loading mailboxes for restore and import, and the POP3 unique ids that a load keeps. See `docs/design/loading.md`.
//!
//! Every call can be repeated. After [`StoreError::Unavailable`] or [`StoreError::Unknown`] the caller does so, and
//! blobs that have no message yet are stored again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use core_types::limits::{ENTRY_BYTES_MAX, RECORD_INLINE_BYTES_MAX, RECORDS_PER_PAGE_MAX};
use core_types::{
    BlobId, BoxFuture, EmailId, Flags, GroupId, MailboxGuid, MailboxName, MessageGuid, Uid, UidValidity, UnixMillis,
    feature_level,
};
use futures_util::future::try_join_all;
use state::command::{AppendedMessage, NewMessage, Receipts};
use state::load::{Load, LoadedMessage, Numbers, Step};
use state::records::{Expected, MergePolicy, RecordChange, RecordKey, Value};
use state::rows::{MailboxRow, SpecialUse};
use state::{MailboxOp, Outcome, Refusal, delivered_to, threads};

use crate::remote::Redirects;
use crate::{AccountMail, GROUP_TIMEOUT, StoreError, ThreadId};

/// The kind of the account records with kept POP3 unique ids. Each has lines of a message's GUID, a space and its id.
pub const UIDL_KIND: &str = "pop3-uidl";

/// A message of another server or of a backup.
#[derive(Clone, Debug)]
pub struct SourceMessage {
    /// The UID to keep.
    pub uid: Option<Uid>,
    /// An account takes each GUID once.
    pub guid: MessageGuid,
    /// Its EMAILID.
    pub email_id: EmailId,
    /// INTERNALDATE.
    pub internal_date: UnixMillis,
    /// The SAVEDATE to keep.
    pub save_date: Option<UnixMillis>,
    /// Its flags, which [`Flags::fit_one_message`].
    pub flags: Flags,
    /// The POP3 unique id to keep. One that RFC 1939 7 does not allow is ignored.
    pub uidl: Option<String>,
    /// The address of a Delivered-To field that `bytes` lack, which [`delivered_to::is_valid`].
    pub delivered_to: Option<String>,
    /// Its bytes, which are stored as they are.
    pub bytes: Bytes,
    /// Which thread it gets.
    pub thread: SourceThread,
}

/// The thread of a [`SourceMessage`].
#[derive(Clone, Copy, Debug)]
pub enum SourceThread {
    /// It comes from another server, and joins a relative as new mail does.
    New,
    /// It was in the thread of [`ThreadId::of`], and stays there.
    Own,
    /// It had joined this one.
    Joined(ThreadId),
}

impl AccountMail {
    /// Creates a mailbox if it is missing, under `guid` if that is free, and reserves the source's UIDs if it can.
    /// Returns the mailbox, and whether its UIDVALIDITY is the source's by this or an earlier load.
    pub fn begin_load<'a>(
        &'a self,
        name: &'a MailboxName,
        guid: Option<MailboxGuid>,
        special_use: Option<SpecialUse>,
        numbers: Option<Numbers>,
    ) -> BoxFuture<'a, Result<(MailboxRow, bool), StoreError>> {
        Box::pin(async move {
            self.check_load().await?;
            self.sync().await?;
            // The backup of a newer cluster may name a use that this one cannot store yet.
            let level = special_use.map_or(1, SpecialUse::feature_level);
            let is_known = self.store().has_level(self.group(), level).await?;
            let special_use = special_use.filter(|_| is_known);
            let mut row = self.find_or_create(name, guid, special_use).await?;
            let Some(numbers) = numbers else {
                return Ok((row, false));
            };
            match self
                .propose(self.load_op(row.guid, Step::Begin { numbers, special_use }))
                .await
            {
                Ok(_) => {}
                Err(StoreError::Refused(Refusal::InUse(_))) => return Ok((row, false)),
                Err(error) => return Err(error),
            }
            self.sync().await?;
            row = self.mailbox(row.guid).await?.ok_or(Refusal::NoSuchMailbox)?;
            Ok((row, true))
        })
    }

    /// Adds messages in order, regardless of the quota. `uid_validity` is that of their UIDs. Returns the UID of each,
    /// or `None` if the account knew its GUID.
    pub fn load_messages<'a>(
        &'a self,
        mailbox: MailboxGuid,
        uid_validity: UidValidity,
        messages: &'a [SourceMessage],
    ) -> BoxFuture<'a, Result<Vec<Option<Uid>>, StoreError>> {
        Box::pin(async move {
            self.check_load().await?;
            let mut uids = Vec::with_capacity(messages.len());
            for window in messages.chunks(WINDOW_MESSAGES) {
                let is_new = self.which_are_new(window).await;
                let new = window.iter().zip(&is_new).filter(|(_, is_new)| **is_new);
                let new: Vec<&SourceMessage> = new.map(|(message, _)| message).collect();
                let mut added = self.load_window(mailbox, uid_validity, &new).await?.into_iter();
                uids.extend(
                    is_new
                        .iter()
                        .map(|is_new| if *is_new { added.next().flatten() } else { None }),
                );
            }
            Ok(uids)
        })
    }

    /// Stores the bytes of an existing message again on the voters, after the nodes or the cold tier have lost them.
    /// Bytes that no message refers to are collected as garbage.
    pub fn repair_blob<'a>(&'a self, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let (store, group) = (self.store(), self.group());
            self.check_load().await?;
            store.check_room(bytes.len() as u64).await?;

            let mut ingest = store.ingest_copy();
            for piece in bytes.chunks(PIECE_BYTES) {
                ingest.write(piece).await?;
            }
            let ingested = store.finish_ingest(ingest).await?;

            let receipts = match store.is_local(group) {
                true => store.store_blob(group, &ingested).await?,
                false => store.forward_blob(group, &ingested, GROUP_TIMEOUT).await?,
            };
            let voters = receipts.nodes.len() + receipts.skipped.len();
            if receipts.nodes.len() < Receipts::copies_least(voters) {
                return Err(StoreError::Unavailable(
                    "too few nodes have stored the message".to_owned(),
                ));
            }
            Ok(())
        })
    }

    /// Ends a load that kept UIDs.
    pub async fn finish_load(&self, mailbox: MailboxGuid, numbers: Numbers) -> Result<(), StoreError> {
        self.propose(self.load_op(mailbox, Step::Finish(numbers)))
            .await
            .map(drop)
    }

    /// The POP3 unique ids that loaded messages had at their source. Any other message's is its GUID.
    pub async fn kept_uidls(&self) -> Result<BTreeMap<MessageGuid, String>, StoreError> {
        let (mut uidls, mut after) = (BTreeMap::new(), None::<String>);
        loop {
            let mut page = self
                .records(UIDL_KIND, "", after.as_deref(), RECORDS_PER_PAGE_MAX)
                .await?;
            for record in &page.records {
                let bytes = self.read_value(&record.value).await?;
                uidls.extend(String::from_utf8_lossy(&bytes).lines().filter_map(parse_uidl));
            }
            after = page.records.pop().filter(|_| page.more).map(|last| last.name);
            if after.is_none() {
                return Ok(uidls);
            }
        }
    }

    /// Refuses before any blob is stored if the op would be refused anyway.
    async fn check_load(&self) -> Result<(), StoreError> {
        self.require_owner()?;
        self.check_writable()?;
        let groups = self.store().groups();
        if groups.alone(self.group()).is_some() {
            return Err(Refusal::NeedsMajority.into());
        }
        let refusal = groups.check_level(self.group(), feature_level::BULK_LOAD).await?;
        refusal.map_or(Ok(()), |refusal| Err(refusal.into()))
    }

    async fn find_or_create(
        &self,
        name: &MailboxName,
        guid: Option<MailboxGuid>,
        special_use: Option<SpecialUse>,
    ) -> Result<MailboxRow, StoreError> {
        let random = MailboxGuid(self.store().entropy().bytes());
        for guid in guid.into_iter().chain([random]) {
            if let Some(row) = self.mailbox_by_name(name).await? {
                return Ok(row);
            }
            let create = MailboxOp::CreateMailbox {
                account: self.account().id,
                name: name.clone(),
                guid,
                special_use,
            };
            match self.propose(create).await {
                // The GUID is taken, or another load has just created the name.
                Ok(_) | Err(StoreError::Refused(Refusal::AlreadyExists)) => self.sync().await?,
                Err(error) => return Err(error),
            }
        }
        Ok(self.mailbox_by_name(name).await?.ok_or(Refusal::NoSuchMailbox)?)
    }

    /// Spares a repeated load the storing of blobs where the replica is local. The op has the last word.
    async fn which_are_new(&self, messages: &[SourceMessage]) -> Vec<bool> {
        let account = self.account().id;
        if self.is_local() {
            let read = self.read(|reader| {
                let found = messages
                    .iter()
                    .map(|message| reader.message_by_guid(account, message.guid));
                found.map(|found| Ok(found?.is_none())).collect()
            });
            if let Ok(is_new) = read.await {
                return is_new;
            }
        }
        vec![true; messages.len()]
    }

    async fn load_window(
        &self,
        mailbox: MailboxGuid,
        uid_validity: UidValidity,
        window: &[&SourceMessage],
    ) -> Result<Vec<Option<Uid>>, StoreError> {
        if window.is_empty() {
            return Ok(Vec::new());
        }
        let size = window.iter().map(|message| message.bytes.len() as u64).sum();
        self.store().check_room(size).await?;
        self.keep_uidls(window).await?;
        self.record_addresses(window).await?;
        let mut redirects = Redirects::default();
        loop {
            match self.propose_window(mailbox, uid_validity, window).await {
                Ok(Outcome::Delivered(results)) => {
                    let uids = results
                        .into_iter()
                        .map(|placed| placed.map(|placed| (!placed.repeated).then_some(placed.uid)));
                    return Ok(uids.collect::<Result<_, _>>()?);
                }
                Ok(outcome) => return Err(StoreError::unexpected(&outcome)),
                Err(error) => self.follow(error, &mut redirects).await?,
            }
        }
    }

    async fn propose_window(
        &self,
        mailbox: MailboxGuid,
        uid_validity: UidValidity,
        window: &[&SourceMessage],
    ) -> Result<Outcome, StoreError> {
        let group = self.group();
        let has_threads = window.iter().any(|source| !matches!(source.thread, SourceThread::New));
        let keeps_threads = has_threads && self.store().enable_threads(group).await?;
        let stores = window
            .iter()
            .map(|source| self.store_source(group, source, keeps_threads));
        let stores: Vec<_> = stores.collect();
        let (mut messages, receipts): (Vec<LoadedMessage>, Vec<Receipts>) =
            try_join_all(stores).await?.into_iter().unzip();
        // A structure that is left out is made from the blob when it is needed.
        let mut room = STRUCTURES_BYTES_MAX;
        for message in &mut messages {
            let structure = &mut message.content.message.structure;
            match room.checked_sub(structure.len()) {
                Some(left) => room = left,
                None => threads::drop_structure(structure),
            }
        }
        let step = Step::Add {
            uid_validity,
            messages,
            receipts,
        };
        self.store().propose(group, self.load_op(mailbox, step)).await
    }

    async fn store_source(
        &self,
        group: GroupId,
        source: &SourceMessage,
        keeps_thread: bool,
    ) -> Result<(LoadedMessage, Receipts), StoreError> {
        let store = self.store();
        let mut ingest = store.ingest_copy();
        let (mut bytes, mut address) = (source.bytes.clone(), source.delivered_to.as_deref());
        let mut email_id = source.email_id;
        if let Some(text) = address
            && !store.has_level(group, feature_level::DELIVERED_TO).await?
        {
            (bytes, address) = (delivered_to::insert(&bytes, &delivered_to::field(text)).into(), None);
            // Its id must not name a field any more.
            email_id = EmailId(MessageGuid(email_id.0).derive(&[0; 16]).0);
        }
        for piece in bytes.chunks(PIECE_BYTES) {
            ingest.write(piece).await?;
        }
        let ingested = store.finish_ingest(ingest).await?;
        let receipts = match store.is_local(group) {
            true => store.store_blob(group, &ingested).await?,
            false => store.forward_blob(group, &ingested, GROUP_TIMEOUT).await?,
        };
        let mut message = NewMessage {
            blob: ingested.blob(),
            size: ingested.size(),
            email_id,
            internal_date: source.internal_date,
            structure: ingested.structure,
        };
        if let Some((links, _)) = threads::Links::split(&message.structure).filter(|_| keeps_thread) {
            message.structure = match source.thread {
                SourceThread::New => message.structure,
                SourceThread::Own => threads::with_kept(links.thread, &message.structure),
                SourceThread::Joined(thread) => threads::with_kept(thread.0, &message.structure),
            };
        }
        if let Some(address) = address {
            message = message.with_delivered_to(address);
        }
        let loaded = LoadedMessage {
            uid: source.uid,
            save_date: source.save_date,
            content: AppendedMessage {
                guid: source.guid,
                flags: source.flags.clone(),
                message,
            },
        };
        Ok((loaded, receipts))
    }

    /// Stores the ids before their messages, so that POP3 never shows another one.
    async fn keep_uidls(&self, window: &[&SourceMessage]) -> Result<(), StoreError> {
        let lines: String = window.iter().copied().filter_map(uidl_line).collect();
        if lines.is_empty() {
            return Ok(());
        }
        let key = RecordKey::new(UIDL_KIND, &BlobId::of(lines.as_bytes()).to_string());
        let change = RecordChange {
            enforce_quota: false,
            ..RecordChange::put(
                key,
                Expected::Any,
                Value::Bytes(lines.into_bytes()),
                MergePolicy::NeedsQuorum,
            )
        };
        self.change_records(vec![change]).await.map(drop)
    }

    /// Stores the addresses of Delivered-To fields before their messages.
    async fn record_addresses(&self, window: &[&SourceMessage]) -> Result<(), StoreError> {
        let addresses: BTreeSet<&str> = window.iter().filter_map(|it| it.delivered_to.as_deref()).collect();
        if addresses.is_empty() {
            return Ok(());
        }
        let changes = addresses.into_iter().map(delivered_to::record_change).collect();
        self.change_records(changes).await.map(drop)
    }

    fn load_op(&self, mailbox: MailboxGuid, step: Step) -> MailboxOp {
        let account = self.account().id;
        MailboxOp::Load(Load { account, mailbox, step })
    }
}

fn uidl_line(message: &SourceMessage) -> Option<String> {
    let (uidl, guid) = (message.uidl.as_deref()?, message.guid.to_string());
    (is_uidl(uidl) && uidl != guid).then(|| format!("{guid} {uidl}\n"))
}

fn parse_uidl(line: &str) -> Option<(MessageGuid, String)> {
    let (guid, uidl) = line.split_once(' ').filter(|(_, uidl)| is_uidl(uidl))?;
    Some((MessageGuid::parse_hex(guid)?, uidl.to_owned()))
}

/// RFC 1939 7.
fn is_uidl(text: &str) -> bool {
    (1..=UIDL_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Messages of one op. Their blobs are stored concurrently and share their fsyncs.
const WINDOW_MESSAGES: usize = 128;
/// Bytes of the structures in one op. The rest of a log entry has room for the most keywords and receipts.
const STRUCTURES_BYTES_MAX: usize = ENTRY_BYTES_MAX as usize - WINDOW_MESSAGES * (2048 + threads::LONGEST_PREFIX);
/// Bytes that are scanned and handed to the blob writer at once.
const PIECE_BYTES: usize = 256 * 1024;
const UIDL_BYTES_MAX: usize = 70;
const _: () = assert!(WINDOW_MESSAGES * (34 + UIDL_BYTES_MAX) <= RECORD_INLINE_BYTES_MAX);
