//! `Conditional`: applies a client's change only if its account is as the client has read it.

use crate::apply::apply_mailbox_op;
use crate::apply::tx::{Halt, Tx, refuse};
use crate::fingerprint::{self, Conditional};
use crate::outcome::{Outcome, Refusal};

pub(super) fn apply(tx: &mut Tx<'_>, conditional: &Conditional) -> Result<Outcome, Halt> {
    let Conditional { account, coverage, .. } = conditional;
    if conditional.op.changed_accounts() != [*account] {
        return refuse(Refusal::Invalid(
            "the op is no change of the condition's account".into(),
        ));
    }
    tx.account(*account)?;
    let before = fingerprint::read(tx.view(), *account, coverage)?;
    // The tail of a log is applied with other numbers than on the trunk, which may have acknowledged the op.
    if conditional.expected.is_some_and(|expected| expected != before) && !tx.is_from_tail {
        return refuse(Refusal::StateChanged);
    }
    let outcome = Box::new(apply_mailbox_op(tx, &conditional.op)?);
    tx.write_mailboxes()?;
    let after = fingerprint::read(tx.view(), *account, coverage)?;
    Ok(Outcome::Conditional { before, after, outcome })
}
