//! SieveScript/set (RFC 9661 2.4).

use std::collections::BTreeMap;

use directory::Typed;
use jmap_proto::{MethodError, Object, SetArguments, SetError, SetResponse, check_state, take};
use mailstore::{AccountMail, StoreError};
use scripts::{ScriptError, ScriptInfo, Scripts};
use serde_json::{Value, json};

use super::{IDS_RECORD, ScriptIds, all, checked_source, objects, script_error, to_json};
use crate::sending::properties::{Properties, server_set};
use crate::sending::{derived_id, update};
use crate::{Call, Error, Reply, set_error, small_state};

type Known = BTreeMap<String, ScriptInfo>;

pub(crate) async fn set(call: &mut Call, mut arguments: Object) -> Reply {
    let activate: Option<String> = take(&mut arguments, "onSuccessActivateScript")?;
    let deactivate = take(&mut arguments, "onSuccessDeactivateScript")?.unwrap_or(false);
    let arguments = SetArguments::parse(arguments)?;
    call.own_account(&arguments.account_id).await?;
    let mail = call.writable_account(&arguments.account_id).await?;
    let state = small_state::state(&objects(&mail).await?);
    check_state(arguments.if_in_state.as_deref(), &state)?;
    let mut response = SetResponse::new(&arguments.account_id, &state);
    let scripts = Scripts::new(mail.clone(), call.context.pool.clone());
    let editor = Editor { mail, scripts };
    for (creation_id, object) in &arguments.create {
        let result = editor.create(call, object).await;
        if let Some(id) = result.as_ref().ok().and_then(|created| created["id"].as_str()) {
            call.note_created(creation_id, id);
        }
        response.record_create(creation_id, result);
    }
    for (id, patch) in &arguments.update {
        let id = call.resolve(id);
        response.record_update(&id, editor.update(call, &id, patch).await);
    }
    for id in &arguments.destroy {
        let id = call.resolve(id);
        response.record_destroy(&id, editor.destroy(&id).await);
    }
    if response.not_created.is_empty() && response.not_updated.is_empty() && response.not_destroyed.is_empty() {
        editor
            .activate(activate.map(|id| call.resolve(&id)), deactivate, &mut response)
            .await?;
    }
    response.new_state = small_state::state(&objects(&editor.mail).await.map_err(|_| StoreError::Unknown)?);
    Ok(response.into_value())
}

struct Editor {
    mail: AccountMail,
    scripts: Scripts,
}

impl Editor {
    async fn create(&self, call: &Call, object: &Object) -> Result<Value, SetError> {
        let mut properties = Properties(object.clone());
        let name = self.name(&mut properties)?;
        let blob_id: String = properties.required("blobId")?;
        if properties.optional("isActive")? == Some(true) {
            return Err(SetError::invalid_property("isActive", "use onSuccessActivateScript"));
        }
        properties.finish()?;
        check_free(&self.known().await?, &name)?;
        let source = checked_source(call, &self.mail, &blob_id).await?;
        self.scripts.put(&name, &source).await.map_err(script_error)?;
        let created = self.known().await?.into_iter().find(|(_, script)| script.name == name);
        let (id, script) = created.ok_or_else(SetError::not_found)?;
        Ok(server_set(to_json(&id, &script), object))
    }

