//! A client with two sessions, at any nodes, that compete for one message (RFC 7162 3.1.3, RFC 9051 6.4.3).
//!
//! Each round appends a new message to the client's own mailbox, so that no command with an unknown outcome reaches it
//! from an earlier round. The answers then leave only one correct result (I12). That does not hold across a merge, so
//! runs with survivors or mirrors have no such client.

use std::time::Duration;

use oracle::history::FlagSet;

use super::Client;
use super::meddle::make;
use crate::client::imap::{Fetched, Imap};
use crate::client::{Answer, Failure};

/// The second of two racing commands starts at most this much later, which is about the time of a commit.
const HEAD_START_MILLIS_MAX: usize = 8;

/// Two sessions that have selected the mailbox, and the message as both see it.
struct Round {
    first: Imap,
    second: Imap,
    message: Fetched,
}

impl Client {
    pub(super) async fn race(&mut self) -> (&'static str, Answer<()>) {
        let kind = self.below(6);
        let flags = if kind < 3 { FlagSet::DELETED } else { FlagSet(0) };
        let mut round = match self.begin_round(flags).await {
            Ok(round) => round,
            Err(failure) => return ("race-append", Err(failure)),
        };
        let (name, checked) = match kind {
            0 => ("undelete-then-expunge", self.undelete(&mut round, false).await),
            1 | 2 => ("undelete-during-expunge", self.undelete(&mut round, true).await),
            3 => ("store-stale", self.store_stale(&mut round).await),
            4 => ("store-race", self.store_race(&mut round).await),
            _ => ("read-sets-seen", self.read_sets_seen(&mut round).await),
        };
        match checked {
            Ok(()) => (name, round.end().await),
            failed => (name, failed),
        }
    }

    async fn begin_round(&mut self, flags: FlagSet) -> Answer<Round> {
        let name = format!("race{}", self.plan.id);
        self.node = self.running_node();
        let mut first = self.open_own().await?;
        let (_, bytes) = self.message();
        let appended = first.append(&name, flags, &bytes).await;
        if matches!(appended, Err(Failure::Refused(_))) {
            make(&mut first, &name).await?;
        }
        let (_, uid) = appended?;
        self.node = self.running_node();
        let mut second = self.open_own().await?;
        first.select(&name).await?;
        second.select(&name).await?;
        let message = current(&mut second, uid).await?;
        self.expect(message.is_some(), "an appended message is missing at another session");
        let message = message.ok_or_else(|| Failure::Refused("no message".to_owned()))?;
        Ok(Round { first, second, message })
    }

    /// A message that loses `\Deleted` while it exists must survive an EXPUNGE, whatever the other session has seen.
    async fn undelete(&self, round: &mut Round, is_race: bool) -> Answer<()> {
        let Round { first, second, message } = round;
        // Only a STORE by sequence number says whether the message was gone.
        let store = format!("STORE {} -FLAGS.SILENT (\\Deleted)", message.sequence);
        let expunge = format!("UID EXPUNGE {}", message.uid);
        let (stored, expunged) = match is_race {
            true => self.together(second, &store, first, &expunge).await,
            false => (code(second, &store).await, code(first, &expunge).await),
        };
        let was_gone = stored?.contains("[EXPUNGEISSUED]");
        expunged?;
        let exists = current(first, message.uid).await?.is_some();
        self.expect(exists || was_gone, "EXPUNGE removed a message without \\Deleted");
        self.expect(!exists || !was_gone, "STORE missed a message that exists");
        Ok(())
    }

    /// A conditional STORE must fail after another session's change, and leave the flags as they are.
    async fn store_stale(&self, round: &mut Round) -> Answer<()> {
        let Round { first, second, message } = round;
        code(second, &format!("UID STORE {} +FLAGS (\\Answered)", message.uid)).await?;
        let answer = code(first, &store_if_unchanged(message, "\\Flagged")).await?;
        self.expect(answer.contains("[MODIFIED"), "UNCHANGEDSINCE passed after a change");
        let flags = current(second, message.uid).await?.map(|message| message.flags);
        self.expect(flags == Some(FlagSet::ANSWERED), "a failed STORE changed flags");
        Ok(())
    }

