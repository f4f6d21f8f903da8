//! A client that sets and clears flags of its own messages on every side of a partition, for `oracle::flags`.
//!
//! Its mailbox is in the account of [`super::SENDER`]. Nobody else changes it, and nothing is expunged from it.

use oracle::flags::{Change, Write};
use oracle::history::{FlagSet, Outcome, Token};
use oracle::message::read;

use super::meddle::make;
use super::{Client, outcome_of};
use crate::book::Book;
use crate::client::imap::{Fetched, Imap, KEYWORDS, flag_list};
use crate::client::{Answer, Failure};

/// The five system flags and the keywords.
const FLAGS: usize = 5 + KEYWORDS.len();
/// It works on this many of the newest messages, so that both sides often change the same one.
const NEWEST: u32 = 6;

/// The mailbox of a client.
pub(crate) fn mailbox_of(client: u32) -> String {
    format!("flags{client}")
}

impl Client {
    pub(super) async fn flag_something(&mut self) -> (&'static str, Answer<()>) {
        self.node = self.running_node();
        let mut imap = match self.open_own().await {
            Ok(imap) => imap,
            Err(failure) => return ("flag-login", Err(failure)),
        };
        let count = match imap.select(&mailbox_of(self.plan.id)).await {
            Ok(_) => imap.exists(),
            Err(Failure::Refused(_)) => 0,
            Err(failure) => return ("flag-select", Err(failure)),
        };
        let (what, done) = if count < 2 || self.chance(6) {
            ("flag-append", self.append_flagged(&mut imap, count == 0).await)
        } else {
            ("flag-store", self.change_a_flag(&mut imap, count).await)
        };
        if done.is_ok() {
            imap.logout().await;
        }
        (what, done)
    }

    async fn append_flagged(&mut self, imap: &mut Imap, creates: bool) -> Answer<()> {
        let name = mailbox_of(self.plan.id);
        if creates {
            make(imap, &name).await?;
        }
        let (token, bytes) = self.message();
        let flags = if self.chance(2) { self.some_flag() } else { FlagSet(0) };
        self.world.ledger(self.plan.id, |ledger| ledger.sent(token, false));
        let appended = imap.append(&name, flags, &bytes).await;
        let outcome = appended.as_ref().map_or_else(outcome_of, |_| Outcome::Ok);
        self.record_flags(token, flags, Change::Append, outcome);
        self.known.insert(appended?, Some(token));
        self.world.ledger(self.plan.id, |ledger| ledger.acknowledged(token));
        Ok(())
    }

    async fn change_a_flag(&mut self, imap: &mut Imap, count: u32) -> Answer<()> {
        let sequence = count as usize - self.below(count.min(NEWEST) as usize);
        let Some((token, message)) = self.identify(imap, sequence).await? else {
            return Ok(());
        };
        let flag = self.some_flag();
        let is_set = |message: &Fetched| message.flags.0 & flag.0 != 0;
        let (change, sign) = if is_set(&message) {
            (Change::Clear, '-')
        } else if self.world.flags(self.plan.id, |log| log.was_cleared(token, flag)) {
            return Ok(());
        } else {
            (Change::Set, '+')
        };
        let command = format!("UID STORE {} {sign}FLAGS {}", message.uid, flag_list(flag));
        let stored = imap.fetch(&command).await;
        let outcome = stored.as_ref().map_or_else(outcome_of, |responses| {
            match responses.iter().rfind(|response| response.uid == message.uid) {
                Some(response) if is_set(response) != is_set(&message) => Outcome::Ok,
                _ => Outcome::Unknown,
            }
        });
        self.record_flags(token, flag, change, outcome);
        stored.map(drop)
    }

    /// A message's token, UID and flags. Its body is read only if the UID is new to this client.
    async fn identify(&mut self, imap: &mut Imap, sequence: usize) -> Answer<Option<(Token, Fetched)>> {
        let fetched = imap.fetch(&format!("FETCH {sequence} (UID FLAGS)")).await?;
        let (Some(message), Some(selected)) = (fetched.into_iter().next_back(), imap.selected()) else {
            return Ok(None);
        };
        let number = (selected.uid_validity, message.uid);
        let mut token = self.known.get(&number).copied().flatten();
        if token.is_none() {
            let bodies = imap.fetch(&format!("UID FETCH {} BODY.PEEK[]", message.uid)).await?;
            token = bodies.iter().find_map(|message| read(&message.body).token);
            self.known.insert(number, token);
        }
        Ok(token.map(|token| (token, message)))
    }

    fn some_flag(&self) -> FlagSet {
        FlagSet(1 << self.below(FLAGS))
    }

    fn record_flags(&self, token: Token, flags: FlagSet, change: Change, outcome: Outcome) {
        let write = Write {
            change,
            outcome,
            node: self.node as u64 + 1,
            at: Book::now(),
        };
        self.world.flags(self.plan.id, |log| log.record(token, flags, write));
    }
}
