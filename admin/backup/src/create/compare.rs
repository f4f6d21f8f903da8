//! Compares the previous backup with a listing of the target, so that a new backup copies again what is lost.
//!
//! It costs a listing of the whole target, and one read of each page of the previous backup. No message is read.
//! Without this step, a backup trusts all that the previous one refers to.

use std::collections::BTreeSet;

use admin_client::Failure;
use migrate::file_reader::blobs_of;

use crate::catalog::{Account, Mailbox};
use crate::repository::{Kind, Repository, Writer};

pub(super) struct Comparison {
    repository: Repository,
    /// The files that verifications found corrupt, as the target records them.
    recorded: BTreeSet<String>,
    /// Those of them that still exist.
    corrupt: BTreeSet<String>,
    has_found_loss: bool,
}

impl Comparison {
    /// Lists a target of about `count` objects for `writer`.
    pub(super) async fn begin(repository: &Repository, writer: &mut Writer, count: u64) -> Result<Self, Failure> {
        let recorded = repository.corrupt_files().await;
        let corrupt = writer.list_all(count, &recorded).await?;
        Ok(Self {
            repository: repository.clone(),
            recorded,
            corrupt,
            has_found_loss: false,
        })
    }

    /// For a backup that writes every file again, and so needs no listing.
    pub(super) async fn without_listing(repository: &Repository) -> Self {
        let recorded = repository.corrupt_files().await;
        Self {
            repository: repository.clone(),
            corrupt: recorded.clone(),
            recorded,
            has_found_loss: false,
        }
    }

    /// Removes from an earlier backup's account all that is not whole in the target, so that it is read again.
    pub(super) async fn drop_lost(&mut self, writer: &mut Writer, account: &mut Account) {
        let mut has_all = true;
        if !self.has(writer, Kind::Catalog, &account.records) {
            account.records.clear();
            has_all = false;
        }
        if !account
            .groupware
            .iter()
            .all(|hash| self.has(writer, Kind::Groupware, hash))
        {
            account.groupware.clear();
            has_all = false;
        }
        for hash in &account.files {
            has_all &= self.has_file_page(writer, hash).await;
        }
        if !has_all {
            account.records_stamp.clear();
            self.has_found_loss = true;
        }

        for mailbox in std::mem::take(&mut account.mailboxes) {
            match self.has_mailbox(writer, &mailbox).await {
                true => account.mailboxes.push(mailbox),
                false => self.has_found_loss = true,
            }
        }
    }

    /// Takes the files that a flushed `writer` has replaced off the list of corrupt ones. Returns whether the target
    /// had lost anything that the backup needed.
    pub(super) async fn finish(mut self, writer: &Writer) -> Result<bool, Failure> {
        let count = self.corrupt.len();
        self.corrupt.retain(|name| !writer.knows(name));

        if self.corrupt != self.recorded {
            // A verification may have added names meanwhile.
            let mut names = self.repository.corrupt_files().await;
            names.retain(|name| self.corrupt.contains(name) || !self.recorded.contains(name));
            self.repository.set_corrupt_files(&names).await?;
        }
        Ok(self.has_found_loss || self.corrupt.len() < count)
    }

    async fn has_mailbox(&self, writer: &mut Writer, mailbox: &Mailbox) -> bool {
        let mut has_all = true;
        for hash in &mailbox.pages {
            let Ok(page) = self.repository.page(hash).await else {
                writer.assume_absent(Kind::Catalog, hash);
                has_all = false;
                continue;
            };
            has_all &= self.has(writer, Kind::Catalog, hash);
            has_all &= page.iter().all(|it| self.has(writer, Kind::Message, &it.blob));
        }
        has_all
    }

    async fn has_file_page(&self, writer: &mut Writer, hash: &str) -> bool {
        let Ok(page) = self.repository.files(hash).await else {
            writer.assume_absent(Kind::FileList, hash);
            return false;
        };
        let mut blobs = page.iter().flat_map(blobs_of);
        self.has(writer, Kind::FileList, hash) && blobs.all(|it| self.has(writer, Kind::FileData, &it.blob))
    }

    fn has(&self, writer: &Writer, kind: Kind, hash: &str) -> bool {
        writer.knows(&self.repository.name(kind, hash))
    }
}