    /// Of two STOREs on the same MODSEQ, exactly one takes effect.
    async fn store_race(&self, round: &mut Round) -> Answer<()> {
        let Round { first, second, message } = round;
        let flag = store_if_unchanged(message, "\\Flagged");
        let draft = store_if_unchanged(message, "\\Draft");
        let (flagged, drafted) = self.together(first, &flag, second, &draft).await;
        let winner = match (flagged?.contains("[MODIFIED"), drafted?.contains("[MODIFIED")) {
            (false, true) => Some(FlagSet::FLAGGED),
            (true, false) => Some(FlagSet::DRAFT),
            _ => None,
        };
        let flags = current(second, message.uid).await?.map(|message| message.flags);
        let is_decided = winner.is_some() && flags == winner;
        self.expect(is_decided, "two STOREs on one MODSEQ have no single winner");
        Ok(())
    }

    /// Reading a body sets `\Seen`, and the other session finds that with CHANGEDSINCE.
    async fn read_sets_seen(&self, round: &mut Round) -> Answer<()> {
        let Round { first, second, message } = round;
        let read = first.fetch(&format!("UID FETCH {} BODY[]", message.uid)).await?;
        second.command("NOOP").await?;
        let since = format!("UID FETCH {} (FLAGS) (CHANGEDSINCE {})", message.uid, message.modseq);
        let changed = second.fetch(&since).await?;
        // A node that cannot write still serves the body, and then reports no flag.
        let is_seen = |fetched: &Fetched| fetched.uid == message.uid && fetched.flags == FlagSet::SEEN;
        let is_reported = changed.iter().any(is_seen) || !read.iter().any(is_seen);
        self.expect(is_reported, "CHANGEDSINCE misses the \\Seen of a read");
        Ok(())
    }

    /// Sends two commands at about the same time.
    async fn together(
        &self,
        early: &mut Imap,
        early_command: &str,
        late: &mut Imap,
        late_command: &str,
    ) -> (Answer<String>, Answer<String>) {
        let head_start = Duration::from_millis(self.below(HEAD_START_MILLIS_MAX + 1) as u64);
        tokio::join!(code(early, early_command), async {
            tokio::time::sleep(head_start).await;
            code(late, late_command).await
        })
    }

    fn expect(&self, holds: bool, otherwise: &str) {
        if !holds {
            let what = format!("client {}: {otherwise}", self.plan.id);
            self.book().violation("I12", what);
        }
    }
}

impl Round {
    /// Removes the message, so that the mailbox stays small.
    async fn end(mut self) -> Answer<()> {
        let delete = format!("UID STORE {} +FLAGS.SILENT (\\Deleted)", self.message.uid);
        self.first.command(&delete).await?;
        self.first.command("CLOSE").await?;
        self.first.logout().await;
        self.second.logout().await;
        Ok(())
    }
}

fn store_if_unchanged(message: &Fetched, flag: &str) -> String {
    let Fetched { uid, modseq, .. } = message;
    format!("UID STORE {uid} (UNCHANGEDSINCE {modseq}) +FLAGS ({flag})")
}

/// Runs a command, and returns its tagged OK with the response code.
async fn code(imap: &mut Imap, command: &str) -> Answer<String> {
    let tagged = imap.command(command).await?.pop();
    Ok(tagged.map(|response| response.text).unwrap_or_default())
}

/// The message after every write that was acknowledged so far, or `None` if it is gone.
async fn current(imap: &mut Imap, uid: u32) -> Answer<Option<Fetched>> {
    imap.command("NOOP").await?;
    let fetched = imap.fetch(&format!("UID FETCH {uid} (FLAGS MODSEQ)")).await?;
    Ok(fetched.into_iter().rfind(|message| message.uid == uid))
}
