//! Makes, writes and reads the recovery file. Not here: the restore from it (`restore::recovery`).

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use admin_api::backup::TARGET;
use admin_api::backup_destination::S3Credentials;
use admin_api::endpoints;
use admin_api::recovery_file::RecoveryFile;
use admin_api::settings::{ENCRYPTION_REQUIRED, ON};
use admin_api::storage::{S3Access, with_s3_server};
use admin_client::{Client, Exit, Failure, Location, Pending, output};

use crate::access::Access;
use crate::schedule::Settings;

/// The file of this cluster. Only a node can make it, because its environment and its key file count.
pub fn collect(client: Client, stored_access: Option<S3Access>) -> Pending<'static, RecoveryFile> {
    Box::pin(async move {
        let settings = Settings::read(&client).await?;
        let Some(target) = settings.text(&TARGET) else {
            let text = format!("no backups are scheduled: set `{}` first", TARGET.name);
            return Err(Failure::new(Exit::Usage, text));
        };
        let access = Access::of_schedule(&client, &settings).await?;
        let key = match &access.key_file {
            Some(path) => Some(read_key(path)?),
            None => access.stored.key,
        };

        let endpoint = variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]);
        let region = variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let target = with_s3_server(target, endpoint.as_deref(), region.as_deref());
        let own_key = variable(&["AWS_ACCESS_KEY_ID"]).zip(variable(&["AWS_SECRET_ACCESS_KEY"]));
        let own_credentials = own_key.clone().map(|(key_id, secret)| S3Credentials { key_id, secret });
        let credentials = access.stored.credentials.or(own_credentials);
        let own_access = own_key.map(|(key_id, secret)| S3Access {
            key_id,
            secret,
            endpoint,
            region,
        });

        let all = client.call(endpoints::SETTINGS).await?;
        let rule = all.iter().find(|setting| setting.name == ENCRYPTION_REQUIRED.name);
        Ok(RecoveryFile {
            everpost_recovery: RecoveryFile::FORMAT,
            credentials: credentials.filter(|_| target.starts_with("s3://")),
            target,
            key,
            encrypted_at_rest: rule.is_some_and(|rule| rule.value.as_deref() == Some(ON)),
            tier_access: own_access.or(stored_access),
        })
    })
}

/// `everpost backup recovery-file`. It replaces no file: that may hold the only key of older backups.
pub fn write<'a>(node: &'a Location, path: &'a Path, json: bool) -> Pending<'a, ()> {
    Box::pin(async move {
        let client = node.client().await?;
        let recovery = client.call(endpoints::RECOVERY_FILE).await?;

        let shown = path.display();
        create(path, &recovery.to_text()).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => Failure::new(Exit::Exists, format!("{shown} exists: name a new file")),
            _ => Failure::new(Exit::Failed, format!("cannot write {shown}: {error}")),
        })?;

        if json {
            return output::json(&serde_json::json!({ "file": shown.to_string(), "target": recovery.target }));
        }
        output::line(&format!(
            "{shown} opens the backups in {}, and so all mail.",
            output::visible(&recovery.target)
        ));
        output::line("Move it to a safe place away from this site. `everpost setup --restore FILE` restores from it.");
        Ok(())
    })
}

/// Reads and checks a file.
pub fn read(path: &Path) -> Result<RecoveryFile, Failure> {
    let refuse = |cause: String| {
        let text = format!("cannot use the recovery file {}: {cause}", path.display());
        Failure::new(Exit::Usage, text)
    };

    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| refuse(error.to_string()))?;
    RecoveryFile::parse(&bytes).map_err(refuse)
}

fn create(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(std::fs::remove_file(path)))
}

fn read_key(path: &Path) -> Result<String, Failure> {
    let key = encryption::Key::load(path).map_err(|error| {
        let text = format!("backup.key_file: {error}; ask a node that has this file");
        Failure::new(Exit::Configuration, text)
    })?;
    Ok(key.to_text().trim().to_owned())
}

/// The first of these variables that is not empty.
fn variable(names: &[&str]) -> Option<String> {
    let values = names.iter().filter_map(|name| std::env::var(name).ok());
    values
        .map(|value| value.trim().to_owned())
        .find(|value| !value.is_empty())
}

/// A file has less than 1 KiB. This ends the read of something else, such as a device.
const FILE_BYTES_MAX: u64 = 64 * 1024;
