//! Encryption at rest on this machine: the configured key, and `everpost key`.

use std::fs;
use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use admin_client::{Exit, Failure, output};
use config::{Config, Finding};
use core_types::Disk;
use ctl::cli;
use encryption::{Error, Key};
use platform::SystemEntropy;
use raft::index::{ValueCipher, Values};

use crate::commands;

const SETTING: &str = "encryption_key_file";

/// The node's key, if it has one. The error names the setting.
pub(crate) fn load(config: &Config) -> Result<Option<Key>, String> {
    read_configured(config).map_err(|reason| format!("{SETTING}: {reason}"))
}

fn read_configured(config: &Config) -> Result<Option<Key>, String> {
    let Some(path) = &config.encryption_key_file else {
        return Ok(None);
    };
    let key = Key::load(path).map_err(|error| error.to_string())?;
    if let (Ok(file), Ok(data_dir)) = (path.canonicalize(), config.data_dir.canonicalize())
        && file.starts_with(data_dir)
    {
        let path = path.display();
        return Err(format!(
            "{path} is inside the data directory, where it protects nothing: move it elsewhere"
        ));
    }
    Ok(Some(key))
}

/// The data directory as the node sees it. The error says what to do.
pub(crate) fn open_disk(config: &Config, disk: Arc<dyn Disk>, key: Option<&Key>) -> Result<Arc<dyn Disk>, String> {
    let opened = encryption::open_disk(disk, key, Arc::new(SystemEntropy));
    opened.map_err(|error| format!("{SETTING}: {}. Nothing was changed", mismatch(config, &error)))
}

fn mismatch(config: &Config, error: &Error) -> String {
    let advice = match error {
        Error::NotEncrypted => "remove the setting, or replace the node with one that has an empty data directory",
        _ => "set it to the file with that key",
    };
    let data_dir = config.data_dir.display();
    format!("cannot open the data directory {data_dir}: {error}; {advice}")
}

/// How the index stores its values.
pub(crate) fn index_values(key: Option<Key>) -> Values {
    struct Cipher(Key);

    impl ValueCipher for Cipher {
        fn seal(&self, key: &[u8], value: &[u8]) -> Vec<u8> {
            self.0.seal_value(key, value)
        }

        fn open(&self, key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
            self.0.open_value(key, sealed)
        }
    }

    key.map_or_else(Values::default, |key| Values::encrypted(Arc::new(Cipher(key))))
}

/// What is wrong with the configured key file, or with its absence. The node may be running.
pub(crate) fn finding(config: &Config) -> Option<Finding> {
    let key = match read_configured(config) {
        Ok(key) => key,
        Err(reason) => return Some(Finding::error(SETTING, reason)),
    };
    if let Ok(identity) = fs::read(config.data_dir.join(cluster::files::IDENTITY))
        && let Err(error) = encryption::check_key(key.as_ref(), &identity)
    {
        return Some(Finding::error(SETTING, mismatch(config, &error)));
    }
    let path = config.encryption_key_file.as_deref()?;
    let message = if fs::metadata(path).ok()?.permissions().mode() & 0o006 != 0 {
        "is open to all users: run chmod 600 on it"
    } else if path.is_relative() {
        "depends on the working directory: write the absolute path"
    } else {
        return None;
    };
    Some(Finding {
        severity: admin_api::Health::Warning,
        ..Finding::error(SETTING, format!("{} {message}", path.display()))
    })
}

/// The key of `--key-file`, or else of the file given with `--config`.
pub(crate) fn of_options(key_file: Option<PathBuf>, config: Option<&Path>) -> Result<Option<Key>, Failure> {
    let path = match (key_file, config) {
        (None, Some(config)) => commands::load_config(config)?.encryption_key_file,
        (key_file, _) => key_file,
    };
    let key = path.as_deref().map(Key::load).transpose();
    key.map_err(|error| Failure::new(Exit::Configuration, error.to_string()))
}

/// Carries out `everpost key`.
pub(crate) fn run(command: cli::LocalKey, config: Option<&Path>, json: bool) -> Result<(), Failure> {
    match command {
        cli::LocalKey::Generate { file } => generate(&file, json),
        cli::LocalKey::Decrypt { file, key_file, to } => {
            let missing = "this command needs the key: add --key-file FILE, or --config with a file that names one";
            let key = of_options(key_file, config)?.ok_or_else(|| Failure::new(Exit::Usage, missing))?;
            decrypt(&key, &file, to.as_deref(), json)
        }
    }
}

/// Writes a random key to a file that does not exist yet.
pub(crate) fn write_new(path: &Path) -> Result<Key, Failure> {
    let key = Key::generate(&SystemEntropy);
    create(path, |file| {
        let written = file.write_all(key.to_text().as_bytes());
        written.map_err(|error| file_failure("write", path, &error))
    })?;
    Ok(key)
}

fn generate(path: &Path, json: bool) -> Result<(), Failure> {
    let key = write_new(path)?;
    if json {
        return output::json(&serde_json::json!({ "file": path.to_string_lossy(), "key_id": key.id() }));
    }
    output::line(&format!(
        "The key {} is in {}. Keep a copy off this machine: data that is encrypted with it cannot be read without it.",
        key.id(),
        path.display()
    ));
    Ok(())
}

