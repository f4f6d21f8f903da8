//! Records an Email/copy that destroys its originals, so that the server finishes it after a failure.

use std::collections::BTreeMap;

use core_types::{MailboxGuid, feature_level};
use emails::Snapshot;
use jmap_proto::{CopyArguments, Object, SetResponse};
use mailstore::pending_move::{MovedEmail, PendingMove};
use mailstore::{Rights, StoreError};
use serde_json::Value;

use super::target::Target;
use super::update::is_outage_kind;
use crate::Reply;

/// `None` if the server is to delete nothing by itself. It could not evaluate `destroyFromIfInState` later.
pub(super) async fn begin(
    target: &Target<'_>,
    snapshot: &Snapshot,
    arguments: &CopyArguments,
) -> Result<Option<PendingMove>, StoreError> {
    let source = snapshot.mail();
    if !arguments.on_success_destroy_original
        || arguments.destroy_from_if_in_state.is_some()
        || source.store().groups().level().await? < feature_level::PENDING_WRITES
    {
        return Ok(None);
    }
    let permissions = source.permissions().await?;
    let mailboxes = target.mail.mailboxes().await?;
    let uid_next = BTreeMap::from_iter(mailboxes.iter().map(|row| (row.guid, row.uid_next)));
    let plan = |object: &Object| {
        let id = target.call.resolve(object.get("id")?.as_str()?);
        let email = snapshot.email(emails::parse_email_id(&id)?)?;
        let originals = Vec::from_iter(email.copies.iter().map(|(mailbox, row)| (*mailbox, row.guid)));
        let may_delete = |mailbox: MailboxGuid| permissions.rights(mailbox).contains(Rights::DELETE);
        let destination = |id: &String| target.mailbox(id).and_then(|it| Some((it, *uid_next.get(&it)?)));
        // A failed copy into several mailboxes is removed again, so its original must stay.
        let mailbox_ids = object.get("mailboxIds")?.as_object().filter(|ids| ids.len() == 1)?;
        let destinations = mailbox_ids.keys().map(destination);
        originals.iter().all(|it| may_delete(it.0)).then_some(MovedEmail {
            blob: email.row.blob,
            destinations: destinations.collect::<Option<_>>()?,
            originals,
        })
    };
    let emails = Vec::from_iter(arguments.create.values().filter_map(plan));
    if emails.is_empty() {
        return Ok(None);
    }
    let pending = PendingMove::begin(source, target.mail.account().id, emails).await?;
    Ok(Some(pending))
}

/// Whether no outage has left a copy or a deletion in doubt. `destroyed` is the reply of the implicit Email/set.
pub(super) fn is_settled(copied: &SetResponse, destroyed: &Reply) -> bool {
    let Ok(destroyed) = destroyed else { return false };
    let refusals = destroyed.get("notDestroyed").and_then(Value::as_object).into_iter();
    let kinds = refusals.flatten().filter_map(|(_, error)| error.get("type")?.as_str());
    !kinds
        .chain(copied.not_created.values().map(|it| it.kind))
        .any(is_outage_kind)
}
