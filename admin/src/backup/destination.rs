//! Requests that set up scheduled backups. A destination is tested on this node before anything is stored.

use admin_api::backup::{KEY, KEY_FILE, NODE, S3_CREDENTIALS, TARGET, is_valid};
use admin_api::backup_destination::{BackupDestination, BackupSecrets, S3Credentials, target_mistake};
use admin_api::jobs::Location;
use admin_api::recovery_file::RecoveryFile;
use admin_api::settings::Definition;
use admin_api::values::trim;
use admin_api::{SettingChange, SettingChanges};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use core_types::{NodeId, hex};

use crate::request::context::{Context, operations};
use crate::request::json::{Answer, Body};
use crate::request::notes::add_warning;
use crate::settings::batch;

pub(crate) async fn disks(State(context): State<Context>) -> Answer<Vec<String>> {
    operations(&context)?.backup_disks().await.map(Json)
}

pub(crate) async fn secrets(State(context): State<Context>) -> Answer<BackupSecrets> {
    let credentials = stored(&context, &S3_CREDENTIALS).await?;
    Ok(Json(BackupSecrets {
        key: stored(&context, &KEY).await?,
        credentials: credentials.as_deref().and_then(S3Credentials::parse),
    }))
}

pub(crate) async fn recovery_file(State(context): State<Context>) -> Answer<RecoveryFile> {
    operations(&context)?.recovery_file().await.map(Json)
}

pub(crate) async fn set(State(context): State<Context>, Body(request): Body<BackupDestination>) -> Answer<()> {
    context.store.directory().confirm().await?;
    // Of two requests that each generate a key, the second must not replace the first one's.
    let key_version = batch::version(&context, KEY.name).await?;
    let (Json(mut secrets), key_file) = (
        secrets(State(context.clone())).await?,
        stored(&context, &KEY_FILE).await?,
    );
    let (operations, target) = (operations(&context)?, trim(&request.target).to_owned());
    check_spelling(&target)?;
    let mut changes = vec![checked(&TARGET, target.clone())?];
    if let Some(credentials) = request.credentials {
        changes.push(checked(&S3_CREDENTIALS, credentials.to_text())?);
        secrets.credentials = Some(credentials);
    }
    if request.encrypt && key_file.is_none() && secrets.key.is_none() {
        let key: [u8; 32] = context.store.entropy().bytes();
        let change = checked(&KEY, hex::encode(&key))?;
        secrets.key.clone_from(&change.value);
        changes.push(SettingChange {
            version: Some(key_version),
            ..change
        });
    }
    if target.starts_with('/') {
        changes.push(checked(&NODE, operations.node().0.to_string())?);
    }
    let location = Location {
        address: target.clone(),
        key_file,
        ..Location::default()
    };
    operations.prepare_destination(location, secrets).await?;
    warn_of_medium(&context, operations.node(), target).await;
    // The target goes last, because it starts the schedule.
    changes.reverse();
    batch::set(State(context.clone()), Body(SettingChanges { changes })).await
}

/// Refuses a target that is written for another program, with the remedy.
pub(crate) fn check_spelling(target: &str) -> Result<(), AdminError> {
    match target_mistake(target) {
        Some(mistake) => Err(AdminError::new(Kind::Usage, format!("invalid target: {mistake}"))),
        None => Ok(()),
    }
}

/// Adds a warning to the response if a node's folder is lost together with its mail.
pub(crate) async fn warn_of_medium(context: &Context, node: NodeId, target: String) {
    let Ok(operations) = operations(context) else { return };
    // A tenant is told no path. The go-live check reports a node that does not answer.
    if context.reach.is_cluster()
        && target.starts_with('/')
        && let Ok(medium) = operations.medium(node, target.clone()).await
    {
        add_warning(medium.warning(&target));
    }
}

async fn stored(context: &Context, setting: &Definition) -> Result<Option<String>, AdminError> {
    let read = context.store.directory().query(|reader| reader.setting(setting.name));
    Ok(read.await?)
}

fn checked(setting: &Definition, value: String) -> Result<SettingChange, AdminError> {
    if !is_valid(setting, &value) {
        let text = format!("{} must be {}", setting.name, setting.value);
        return Err(AdminError::new(Kind::Usage, text));
    }
    Ok(SettingChange {
        name: setting.name.to_owned(),
        value: Some(value),
        version: None,
    })
}
