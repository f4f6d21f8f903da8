//! Mailbox/set (RFC 8621 2.5).
//!
//! A name, a role, a subscription and a sort order are separate writes. Once the first has succeeded, so has the
//! change, and the response has the true value of any property that could not be written.

use std::collections::BTreeSet;

use core_types::MailboxName;
use core_types::limits::MAILBOX_DEPTH_MAX;
use emails::mailbox_id;
use jmap_proto::{Object, SetArguments, SetError, SetResponse, apply_patch, check_state, take};
use mailstore::StoreError;
use serde::de::DeserializeOwned;
use serde_json::Value;
use state::Refusal;
use state::rows::SpecialUse;

use super::tree::ROLES;
use super::{AllCounts, COUNTS, Mailbox, NAME_BYTES_MAX, Tree, open, state};
use crate::{Call, Reply, set_error};

pub(crate) async fn set(call: &mut Call, mut arguments: Object) -> Reply {
    let removes_emails = take(&mut arguments, "onDestroyRemoveEmails")?.unwrap_or(false);
    let arguments = SetArguments::parse(arguments)?;
    if !is_personal(&arguments) {
        call.writable_account(&arguments.account_id).await?;
    }
    let tree = open(call, &arguments.account_id).await?;
    let old_state = state(&call.context, &tree).await?;
    check_state(arguments.if_in_state.as_deref(), &old_state)?;
    let mut response = SetResponse::new(&arguments.account_id, &old_state);
    let uncreated = arguments.create.keys().map(|id| format!("#{id}")).collect();
    let mut editor = Editor {
        call,
        tree,
        removes_emails,
        uncreated,
        failure: None,
    };
    let mut pending = Vec::from_iter(arguments.create.iter().map(|(id, object)| (id, Change::Create(object))));
    pending.extend(arguments.update.iter().map(|(id, patch)| (id, Change::Update(patch))));
    pending.extend(arguments.destroy.iter().map(|id| (id, Change::Destroy)));
    // RFC 8620 5.3: a change may depend on a later one, for its parent, its name or the removal of its children.
    for _ in 0..=MAILBOX_DEPTH_MAX {
        let count = pending.len();
        for (id, change) in std::mem::take(&mut pending) {
            if let Some("invalidProperties" | "alreadyExists" | "mailboxHasChild" | "notFound") =
                editor.attempt(id, change, &mut response).await
            {
                pending.push((id, change));
            }
            tokio::task::yield_now().await;
        }
        if pending.len() == count {
            break;
        }
    }
    response.new_state = state(&editor.call.context, &editor.tree)
        .await
        .map_err(|_| StoreError::Unknown)?;
    Ok(response.into_value())
}

/// Whether a call changes only what is kept in the user's own account.
fn is_personal(arguments: &SetArguments) -> bool {
    let mut names = arguments.update.values().flat_map(Object::keys);
    arguments.create.is_empty()
        && arguments.destroy.is_empty()
        && !arguments.update.is_empty()
        && names.all(|name| name == "isSubscribed" || name == "sortOrder")
}

#[derive(Clone, Copy)]
enum Change<'a> {
    Create(&'a Object),
    Update(&'a Object),
    Destroy,
}

struct Editor<'a> {
    call: &'a mut Call,
    tree: Tree,
    removes_emails: bool,
    /// References to this call's creation ids, which hide those of earlier calls.
    uncreated: BTreeSet<String>,
    /// After the store has failed, the remaining changes do not wait for it.
    failure: Option<SetError>,
}

/// The properties that a client sets.
struct Wanted {
    path: MailboxName,
    role: Option<String>,
    sort_order: u32,
    is_subscribed: bool,
}

