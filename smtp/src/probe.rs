//! The transaction of a node's probe: the filter and the store judge the message, and nobody gets it.
//!
//! Invariant: the reply is never 250.

use directory::{Account, Recipient};
use mailstore::sending::Accepted;
use mailstore::{DeliveryPlan, StoreError};
use smtp_proto::{Enhanced, ForwardPath, Reply};
use state::directory::Resolution;

use crate::Context;
use crate::message::Message;
use crate::policy::{self, Resolved};

/// The text of the reply to a probe that would have been delivered.
pub const PROBE_PASSED: &str = "The probe has passed";
const ACCOUNTS_TRIED: usize = 100;

/// Stands in for the postmaster of a domain that has none: one of its accounts, or else nobody. `None` if it has one.
pub(crate) async fn stand_in(context: &Context, path: &ForwardPath) -> Result<Option<Resolved>, Reply> {
    let ForwardPath::Mailbox(address) = path else {
        return Ok(None);
    };

    let read = context.store.directory().query(|reader| {
        if reader.resolve_without(address, &[])? != Resolution::Unattended {
            return Ok(None);
        }
        let mut rows = reader.accounts(None, ACCOUNTS_TRIED)?.into_iter();
        let row = rows.find(|row| row.active && row.address.domain == address.domain);
        Ok(Some(Vec::from_iter(row.map(|row| Account {
            id: row.account,
            address: row.address,
            group: row.group,
        }))))
    });
    let Some(accounts) = read.await.map_err(|error| policy::lookup_refusal(&error))? else {
        return Ok(None);
    };

    let found = Recipient::Known {
        accounts,
        foreign: Vec::new(),
        lists: Vec::new(),
    };
    policy::known(address.clone(), found).map(Some)
}

/// The reply to a probe. Only this node reads it, so it says more than a client would be told.
pub(crate) async fn finish(context: &Context, message: Message) -> Reply {
    match judge(context, message).await {
        Ok(()) => Reply::new(451, Enhanced(4, 0, 0), PROBE_PASSED),
        Err(reply) => reply,
    }
}

async fn judge(context: &Context, message: Message) -> Result<(), Reply> {
    let id = message.id().to_owned();
    let (message, _) = Box::pin(message.authenticate()).await?;
    let message = Box::pin(message.finish()).await.map_err(|error| store_fault(&error))?;

    if let Some(filtering) = &message.filtering {
        let checked = filtering.check_probe(&id, message.ingested.clone()).await;
        check_plans(&checked.map_err(|rejected| rejected.reply)?)?;
    }

    for recipient in &message.recipients {
        let taken = context.store.probe_delivery(&recipient.address.domain).await;
        taken.map_err(|error| store_fault(&error))?;
    }
    Ok(())
}

/// A sender would get 250 for a message that is held or discarded, but it would not arrive.
fn check_plans(accepted: &Accepted) -> Result<(), Reply> {
    let local = accepted.decisions.values().map(|decision| &decision.plan);
    for DeliveryPlan { hold, copies, .. } in local.chain(accepted.remote.values()) {
        let text = match hold {
            Some(reason) => format!("The filter holds a harmless message: {reason}"),
            None if copies.is_empty() => "The filter discards a harmless message".to_owned(),
            None => continue,
        };
        return Err(Reply::with_text(451, Enhanced(4, 7, 1), text));
    }
    Ok(())
}

fn store_fault(error: &StoreError) -> Reply {
    Reply::with_text(451, Enhanced(4, 3, 0), error.to_string())
}