fn decrypt(key: &Key, path: &Path, to: Option<&Path>, json: bool) -> Result<(), Failure> {
    let mut input = fs::File::open(path).map_err(|error| file_failure("read", path, &error))?;
    let failed = |error: Error| {
        let exit = match error {
            Error::WrongKey { .. } => Exit::Configuration,
            _ => Exit::Failed,
        };
        Failure::new(exit, format!("cannot decrypt {}: {error}", path.display()))
    };
    let Some(to) = to else {
        let mut stdout = io::stdout().lock();
        if json || stdout.is_terminal() {
            let text = "the content may be binary: add --to FILE, or pipe it to a program and leave out --json";
            return Err(Failure::new(Exit::Usage, text));
        }
        return match encryption::decrypt(key, &mut input, &mut stdout).and_then(|_| Ok(stdout.flush()?)) {
            Err(Error::Io(error)) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            result => result.map_err(failed),
        };
    };
    let bytes = create(to, |file| encryption::decrypt(key, &mut input, file).map_err(failed))?;
    if json {
        return output::json(&serde_json::json!({ "file": to.to_string_lossy(), "bytes": bytes }));
    }
    output::line(&format!("Wrote {} to {}.", output::octets(bytes), to.display()));
    Ok(())
}

/// Creates a private, durable file. It is removed again if that fails.
fn create<T>(path: &Path, write: impl FnOnce(&mut fs::File) -> Result<T, Failure>) -> Result<T, Failure> {
    let failed = |error: io::Error| file_failure("create", path, &error);
    let opened = fs::File::options().write(true).create_new(true).mode(0o600).open(path);
    let mut file = opened.map_err(failed)?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = folder.unwrap_or_else(|| Path::new("."));
    let written = write(&mut file).and_then(|value| {
        let synced = file.sync_all().and_then(|()| fs::File::open(folder)?.sync_all());
        synced.map(|()| value).map_err(failed)
    });
    if written.is_err() {
        let _ = fs::remove_file(path);
    }
    written
}

fn file_failure(verb: &str, path: &Path, error: &io::Error) -> Failure {
    let exit = match error.kind() {
        ErrorKind::NotFound => Exit::NoSuchObject,
        ErrorKind::AlreadyExists => Exit::Exists,
        ErrorKind::PermissionDenied => Exit::NotAllowed,
        _ => Exit::Failed,
    };
    Failure::new(exit, format!("cannot {verb} {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use core_types::{Batch, KvEngine, KvError, KvRead};
    use raft::index::{RedbEngine, SledEngine};

    use super::*;

    const VALUE: &[u8] = b"a value that must not reach the disk";

    fn open(is_sled: bool, path: &Path, key: &Key) -> Box<dyn KvEngine> {
        let values = index_values(Some(key.clone()));
        let (engine, quarantined): (Box<dyn KvEngine>, _) = if is_sled {
            let (engine, quarantined) = SledEngine::open_with(path, 1 << 20, None, &values).unwrap();
            (Box::new(engine), quarantined)
        } else {
            let (engine, quarantined) = RedbEngine::open_with(path, 1 << 20, &values).unwrap();
            (Box::new(engine), quarantined)
        };
        assert_eq!(quarantined, None);
        engine
    }

    /// Copies an index, whose lock may still be held, and checks that no file contains the value.
    fn copy(from: &Path, to: &Path) {
        fs::create_dir(to).unwrap();
        for file in fs::read_dir(from)
            .unwrap()
            .flatten()
            .filter(|file| file.path().is_file())
        {
            let bytes = fs::read(file.path()).unwrap();
            assert!(!bytes.windows(VALUE.len()).any(|window| window == VALUE), "{file:?}");
            fs::write(to.join(file.file_name()), bytes).unwrap();
        }
    }

    #[test]
    fn both_engines_store_only_encrypted_values() {
        for is_sled in [true, false] {
            let root = tempfile::tempdir().unwrap();
            let [first, second, third] = ["1", "2", "3"].map(|name| root.path().join(name));
            let key = Key::generate(&SystemEntropy);
            // In a space that has no digest, and enough rows for sled's redo file.
            let row = |number: u8| vec![1, 0, 0, 0, 2, 0, 0, 0, 1, 0x20, number];
            let batch: Batch = (0..200).map(|number| (row(number), Some(VALUE.to_vec()))).collect();
            let engine = open(is_sled, &first, &key);
            engine.write(&batch).unwrap();
            engine.close().unwrap();
            copy(&first, &second);
            copy(&first, &third);

            let engine = open(is_sled, &second, &key);
            assert_eq!(KvRead::get(&*engine, &row(7)).unwrap().unwrap(), VALUE);
            let mut count = 0;
            let mut visit = |_: &[u8], value: &[u8]| {
                count += u32::from(value == VALUE);
                true
            };
            engine.scan_back(&row(0), &row(200), &mut visit).unwrap();
            assert_eq!(count, 200);

            let values = index_values(Some(Key::generate(&SystemEntropy)));
            let read = match is_sled {
                true => SledEngine::open_with(&third, 1 << 20, None, &values)
                    .unwrap()
                    .0
                    .get(&row(7)),
                false => RedbEngine::open_with(&third, 1 << 20, &values).unwrap().0.get(&row(7)),
            };
            // Another key's index is quarantined when it is verified, or else reported when it is read.
            assert!(matches!(read, Ok(None) | Err(KvError::Damaged(_))), "{read:?}");
        }
    }
}
