//! Turns the envelopes of an accepted message into queue entries for the outbox, in place of delivering it.

use mailstore::{Delivered, Ingested, StoreError};
use outbox::{Deposit, Part};

use crate::envelope::{self, Envelope, Purpose};
use crate::{Context, finish};

/// Stores the message for all recipients, or for none.
pub(crate) async fn commit(
    context: &Context,
    message: &Ingested,
    envelopes: Vec<Envelope>,
    deposit: &mut Deposit,
) -> Result<Delivered, StoreError> {
    let mut parts = Vec::new();
    for mut envelope in envelopes {
        if let Purpose::List { gone, .. } = &envelope.purpose {
            // The queue reports them to the list's owner.
            envelope.to.extend(gone.iter().map(envelope::unresolved_member));
        }
        let tagged = finish::tagged(context, message, &envelope).await?;
        let entries = context
            .store
            .prepare_entries(&tagged, &envelope.from, &envelope.to, deposit.is_scheduled());
        parts.push(Part {
            entries: entries.await?,
            header_edits: envelope.header_edits,
        });
    }
    deposit.commit(message, parts).await.map(Delivered::Queued)
}
