//! Copies the messages of the queue and the outboxes, and the audit log.

use admin_api::system_state::{Outages, QueuedMessage, StoredRecord, SystemCursor, SystemState};
use admin_client::output::count;
use admin_client::system_state::{read_audit, read_message, read_queue};
use admin_client::{Client, Failure};

use super::Backup;
use crate::repository::{Kind, fingerprint};

/// The entries of all readable groups, and the outages with those that were found on the way.
pub(super) async fn list_queue(
    client: &Client,
    mut outages: Option<Outages>,
) -> Result<(Vec<QueuedMessage>, Option<Outages>), Failure> {
    let (mut entries, mut after) = (Vec::new(), None);
    loop {
        let page = read_queue(client, &SystemCursor { after, outages }).await?;
        entries.extend(page.state.queue);
        (after, outages) = (page.next, page.outages);
        if after.is_none() {
            return Ok((entries, outages));
        }
    }
}

impl Backup<'_> {
    /// Drops the entries whose messages cannot be read.
    pub(super) async fn copy_waiting_mail(&mut self, system: &mut SystemState) -> Result<(), Failure> {
        let queued = system.queue.iter().map(|it| (it.group, it.blob.clone()));
        let all: Vec<_> = queued
            .chain(system.delayed.iter().map(|it| (it.group, it.blob.clone())))
            .collect();
        let mut lost = Vec::new();
        for (group, blob) in all {
            match self.copy_message(group, &blob).await? {
                true => self.index.blobs.push(blob),
                false => lost.push(blob),
            }
        }
        system.queue.retain(|it| !lost.contains(&it.blob));
        // Mail that has left since it was listed may never have had a file, and is no loss.
        if !lost.is_empty()
            && let Ok((queue, Some(outages))) = list_queue(self.client, Some(self.outages.clone())).await
            && outages.groups.is_empty()
        {
            lost.retain(|blob| {
                queue.iter().any(|it| it.blob == *blob) || system.delayed.iter().any(|it| it.blob == *blob)
            });
        }
        system.delayed.retain(|it| !lost.contains(&it.blob));
        if let Some(first) = lost.first() {
            let messages = count(lost.len() as u64, "queued or delayed message");
            self.snapshot.problems.push(format!(
                "the node cannot read {messages}, the first with the hash {first}"
            ));
        }
        Ok(())
    }

    /// Copies a message that is in no mailbox, and returns whether the target has it.
    pub(super) async fn copy_message(&mut self, group: u32, blob: &str) -> Result<bool, Failure> {
        if self.writer.has(Kind::Message, blob).await? {
            return Ok(true);
        }
        if self.outages.is_unreadable(group) {
            return Ok(false);
        }
        match read_message(self.client, group, blob).await {
            Ok(Some(bytes)) => self.writer.add_message(blob, bytes).await,
            Ok(None) => Ok(false),
            Err(failure) => self
                .tolerate(&format!("message {blob} is missing"), &failure)
                .await
                .map(|()| false),
        }
    }

    pub(super) async fn copy_audit_log(&mut self) -> Result<(), Failure> {
        let (mut page, mut after, mut has_more) = (Vec::new(), None, true);
        while has_more {
            let read = match read_audit(self.client, after).await {
                Ok(read) => read,
                Err(failure) => {
                    self.tolerate("a part of the audit log is missing", &failure).await?;
                    break;
                }
            };
            for record in read.state.records {
                // Certain names end a page, so that new entries leave the other pages as they are.
                let is_last = fingerprint(&record.name).is_multiple_of(PAGE_SEGMENTS_MEAN);
                page.push(record);
                if is_last {
                    self.add_audit_page(std::mem::take(&mut page)).await?;
                }
            }
            (has_more, after) = (read.next.is_some(), read.next);
        }
        self.add_audit_page(page).await
    }

    async fn add_audit_page(&mut self, page: Vec<StoredRecord>) -> Result<(), Failure> {
        if !page.is_empty() {
            self.index.audit.push(self.writer.add_json(Kind::Audit, &page).await?);
        }
        Ok(())
    }
}

const PAGE_SEGMENTS_MEAN: u128 = 32;