impl Editor<'_> {
    /// Records the result of a change, and returns the type of its error.
    async fn attempt(&mut self, id: &str, change: Change<'_>, response: &mut SetResponse) -> Option<&'static str> {
        let resolved = self.resolve(id);
        let result = match (self.failure.clone(), change) {
            (Some(error), _) => Err(error),
            (_, Change::Create(object)) => Box::pin(self.create(id, object.clone())).await,
            (_, Change::Update(patch)) => Box::pin(self.update(&resolved, patch)).await,
            (_, Change::Destroy) => Box::pin(self.destroy(&resolved)).await.map(|()| Value::Null),
        };
        let kind = result.as_ref().err().map(|error| error.kind);
        if matches!(kind, Some("serverUnavailable" | "serverPartialFail")) {
            self.failure = Some(SetError::new("serverUnavailable"));
        }
        let key = if result.is_ok() { &resolved } else { id };
        match change {
            Change::Create(_) => {
                response.not_created.remove(id);
                response.record_create(id, result);
            }
            Change::Update(_) => {
                response.not_updated.remove(id);
                response.record_update(key, result);
            }
            Change::Destroy => {
                response.not_destroyed.remove(id);
                response.record_destroy(key, result.map(drop));
            }
        }
        kind
    }

    async fn create(&mut self, creation_id: &str, mut object: Object) -> Result<Value, SetError> {
        // Libraries send nulls or defaults for the properties that the server sets. The response has their values.
        object.retain(|name, value| SETTABLE.contains(&name.as_str()) || !(value.is_null() || is_server_set(name)));
        let wanted = self.validate(&mut object, &Object::new())?;
        let special_use = wanted.role.as_deref().map(|role| self.special_use(role)).transpose()?;
        self.check_free(&wanted.path)?;
        let id = mailbox_id(
            self.tree
                .mail
                .create(wanted.path.clone(), special_use)
                .await
                .map_err(name_error)?,
        );
        self.call.note_created(creation_id, &id);
        self.uncreated.remove(&format!("#{creation_id}"));
        self.reload().await?;
        self.save_personal(&id, &wanted, true).await?;
        // The right to create does not imply the right to list.
        let created = self.tree.find(&id).map(|mailbox| AllCounts::default().object(mailbox));
        Ok(differences(
            created.unwrap_or_else(|| Object::from_iter([("id".to_owned(), id.into())])),
            &object,
        ))
    }

    async fn update(&mut self, id: &str, patch: &Object) -> Result<Value, SetError> {
        let mailbox = self.tree.find(id).cloned().ok_or_else(SetError::not_found)?;
        let counted = Vec::from_iter(
            COUNTS
                .map(str::to_owned)
                .into_iter()
                .filter(|name| patch.contains_key(name)),
        );
        let current = AllCounts::read(self.call, &self.tree, &counted).await?.object(&mailbox);
        let mut object = current.clone();
        let mut patch = patch.clone();
        patch.retain(|name, value| !(value.is_null() && is_server_set(name)));
        apply_patch(&mut object, &patch)?;
        let wanted = self.validate(&mut object, &current)?;
        let has_new_role = wanted.role.as_deref() != mailbox.role;
        if has_new_role && (mailbox.row.is_none() || mailbox.path.is_inbox() || self.tree.mail.is_shared()) {
            return Err(SetError::invalid_property(
                "role",
                "the role of this mailbox cannot change",
            ));
        }
        let role = wanted.role.as_deref().filter(|_| has_new_role);
        let special_use = role.map(|role| self.special_use(role)).transpose()?;
        let is_renamed = wanted.path != mailbox.path;
        if is_renamed {
            self.rename(&mailbox, &wanted.path).await?;
        }
        if has_new_role {
            let result = self.tree.mail.set_special_use(mailbox.guid, special_use).await;
            match is_renamed {
                true => log_failure(result),
                false => result.map_err(set_error)?,
            }
        }
        self.save_personal(id, &wanted, is_renamed || has_new_role).await?;
        for name in ["parentId", "role"] {
            object.entry(name).or_insert(Value::Null);
        }
        Ok(differences(
            self.tree.find(id).map(Mailbox::properties).unwrap_or_default(),
            &object,
        ))
    }

    /// Subscriptions are names, so they are moved along.
    async fn rename(&mut self, mailbox: &Mailbox, to: &MailboxName) -> Result<(), SetError> {
        let row = mailbox.row.as_ref().filter(|_| mailbox.may_rename());
        let row = row.ok_or_else(|| SetError::new("forbidden").describe("this mailbox cannot be renamed or moved"))?;
        if to.is_below(&mailbox.path) {
            return Err(SetError::invalid_property("parentId", Refusal::IntoItself));
        }
        self.check_free(to)?;
        self.tree.mail.rename(row, to.clone()).await.map_err(name_error)?;
        let move_subscriptions = async {
            for old in self.tree.iter() {
                if old.is_subscribed
                    && let Some(Ok(new)) = old.path.moved(&mailbox.path, to)
                {
                    self.tree.subscribe(&new, true).await?;
                    self.tree.subscribe(&old.path, false).await?;
                }
            }
            Ok(())
        };
        log_failure(move_subscriptions.await);
        self.reload().await
    }

    async fn destroy(&mut self, id: &str) -> Result<(), SetError> {
        let mailbox = self.tree.find(id).ok_or_else(SetError::not_found)?;
        if mailbox.row.is_some() && !mailbox.may_delete() {
            return Err(SetError::new("forbidden").describe("this mailbox cannot be deleted"));
        }
        let has_child = self.tree.iter().any(|other| other.parent == Some(mailbox.guid));
        let row = mailbox
            .row
            .as_ref()
            .filter(|_| !has_child)
            .ok_or_else(|| SetError::new("mailboxHasChild"))?;
        if row.message_count > row.deleted_count && !self.removes_emails {
            return Err(SetError::new("mailboxHasEmail"));
        }
        let deleted = match self.removes_emails {
            true => self.tree.mail.delete(row).await,
            false => self.tree.mail.delete_empty(row).await,
        };
        if matches!(deleted, Err(StoreError::Refused(Refusal::InUse(_)))) {
            return Err(SetError::new("mailboxHasEmail"));
        }
        if matches!(deleted, Ok(()) | Err(StoreError::Unknown)) {
            let (client, user) = (self.call.user.peer, self.call.user.account.address.to_string());
            let name = self.tree.imap_name(&row.name);
            let (mailbox, messages) = (name.as_ref().unwrap_or(&row.name).as_str(), row.message_count);
            let outcome = if deleted.is_ok() { "ok" } else { "unknown" };
            tracing::info!(protocol = "jmap", %client, outcome, user, mailbox, messages, "mailbox deleted");
        }
        deleted.map_err(set_error)?;
        if mailbox.is_subscribed {
            log_failure(self.tree.subscribe(&mailbox.path, false).await);
        }
        self.reload().await
    }

    async fn save_personal(&mut self, id: &str, wanted: &Wanted, mut has_written: bool) -> Result<(), SetError> {
        let Some(mailbox) = self.tree.find(id).cloned() else {
            return Ok(());
        };
        let mut result = Ok(());
        if wanted.sort_order != mailbox.sort_order {
            result = self.tree.save_sort_order(mailbox.guid, wanted.sort_order).await;
            has_written |= result.is_ok();
        }
        if wanted.is_subscribed != mailbox.is_subscribed && (has_written || result.is_ok()) {
            result = result.and(self.tree.subscribe(&mailbox.path, wanted.is_subscribed).await);
        }
        match has_written {
            true => log_failure(result),
            false => result.map_err(set_error)?,
        }
        self.reload().await
    }

    /// Reads the mailboxes after a write.
    async fn reload(&mut self) -> Result<(), SetError> {
        self.tree.reload().await.map_err(|_| set_error(StoreError::Unknown))
    }

    /// Also resolves `parentId` in the object.
    fn validate(&self, object: &mut Object, current: &Object) -> Result<Wanted, SetError> {
        let mut others = BTreeSet::from_iter(object.keys().chain(current.keys()));
        others.retain(|name| !SETTABLE.contains(&name.as_str()) && object.get(*name) != current.get(*name));
        if !others.is_empty() {
            return Err(SetError::invalid_properties(others).describe("unknown, or set by the server"));
        }
        let name: String = property(object, "name")?.unwrap_or_default();
        let is_too_long = name.len() > NAME_BYTES_MAX && object.get("name") != current.get("name");
        if is_too_long || name.contains(MailboxName::SEPARATOR) {
            return Err(SetError::invalid_property(
                "name",
                format!("a name has at most {NAME_BYTES_MAX} octets and no slash"),
            ));
        }
        let mut path = MailboxName::parse(&name).map_err(|error| SetError::invalid_property("name", error))?;
        if let Some(id) = property::<String>(object, "parentId")?.map(|id| self.resolve(&id)) {
            let parent = self
                .tree
                .find(&id)
                .ok_or_else(|| SetError::invalid_property("parentId", "no such mailbox"))?;
            path = MailboxName::parse(&format!("{}/{name}", parent.path))
                .map_err(|error| SetError::invalid_property("parentId", error))?;
            object.insert("parentId".to_owned(), id.into());
        }
        let sort_order = u32::try_from(property::<i32>(object, "sortOrder")?.unwrap_or(0));
        Ok(Wanted {
            path,
            role: property(object, "role")?,
            sort_order: sort_order.map_err(|_| SetError::invalid_property("sortOrder", "must not be negative"))?,
            is_subscribed: property(object, "isSubscribed")?.unwrap_or(true),
        })
    }

    fn special_use(&self, role: &str) -> Result<SpecialUse, SetError> {
        if self.tree.iter().any(|mailbox| mailbox.role == Some(role)) {
            return Err(SetError::invalid_property("role", "another mailbox has this role"));
        }
        let found = ROLES
            .iter()
            .find(|(name, _)| *name == role)
            .map(|(_, special_use)| *special_use);
        found.ok_or_else(|| {
            SetError::invalid_property(
                "role",
                "must be archive, drafts, junk, scheduled, sent, snoozed or trash",
            )
        })
    }

    /// A mailbox may take the place of a placeholder.
    fn check_free(&self, path: &MailboxName) -> Result<(), SetError> {
        match self.tree.at(path).filter(|other| other.row.is_some()) {
            Some(other) => Err(SetError::new("alreadyExists")
                .describe("a mailbox of this name exists")
                .with("existingId", mailbox_id(other.guid))),
            None => Ok(()),
        }
    }

    fn resolve(&self, id: &str) -> String {
        if self.uncreated.contains(id) {
            id.to_owned()
        } else {
            self.call.resolve(id)
        }
    }
}

fn property<T: DeserializeOwned>(object: &Object, name: &str) -> Result<Option<T>, SetError> {
    let value = object.get(name).filter(|value| !value.is_null());
    value
        .map(jmap_proto::read)
        .transpose()
        .map_err(|error| SetError::invalid_property(name, error))
}

fn is_server_set(name: &str) -> bool {
    name == "id" || name == "myRights" || COUNTS.contains(&name)
}

/// The properties that are not as the client expects, or null.
fn differences(mut actual: Object, expected: &Object) -> Value {
    actual.retain(|name, value| expected.get(name) != Some(value));
    (!actual.is_empty()).then_some(actual).into()
}

fn name_error(error: StoreError) -> SetError {
    match error {
        StoreError::Refused(Refusal::AlreadyExists | Refusal::BadName(_)) => SetError::invalid_property("name", error),
        error => set_error(error),
    }
}

fn log_failure(result: Result<(), StoreError>) {
    if let Err(error) = result {
        tracing::info!(%error, "cannot save the role, subscription or sort order of a changed mailbox");
    }
}

const SETTABLE: [&str; 5] = ["name", "parentId", "role", "sortOrder", "isSubscribed"];
