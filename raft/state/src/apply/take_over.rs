//! `TakeOver`: an island goes on from where the one of another node was.
//!
//! Its rows stand in the state already. That node may be alive behind a cut, and go on as well: MODSEQs are lifted above what it gives, and
//! the queue is not this node's alone. When this island is merged, so is the other one, up to the ops that were here
//! ([`crate::island::taken_over`]).

use core_types::MailboxGuid;

use crate::apply::tx::{Halt, Tx, refuse};
use crate::apply::{merge_queue, records};
use crate::island::{self, IslandId, NoteRow};
use crate::keys::{self, Space};
use crate::outcome::{Outcome, Refusal};
use crate::{lanes, store};

pub(crate) fn apply(tx: &mut Tx<'_>, other: &IslandId, revision: u64) -> Result<Outcome, Halt> {
    if tx.slot == lanes::TRUNK {
        return refuse(Refusal::Invalid("only islands go on from others".to_owned()));
    }
    let mut noted = Vec::new();
    store::scan(tx.view(), &Space::IslandMailbox.range(&[]), &mut |key, _: NoteRow| {
        noted.push(MailboxGuid(store::part(key, 17)?));
        Ok(true)
    })?;
    for mailbox in noted {
        let slot = tx.slot;
        if let Some(row) = tx.any_mailbox(mailbox)? {
            row.highest_modseq = lanes::lifted_again(slot, row.highest_modseq);
        }
    }
    for account in island::accounts(tx.view())? {
        tx.put(keys::merged(other, account), &revision)?;
        records::end_epoch(tx, account)?;
    }
    merge_queue::share(tx)
}
