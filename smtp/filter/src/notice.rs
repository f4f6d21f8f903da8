//! The filter's own messages to users and administrators.

use std::collections::BTreeMap;

use core_types::{Address, BoxFuture};
use directory::Account;
use mailstore::{DeliverTo, EnvelopeFrom, Ingested, MailStore, StoreError};
use mime::compose::{Body, Composer};

/// Tells a user for which of the recipients that they named their accepted message is held, and why.
pub fn tell_of_holds<'a>(
    store: &'a MailStore,
    user: &'a Account,
    message: &'a Ingested,
    held: &'a BTreeMap<Address, String>,
) -> BoxFuture<'a, Result<(), StoreError>> {
    Box::pin(async move {
        let structure = message.cached_structure();
        let subject = structure.as_ref().and_then(|it| it.envelope()?.subject.as_deref());
        let subject = subject.map(mime::decode_header_text).unwrap_or_default();
        let mut text = format!("The mail filter holds your message \"{subject}\" for these recipients:\r\n\r\n");
        for (recipient, reason) in held {
            text += &format!("{recipient} ({reason})\r\n");
        }
        text += "\r\nThey get it only if it is released. Ask them or your administrator.\r\n";
        let to = DeliverTo {
            address: user.address.clone(),
            accounts: vec![user.clone()],
            foreign: Vec::new(),
            notify: 0,
            original: None,
        };
        send(store, to, "Your message is held", &text).await
    })
}

pub(crate) async fn send(store: &MailStore, to: DeliverTo, subject: &str, text: &str) -> Result<(), StoreError> {
    let (recipient, domain, id) = (&to.address, &to.address.domain, store.new_message_guid());
    let bytes = Composer::with_return_path(None)
        .from("Everpost", &format!("MAILER-DAEMON@{domain}"))
        .to(&recipient.to_string())
        .date(store.clock().now())
        .message_id(&format!("{id}@{domain}"))
        .subject(subject)
        .field("Auto-Submitted", "auto-generated")
        .finish(Body::text(text));
    let mut ingest = store.ingest();
    ingest.write(&bytes).await?;
    let message = store.finish_ingest(ingest).await?;
    let results = store.deliver(&message, &EnvelopeFrom::server(), &[to], false).await;
    results.into_iter().try_for_each(|result| result.map(drop))
}