    async fn update(&self, call: &Call, id: &str, patch: &Object) -> Result<Value, SetError> {
        let mut known = self.known().await?;
        let old = known.remove(id).ok_or_else(SetError::not_found)?;
        let mut properties = Properties::patched(&to_json(id, &old), patch, &["id", "isActive"])?;
        let mut expected = properties.0.clone();
        expected.extend([("id".to_owned(), json!(id)), ("isActive".to_owned(), json!(old.active))]);
        let name = self.name(&mut properties)?;
        let blob_id: String = properties.required("blobId")?;
        properties.finish()?;
        check_free(&known, &name)?;
        // Both steps are checked before the first is taken.
        let mut source = None;
        if patch.contains_key("blobId") {
            let size = source.insert(checked_source(call, &self.mail, &blob_id).await?).len() as u64;
            self.scripts.have_space(&old.name, size).await.map_err(script_error)?;
        }
        if name != old.name {
            self.rename(id, &old.name, &name).await?;
        }
        if let Some(source) = source {
            self.scripts.put(&name, &source).await.map_err(script_error)?;
        }
        let changed = self
            .known()
            .await?
            .get(id)
            .map(|script| server_set(to_json(id, script), &expected));
        Ok(changed.filter(|changed| *changed != json!({})).unwrap_or_default())
    }

    /// The id belongs to both names during the rename, so a crash does not change it.
    async fn rename(&self, id: &str, old: &str, new: &str) -> Result<(), SetError> {
        if new.len() > scripts::CAPABILITIES.name_bytes_max {
            return Err(script_error(ScriptError::BadName));
        }
        self.save_ids(Some((new.to_owned(), id.to_owned()))).await?;
        let renamed = self.scripts.rename(old, new).await;
        self.save_ids(None).await?;
        renamed.map_err(script_error)
    }

    async fn destroy(&self, id: &str) -> Result<(), SetError> {
        let script = self.known().await?.remove(id).ok_or_else(SetError::not_found)?;
        // Another script may have the first name of this one, and must not inherit its id.
        if id != derived_id('R', &script.name) {
            self.save_ids(None).await?;
        }
        self.scripts.delete(&script.name).await.map_err(script_error)
    }

    /// An unknown id is ignored. The response gets each change of `isActive`.
    async fn activate(&self, id: Option<String>, deactivate: bool, response: &mut SetResponse) -> Result<(), Error> {
        let known = all(&self.mail).await.map_err(|_| StoreError::Unknown)?;
        let name = id.and_then(|id| known.get(&id)).map(|script| script.name.as_str());
        if name.is_none() && !deactivate {
            return Ok(());
        }
        let failed = |error| MethodError::new("serverPartialFail").describe(error);
        self.scripts.activate(name).await.map_err(failed)?;
        for (id, script) in known.iter().filter(|(_, it)| it.active != (name == Some(&it.name))) {
            let created = response.created.values_mut().find(|created| created["id"] == *id);
            let entry = created.unwrap_or_else(|| response.updated.entry(id.clone()).or_default());
            entry["isActive"] = json!(!script.active);
        }
        Ok(())
    }

    async fn save_ids(&self, extra: Option<(String, String)>) -> Result<(), SetError> {
        let known = self.known().await?;
        let edit = |record: &mut Typed<ScriptIds>| {
            // Until it has renamed its script, a request leaves the second names of other requests alone.
            if extra.is_none() {
                record.value.by_name.clear();
            }
            let ids = known.iter().map(|(id, script)| (script.name.clone(), id.clone()));
            record.value.by_name.extend(ids.chain(extra.clone()));
            Ok(true)
        };
        update(&self.mail, IDS_RECORD, edit).await
    }

    /// ManageSieve needs a name, so a script without one gets one.
    fn name(&self, properties: &mut Properties) -> Result<String, SetError> {
        let generated = || {
            format!(
                "script-{:.8}",
                blake3::hash(&self.mail.store().new_message_guid().0).to_hex().as_str()
            )
        };
        Ok(properties.optional("name")?.unwrap_or_else(generated))
    }

    async fn known(&self) -> Result<Known, SetError> {
        all(&self.mail).await.map_err(set_error)
    }
}

fn check_free(known: &Known, name: &str) -> Result<(), SetError> {
    match known.iter().find(|(_, script)| script.name == name) {
        Some((id, _)) => Err(script_error(ScriptError::AlreadyExists(name.to_owned())).with("existingId", id.as_str())),
        None => Ok(()),
    }
}
