//! The background task that builds the index: it reads new messages, writes and merges segments, and sweeps.
//!
//! Memory: one batch. It is not kept between runs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use core_types::{AccountId, EmailId, GroupId, Uid};
use directory::Account;
use mailstore::columns::sweep_period;
use mailstore::{AccountMail, IndexPeers, ReadAhead, StoreError};
use state::mailbox::Reader;
use state::rows::MessageRow;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use worker::{Run, Worker};

use crate::backlog::{self, Mailbox, PAGE_ROWS, Task, served_groups};
use crate::catalog::{BlobKey, Catalog, Place, key_of};
use crate::document::{self, Content};
use crate::files::{self, Files};
use crate::index::Index;
use crate::pacer::Pacer;
use crate::segment::{self, Manifest};
use crate::sharing::{self, Sharing, Wait};
use crate::{Attachments, Budget, Search, saved_cursors, sweep};

struct Indexer {
    search: Search,
    index: Arc<Index>,
    pacer: Pacer,
    sharing: Sharing,
    /// In the order of reading, so that the messages of a mailbox are neighbours in their segment.
    batch: Vec<(BlobKey, Content)>,
    batch_keys: BTreeSet<BlobKey>,
    batch_bytes: usize,
    next_segment: u32,
    /// The mailbox that had the last turn, in this run or an earlier one.
    previous: Option<Mailbox>,
    /// How often the extraction failed, for messages that are to be tried again.
    attempts: BTreeMap<BlobKey, u8>,
    /// Set when messages may have been removed.
    sweep_at: Option<Instant>,
    /// Set while some messages could not be read.
    retry_at: Option<Instant>,
    retry_delay: Duration,
    /// When the cursors were last saved, and how many documents the index had. `None` if the file is to go.
    saved: Option<(Instant, u64)>,
}

