//! A client that reads, writes and deletes generic records at any node, for `oracle::records`.
//!
//! It moves on to new names as it goes. Most records are therefore written only a few times, and a write that a merge
//! loses is not covered up by a later one.

pub(crate) mod store;

use futures_util::future::join;
use oracle::history::{Outcome, Token};
use oracle::records::{Expected, Key, Owner, Policy, Side, Write};
use state::records;

use super::Client;
use crate::book::Book;
use crate::client::{Answer, Failure};
use store::{Change, Store, Stored};

/// After this many values the client begins new names.
const VALUES_PER_NAME: usize = 20;

/// A write as the store and the judge know it.
struct Planned {
    node: usize,
    change: Change,
    value: Option<Token>,
    expected: Expected,
}

impl Client {
    /// Reads a record and writes it. One time in three a second write races for the same version at any node.
    pub(super) async fn record_something(&mut self) -> (&'static str, Answer<()>) {
        self.node = self.running_node();
        let key = self.some_key();
        let stored = match self.read_record(key).await {
            Ok(stored) => stored,
            Err(failure) => return ("record-read", Err(failure)),
        };
        let first = self.plan_write(self.node, key, stored.as_ref());
        let done = if self.chance(3) {
            let second = self.plan_write(self.running_node(), key, stored.as_ref());
            self.book().count("record.race");
            let (first, second) = join(self.write_record(key, first), self.write_record(key, second)).await;
            first.or(second)
        } else {
            self.write_record(key, first).await
        };
        ("record-write", done)
    }

    fn some_key(&self) -> Key {
        let newest = usize::try_from(self.made).unwrap_or(0) / VALUES_PER_NAME;
        let number = if self.chance(2) { newest } else { self.below(newest + 1) };
        let account = Owner::Account(self.user);
        let (owner, policy) = match self.below(24) {
            0..9 => (account, Policy::IslandWins),
            9..18 => (account, Policy::KeepBoth),
            18..21 => (account, Policy::NeedsQuorum),
            21 => (Owner::Cluster, Policy::NeedsQuorum),
            22 => (Owner::Domain, Policy::NeedsQuorum),
            _ => (Owner::User(self.user), Policy::NeedsQuorum),
        };
        Key {
            owner,
            policy,
            number: number as u64,
        }
    }

    async fn read_record(&self, key: Key) -> Answer<Option<Stored>> {
        let began = Book::now();
        let stored = Store::at(&self.world, self.node, key.owner).get(key).await?;
        let call = store::call(self.node, began);
        let found = stored.as_ref().map(|stored| stored.found.clone());
        self.book().judge(|judge| judge.records.read(key, call, found));
        Ok(stored)
    }

    fn plan_write(&mut self, node: usize, key: Key, stored: Option<&Stored>) -> Planned {
        let (expected, condition) = match stored.map(|stored| (stored.found.value, stored.version)) {
            _ if self.chance(12) => (Expected::Any, records::Expected::Any),
            Some((Some(token), version)) => (Expected::Value(token), records::Expected::Version(version)),
            _ => (Expected::Absent, records::Expected::Absent),
        };
        let deletes = stored.is_some() && self.chance(10);
        let (value, bytes) = (!deletes).then(|| self.message()).unzip();
        let is_blob = !deletes && matches!(key.owner, Owner::Account(_)) && self.chance(3);
        Planned {
            node,
            change: Change {
                key,
                expected: condition,
                bytes,
                is_blob,
            },
            value,
            expected,
        }
    }

    async fn write_record(&self, key: Key, planned: Planned) -> Answer<()> {
        let Planned {
            node,
            change,
            value,
            expected,
        } = planned;
        let blob = change.bytes.clone().filter(|_| change.is_blob);
        let began = Book::now();
        let done = Store::at(&self.world, node, key.owner).change(change).await;
        let call = store::call(node, began);
        let (outcome, side) = match &done {
            Ok(side) => (Outcome::Ok, *side),
            Err(failure) => (super::outcome_of(failure), None),
        };
        let write = Write {
            value,
            expected,
            outcome,
            side,
            call,
        };
        let book = self.book();
        book.judge(|judge| judge.records.wrote(key, write));
        book.add("record.conflict", u64::from(matches!(done, Err(Failure::Refused(_)))));
        done?;
        for (counter, applies) in [
            ("record.write", true),
            ("record.delete", value.is_none()),
            ("record.blob_write", blob.is_some()),
            ("record.island_write", side == Some(Side::Island)),
            ("record.directory_write", !matches!(key.owner, Owner::Account(_))),
        ] {
            book.add(counter, u64::from(applies));
        }
        if let Some(bytes) = blob {
            book.acknowledged(began, &bytes);
        }
        Ok(())
    }
}
