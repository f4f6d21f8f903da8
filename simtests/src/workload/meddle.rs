//! Clients that do with the same few mailboxes another thing at each node: where the site is parted, these are its sides, and the merge has
//! to decide.
//!
//! The names are the client's alone, in the account from which mail for other domains comes. In the end a name may mean another mailbox:
//! `oracle::ledger` counts what is there.

use oracle::history::{FlagSet, Token};
use oracle::ledger::Ledger;
use oracle::message::read;

use super::Client;
use super::write::join;
use crate::client::imap::Imap;
use crate::client::{Answer, Failure};

/// Mailboxes that are never deleted, by their last letters. They get other names now and then, so that these are free again.
const LASTING: [&str; 2] = ["a", "b"];
/// Those that are deleted now and then, each at one node only: where that one is alone, the others go on to fill it.
const PASSING: [&str; 3] = ["x", "y", "z"];

fn name_of(client: u32, letter: &str) -> String {
    format!("side{client}{letter}")
}

impl Client {
    pub(super) async fn meddle(&mut self) -> (&'static str, Answer<()>) {
        let members = self.world.members();
        if let Some(node) = self.pick(&members) {
            self.node = *node;
        }
        let mut imap = match self.open_own().await {
            Ok(imap) => imap,
            Err(failure) => return ("meddle-login", Err(failure)),
        };
        let (what, done) = match self.below(16) {
            0..7 => ("meddle-append", self.append_to_one(&mut imap).await),
            7..12 => ("meddle-move", self.move_to_another(&mut imap).await),
            12 => ("meddle-expunge", self.expunge_from_one(&mut imap).await),
            13 => ("meddle-rename", self.rename_one(&mut imap).await),
            _ => ("meddle-delete", self.delete_one(&mut imap).await),
        };
        if done.is_ok() {
            imap.logout().await;
        }
        (what, done)
    }

    /// One of all these mailboxes, and whether it is deleted now and then.
    fn some_side(&self) -> (String, bool) {
        let place = self.below(LASTING.len() + PASSING.len());
        let letter = LASTING.iter().chain(&PASSING).nth(place).copied().unwrap_or_default();
        (name_of(self.plan.id, letter), place >= LASTING.len())
    }

    fn tell_ledger(&self, tell: impl FnOnce(&mut Ledger)) {
        self.world.ledger(self.plan.id, tell);
    }

    async fn append_to_one(&mut self, imap: &mut Imap) -> Answer<()> {
        let (name, is_passing) = self.some_side();
        make(imap, &name).await?;
        let (token, bytes) = self.message();
        self.tell_ledger(|ledger| ledger.sent(token, is_passing));
        imap.append(&name, FlagSet(0), &bytes).await?;
        self.tell_ledger(|ledger| ledger.acknowledged(token));
        Ok(())
    }

    /// Nothing goes to where it would be deleted.
    async fn move_to_another(&mut self, imap: &mut Imap) -> Answer<()> {
        let (from, _) = self.some_side();
        let mut others = LASTING.map(|letter| name_of(self.plan.id, letter)).to_vec();
        others.retain(|name| *name != from);
        let messages = self.most_of(imap, &from).await?;
        let Some(to) = self.pick(&others).filter(|_| !messages.is_empty()) else {
            return Ok(());
        };
        make(imap, to).await?;
        let uids: Vec<u32> = messages.iter().map(|(uid, _)| *uid).collect();
        imap.command(&format!("UID MOVE {} {to}", join(&uids))).await.map(drop)
    }

    async fn expunge_from_one(&mut self, imap: &mut Imap) -> Answer<()> {
        let (name, _) = self.some_side();
        let (uids, tokens): (Vec<u32>, Vec<Token>) = self.most_of(imap, &name).await?.into_iter().unzip();
        if uids.is_empty() {
            return Ok(());
        }
        self.tell_ledger(|ledger| ledger.expunged(&tokens));
        let uids = join(&uids);
        imap.command(&format!("UID STORE {uids} +FLAGS.SILENT (\\Deleted)"))
            .await?;
        imap.command(&format!("UID EXPUNGE {uids}")).await.map(drop)
    }

    /// Most messages of a mailbox, if there is one: their UIDs, and what is in them.
    async fn most_of(&self, imap: &mut Imap, name: &str) -> Answer<Vec<(u32, Token)>> {
        imap.select(name).await?;
        if imap.exists() == 0 {
            return Ok(Vec::new());
        }
        let fetched = imap.fetch("FETCH 1:* (UID BODY.PEEK[])").await?;
        let known = fetched
            .iter()
            .filter_map(|message| Some((message.uid, read(&message.body).token?)));
        Ok(known.filter(|_| !self.chance(4)).collect())
    }

    async fn rename_one(&mut self, imap: &mut Imap) -> Answer<()> {
        let name = name_of(self.plan.id, LASTING[self.below(LASTING.len())]);
        self.made += 1;
        let command = format!("RENAME {name} {name}{}", self.made);
        imap.command(&command).await.map(drop)
    }

    async fn delete_one(&self, imap: &mut Imap) -> Answer<()> {
        let name = name_of(self.plan.id, PASSING[self.node % PASSING.len()]);
        imap.command(&format!("DELETE {name}")).await.map(drop)
    }
}

/// Makes a mailbox, where there is none of this name.
pub(super) async fn make(imap: &mut Imap, name: &str) -> Answer<()> {
    match imap.command(&format!("CREATE {name}")).await {
        Ok(_) | Err(Failure::Refused(_)) => Ok(()),
        Err(failure) => Err(failure),
    }
}