pub(crate) async fn run(search: Search, index: Arc<Index>, worker: Worker) {
    let mut indexer = Indexer {
        search,
        index: Arc::clone(&index),
        pacer: Pacer::new(Arc::clone(&index.load)),
        sharing: Sharing::new(Arc::clone(&index)),
        batch: Vec::new(),
        batch_keys: BTreeSet::new(),
        batch_bytes: 0,
        next_segment: 1,
        previous: None,
        attempts: BTreeMap::new(),
        sweep_at: None,
        retry_at: None,
        retry_delay: RETRY_DELAY_MIN,
        saved: None,
    };
    let run = worker.start();
    if let Err(error) = indexer.load().await {
        run.fail(&error);
    }
    index.is_loaded.send_replace(true);
    run.finish();
    let mut listeners = JoinSet::new();
    loop {
        while let Some(Ok(group)) = listeners.try_join_next() {
            index.backlog.remove_group(group);
            indexer.plan_sweep();
        }
        for group in served_groups(&index.store) {
            if let Ok(changes) = index.store.groups().effects(group)
                && index.backlog.add_group(group)
            {
                listeners.spawn(backlog::listen(Arc::clone(&index), group, changes));
            }
        }
        indexer.plan_retry();
        index.received.expire(&index.catalog());
        let has_work = index.backlog.has_work(&indexer.groups());
        if !has_work && !indexer.is_sweep_due() {
            indexer.save_cursors().await;
            let _ = timeout(POLL_INTERVAL, index.backlog.wake.notified()).await;
            continue;
        }
        indexer.pacer.settle(index.backlog.until_offer()).await;
        let run = worker.start();
        if let Err(error) = indexer.catch_up(&run).await {
            run.fail(&error);
            run.finish();
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Indexer {
    /// Reads the manifests, and removes all else.
    async fn load(&mut self) -> Result<(), StoreError> {
        let disk = Arc::clone(&self.index.disk);
        let load = self.index.blocking(move || {
            let mut segments = files::segments(disk.as_ref()).map_err(io::Error::other)?;
            segments.remove(&saved_cursors::SEGMENT);
            let (mut catalog, mut unusable) = (Catalog::default(), Vec::new());
            for segment in &segments {
                match Manifest::read(&Files::new(Arc::clone(&disk), *segment)) {
                    Ok(manifest) => catalog.add(*segment, &manifest),
                    Err(error) => unusable.push(error),
                }
            }
            let cursors = saved_cursors::read(&Files::new(disk, saved_cursors::SEGMENT), catalog.documents());
            Ok((catalog, segments.last().map_or(1, |last| last + 1), unusable, cursors))
        });
        let (catalog, next_segment, unusable, cursors) = load.await?;
        if let Some(cursors) = cursors.filter(|_| unusable.is_empty()) {
            self.index.backlog.resume(cursors);
            self.saved = Some((Instant::now(), catalog.documents()));
        }
        if let Some(error) = unusable.first() {
            tracing::info!(segments = unusable.len(), %error, "parts of the search index are being rebuilt");
        }
        *self.index.catalog_mut() = catalog;
        self.next_segment = next_segment;
        // Messages may have been removed since the last sweep before the start.
        self.plan_sweep();
        self.clean().await
    }

    /// The groups that can be indexed now.
    fn groups(&self) -> Vec<GroupId> {
        let mut groups = served_groups(&self.index.store);
        groups.retain(|group| !self.index.store.blobs().is_filling(*group));
        groups
    }

    /// Saves the cursors of a large index that has changed. No document may be waiting to be written.
    async fn save_cursors(&mut self) {
        let documents = self.index.catalog().documents();
        let is_due = |(at, before): (Instant, u64)| before != documents && at.elapsed() >= SAVE_INTERVAL;
        if documents >= SAVED_DOCUMENTS_MIN && self.saved.is_none_or(is_due) {
            self.saved = Some((Instant::now(), documents));
            let (files, cursors) = (self.index.files(saved_cursors::SEGMENT), self.index.backlog.cursors());
            if let Err(error) = self
                .index
                .blocking(move || saved_cursors::write(&files, documents, &cursors))
                .await
            {
                tracing::debug!(%error, "cannot save the search index's cursors");
            }
        }
    }

    /// A large index waits longer, so that sweeps read no more rows in an hour than in a small one.
    fn plan_sweep(&mut self) {
        let delay = match self.index.is_disk_low.load(Ordering::Relaxed) {
            true => SWEEP_DELAY,
            false => sweep_period(self.index.catalog().documents()),
        };
        let at = Instant::now() + delay;
        self.sweep_at = Some(self.sweep_at.map_or(at, |planned| planned.min(at)));
    }

    fn is_sweep_due(&self) -> bool {
        self.sweep_at.is_some_and(|at| at <= Instant::now())
    }

    fn plan_retry(&mut self) {
        match self.retry_at {
            Some(at) if at <= Instant::now() => {
                self.index.backlog.retry_failures();
                self.retry_at = None;
                self.retry_delay = (self.retry_delay * 2).min(SWEEP_DELAY);
            }
            Some(_) => {}
            None if self.index.backlog.has_failures() => self.retry_at = Some(Instant::now() + self.retry_delay),
            None => self.retry_delay = RETRY_DELAY_MIN,
        }
    }

    /// Works until nothing is left, or for [`RUN_TIME_MAX`].
    async fn catch_up(&mut self, run: &Run<'_>) -> Result<(), StoreError> {
        let (index, start) = (Arc::clone(&self.index), Instant::now());
        if let Some(discard) = index.backlog.take_discard() {
            index.catalog_mut().retain(|place| !discard.contains(place.segment));
            self.saved = None;
            self.clean().await?;
        }
        let groups = self.groups();
        for group in &groups {
            index.backlog.list(&index.store, *group).await?;
        }

        let turn = index.turn.lock().await;
        let read = self.index_pages(&groups, start + RUN_TIME_MAX, run).await;
        let written = self.flush().await;
        drop(turn);

        let indexed = read.and(written);
        if matches!(indexed, Err(StoreError::Full)) {
            // Removals go unnoticed in a mailbox that cannot be indexed to its end.
            self.plan_sweep();
        }
        if self.is_sweep_due() {
            self.sweep_at = Some(Instant::now() + SWEEP_DELAY);
            sweep::sweep(&index, &mut self.pacer).await?;
            self.clean().await?;
            let wasteful = index.catalog().wasteful();
            for segment in wasteful {
                self.merge(&[segment]).await?;
            }
            self.sweep_at = None;
            // Without failures, what is left is of removed messages.
            if !index.backlog.has_failures() {
                self.attempts.clear();
            }
        }
        indexed
    }

    /// Gives the changed mailboxes a page each in turn.
    async fn index_pages(&mut self, groups: &[GroupId], until: Instant, run: &Run<'_>) -> Result<(), StoreError> {
        let (index, mut asked_at, mut turn) = (Arc::clone(&self.index), Instant::now(), 0);
        while Instant::now() < until {
            turn += 1;
            let task = self.next_task(groups, turn);
            if let Some(task) = task {
                self.index_page(task, run).await?;
                self.pacer.rest().await;
            } else if !index.backlog.is_waiting(groups) {
                break;
            }
            let offer = timeout(OFFER_WAIT, index.backlog.until_offer());
            let is_stuck = task.is_none() && self.pacer.wait(offer).await.is_err();
            if is_stuck || asked_at.elapsed() >= ASK_INTERVAL {
                let is_released = self.pacer.wait(self.sharing.ask(groups)).await;
                if is_stuck && !is_released {
                    break;
                }
                asked_at = Instant::now();
            }
        }
        Ok(())
    }

    /// Mailboxes with offers go first, so that the replicas work on the same ones and few documents are held.
    fn next_task(&mut self, groups: &[GroupId], turn: u64) -> Option<Task> {
        let backlog = &self.index.backlog;
        if !turn.is_multiple_of(OFFERED_TURNS_MAX)
            && let Some(task) = backlog.take_offered(groups)
        {
            return Some(task);
        }
        let task = backlog.next_task(groups, self.previous)?;
        self.previous = Some(task.mailbox);
        Some(task)
    }

    /// Indexes the messages behind a mailbox's cursor, as many as one read gives. The cursor stops at the first one
    /// whose document another replica has yet to send.
    async fn index_page(&mut self, mut task: Task, run: &Run<'_>) -> Result<(), StoreError> {
        let ((group, mailbox), from) = (task.mailbox, task.cursor.next);
        let read = self.index.store.groups().query_internally(group, move |view| {
            let reader = Reader::new(view);
            Ok((reader.mailbox(mailbox)?, reader.messages(mailbox, from, PAGE_ROWS)?))
        });
        let (row, mut rows) = read.await?;
        if task
            .wait
            .is_some_and(|wait| from <= wait.at && wait.has_lost_any(&rows))
        {
            self.plan_sweep();
        }
        let mut is_done = rows.len() < PAGE_ROWS;
        let mut end = rows.last().map_or(from, |last| Uid(last.uid.0.saturating_add(1)));
        // A page is finished before the next is begun, or each offer would cause another of a few documents.
        // Unless none of its messages is left: a cursor that has counted none is not kept, and would never pass it.
        let first = rows.first().map_or(end, |first| first.uid);
        if let Some(wait) = task
            .wait
            .filter(|wait| first < wait.offered_to && wait.offered_to < end)
        {
            (end, is_done) = (wait.offered_to, false);
            rows.retain(|row| row.uid < end);
        }
        let awaited = match &row {
            Some(row) => self.index_messages(&task, row.account, &rows, run).await?,
            None => None,
        };
        let (cursor, page_rows) = (&mut task.cursor, rows.len());
        cursor.next = awaited.unwrap_or(end);
        rows.retain(|row| awaited.is_none_or(|at| row.uid < at));
        cursor.count = cursor.count.saturating_add(rows.len() as u32);
        cursor.failed += rows.iter().filter(|row| !self.has(key_of(row.blob))).count() as u32;
        let count = row.map_or(0, |row| row.message_count);
        if let Some(at) = awaited {
            (task.wait, is_done) = (Some(Wait::new(at, end, page_rows - rows.len(), task.wait)), true);
        } else if is_done && cursor.count < count && cursor.has_ended {
            // A merge or an account's move has put messages before the cursor.
            (*cursor, task.wait, is_done) = (backlog::Cursor::default(), None, false);
        } else if is_done {
            if cursor.count > count {
                self.plan_sweep();
            }
            cursor.count = cursor.count.min(count);
            cursor.failed = cursor.failed.min(cursor.count);
            (cursor.has_ended, task.wait) = (true, None);
        }
        self.index.backlog.advance(task, is_done, self.batch.len());
        Ok(())
    }

    fn has(&self, key: BlobKey) -> bool {
        self.batch_keys.contains(&key) || self.index.catalog().find(key).is_some()
    }

    /// Takes the documents that have arrived, and reads the messages for which none will. Returns the first other one.
    async fn index_messages(
        &mut self,
        task: &Task,
        owner: AccountId,
        rows: &[MessageRow],
        run: &Run<'_>,
    ) -> Result<Option<Uid>, StoreError> {
        if rows.iter().all(|row| self.has(key_of(row.blob))) {
            return Ok(None);
        }
        self.check_space().await?;
        let mut peers = self.sharing.peers(task.mailbox.0).await;
        if task.wait.is_none() && rows.iter().map(|row| row.size).sum::<u64>() < self.index.shared_page_bytes_min {
            (peers.voters, peers.learners) = (Vec::new(), Vec::new());
        }
        let bounds = task.wait.map(|wait| (wait.offered_to, wait.expected_from));
        let (offered_to, expected_from) = bounds.unwrap_or_default();
        let (mut unread, mut awaited) = (Vec::new(), None);
        for row in rows {
            let key = key_of(row.blob);
            if self.has(key) {
                continue;
            }
            if let Some(content) = self.index.received.take(key) {
                self.add(key, content).await?;
            } else if self.attempts.contains_key(&key) {
                // One attempt for each pass through the mailbox, however often the page is read.
                unread.extend((row.uid >= offered_to).then(|| row_of_blob(row)));
            } else if row.uid < expected_from || sharing::is_own_share(&peers, key) {
                unread.push(row_of_blob(row));
            } else {
                awaited.get_or_insert(row.uid);
            }
        }
        if !unread.is_empty()
            && let Some(mail) = self.mail_of(owner).await
        {
            self.read_all(task.mailbox, &mail, &unread, &peers, run).await?;
        }
        Ok(awaited)
    }

    /// Reads messages into the batch, and offers this node's share of them to the other replicas.
    async fn read_all(
        &mut self,
        mailbox: Mailbox,
        mail: &AccountMail,
        rows: &[MessageRow],
        peers: &IndexPeers,
        run: &Run<'_>,
    ) -> Result<(), StoreError> {
        let has_peers = !peers.voters.is_empty() || !peers.learners.is_empty();
        let (mut reader, mut documents, mut bytes) = (ReadAhead::new(mail, rows), Vec::new(), 0);
        let mut offered_at = Instant::now();
        for (at, row) in rows.iter().enumerate() {
            let key = key_of(row.blob);
            if self.has(key) {
                continue;
            }
            match self.read(&mut reader, at, row).await {
                Ok((content, is_complete)) => {
                    // Another node's extractor may do better with an incomplete one.
                    if has_peers && is_complete && sharing::is_own_share(peers, key) {
                        bytes += content.memory_bytes();
                        documents.push(sharing::document_of(row.blob, &content));
                    }
                    self.add(key, content).await?;
                }
                Err(error) => run.fail(&format!("cannot index message {}: {error}", row.blob)),
            }
            if bytes >= OFFER_BYTES || offered_at.elapsed() >= OFFER_INTERVAL {
                let offer = self.sharing.offer(mailbox, std::mem::take(&mut documents));
                self.pacer.wait(offer).await;
                (bytes, offered_at) = (0, Instant::now());
            }
            self.pacer.rest().await;
        }
        self.pacer.wait(self.sharing.offer(mailbox, documents)).await;
        Ok(())
    }

    /// Adds a document to the batch, and writes that if it is full.
    async fn add(&mut self, key: BlobKey, content: Content) -> Result<(), StoreError> {
        self.batch_bytes += content.memory_bytes();
        self.batch.push((key, content));
        self.batch_keys.insert(key);
        if self.batch_bytes >= self.index.batch_bytes {
            self.flush().await?;
        }
        Ok(())
    }

    /// The document of a message, and whether it has the text of every attachment that could have any.
    async fn read(
        &mut self,
        reader: &mut ReadAhead<'_>,
        at: usize,
        row: &MessageRow,
    ) -> Result<(Content, bool), StoreError> {
        // The bytes come first, since a structure that the index lacks is made from them, over any uplink.
        let bytes = reader.open_in_background(at).await?;
        let structure = reader.structure(at).await?;

        let (key, budget) = (key_of(row.blob), Budget::for_indexing());
        let attachments = Attachments::new(&self.search, row.blob, &budget);
        let wrapped = self.search.read_wrapped(&self.index, &bytes, &structure).await?;
        let read = document::read(&bytes, &structure, attachments, wrapped, &mut self.pacer);
        let content = Box::pin(read).await?;
        let attempts = self.attempts.remove(&key).unwrap_or(0) + 1;
        let Some(reason) = budget.omission() else {
            return Ok((content, true));
        };
        if attempts < ATTEMPTS_MAX {
            self.attempts.insert(key, attempts);
            return Err(StoreError::Unavailable(reason));
        }
        tracing::warn!(
            blob = %row.blob,
            %reason,
            "a message is indexed without the text of an attachment; `everpost search rebuild` tries again"
        );
        Ok((content, false))
    }

    /// `None` while the directory does not know the account: it is very new, or is being removed.
    async fn mail_of(&self, id: AccountId) -> Option<AccountMail> {
        let store = &self.index.store;
        let row = store.directory().query(move |reader| reader.account(id)).await.ok()??;
        let (address, group) = (row.address, row.group);
        Some(store.account(&Account { id, address, group }))
    }

    async fn check_space(&self) -> Result<(), StoreError> {
        let has_space = self.index.store.blobs().has_free(FREE_BYTES_MIN).await?;
        self.index.is_disk_low.store(!has_space, Ordering::Relaxed);
        if has_space { Ok(()) } else { Err(StoreError::Full) }
    }

    /// A merge frees space in the end, so it may use what indexing leaves.
    async fn check_merge_space(&self, segments: &[u32]) -> Result<(), StoreError> {
        let size = |segment: &u32| Some(self.index.catalog().segments().get(segment)?.bytes);
        let needed = MERGE_FREE_BYTES_MIN + segments.iter().filter_map(size).sum::<u64>();
        let has_space = self.index.store.blobs().has_free(needed).await?;
        if has_space { Ok(()) } else { Err(StoreError::Full) }
    }

    /// Writes the batch as a segment, and merges what is then due.
    async fn flush(&mut self) -> Result<(), StoreError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let batch = std::mem::take(&mut self.batch);
        self.batch_keys.clear();
        self.batch_bytes = 0;
        let written = self.write(move |files| segment::write(files, &batch)).await;
        if written.is_err() {
            self.index.backlog.start_over();
        }
        self.index.backlog.note_written();
        written?;
        loop {
            let Some(segments) = self.index.catalog().next_merge() else {
                return Ok(());
            };
            self.pacer.rest().await;
            self.merge(&segments).await?;
        }
    }

    /// Replaces segments by one with their live documents.
    async fn merge(&mut self, segments: &[u32]) -> Result<(), StoreError> {
        self.check_merge_space(segments).await?;
        let mut sources = Vec::new();
        for &segment in segments {
            let Some(manifest) = self.index.read(segment, Manifest::read).await else {
                return Err(StoreError::Internal(format!(
                    "search index: segment {segment} is unreadable"
                )));
            };
            let catalog = self.index.catalog();
            let live = |(doc, key)| (catalog.find(key) == Some(Place { segment, doc })).then_some(key);
            sources.push((
                self.index.files(segment),
                (0..).zip(manifest.blobs).map(live).collect::<Vec<_>>(),
            ));
        }
        if let Err(error) = self.write(move |files| segment::merge(files, &sources)).await {
            // The error does not say which of them is corrupt.
            self.check_merge_space(segments).await?;
            for segment in segments {
                self.index.report_damage(*segment, &error);
            }
            return Err(error);
        }
        self.clean().await?;
        self.pacer.rest().await;
        Ok(())
    }

    /// Writes the next segment and adds it to the catalog.
    async fn write(
        &mut self,
        write: impl FnOnce(&Files) -> io::Result<Manifest> + Send + 'static,
    ) -> Result<(), StoreError> {
        let (segment, disk) = (self.next_segment, Arc::clone(&self.index.disk));
        self.next_segment += 1;
        let written = self.index.blocking(move || {
            disk.create_dir_all(files::FOLDER).map_err(io::Error::other)?;
            write(&Files::new(disk, segment))
        });
        match written.await {
            Ok(manifest) => {
                self.index.catalog_mut().add(segment, &manifest);
                Ok(())
            }
            Err(error) => self.clean().await.and(Err(error)),
        }
    }

    /// Removes the files of segments that are not in the catalog.
    async fn clean(&self) -> Result<(), StoreError> {
        let mut keep = Vec::from_iter(self.saved.map(|_| saved_cursors::SEGMENT));
        keep.extend(self.index.catalog().segments().keys());
        let disk = Arc::clone(&self.index.disk);
        let clean = move || files::clean(disk.as_ref(), &keep).map_err(io::Error::other);
        self.index.blocking(clean).await
    }
}

/// A row that opens as its blob alone. A document serves every recipient, so it must not have the Delivered-To field of
/// one, which the row's EMAILID names.
fn row_of_blob(row: &MessageRow) -> MessageRow {
    MessageRow {
        email_id: EmailId([0; 16]),
        ..row.clone()
    }
}

/// Indexing stops below this much free space, well before the node warns of a full disk.
const FREE_BYTES_MIN: u64 = 1024 * 1024 * 1024;
/// What a merge leaves free while its sources still exist.
const MERGE_FREE_BYTES_MIN: u64 = 64 * 1024 * 1024;
/// After so many attempts, which take over a minute, a message is indexed without the text that could not be extracted.
const ATTEMPTS_MAX: u8 = 5;
/// How often new groups are looked for, and how long the indexer waits after an error.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// After this time, a run writes its batch and attends to requests and new groups.
const RUN_TIME_MAX: Duration = Duration::from_secs(30);
/// From the removal of a message to the sweep, which reads the row of every message, at least.
const SWEEP_DELAY: Duration = Duration::from_secs(3600);
/// A smaller index finds its cursors again in a moment.
const SAVED_DOCUMENTS_MIN: u64 = 1000;
const SAVE_INTERVAL: Duration = Duration::from_secs(600);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(5);
/// How long a run that has nothing else to do waits for an offer, before it asks the other voters for their progress.
const OFFER_WAIT: Duration = Duration::from_millis(250);
/// How often a run asks while it has other work.
const ASK_INTERVAL: Duration = Duration::from_secs(2);
/// Documents are offered at the end of a page, and within it at this size or after this time.
const OFFER_BYTES: usize = 512 * 1024;
const OFFER_INTERVAL: Duration = Duration::from_secs(5);
/// One in so many turns ignores the offers, so that a large mailbox does not hold up the others.
const OFFERED_TURNS_MAX: u64 = 16;
