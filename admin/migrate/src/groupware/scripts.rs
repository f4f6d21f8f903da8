//! Imports Sieve scripts, with the names that their mailboxes have here.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::Path;

use admin_api::groupware_import::SieveImport;
use admin_api::values::decode_text;
use admin_client::Failure;
use admin_client::transfer::Transfer;
use core_types::limits::{IMPORT_SCRIPTS_MAX, MAILBOX_DEPTH_MAX};

use super::managesieve::{Found, SieveServer};
use super::{Login, Outcome, Target, failed};
use crate::sync::MailboxNames;
use crate::tree::{Tree, read_up_to};

/// Brings an account's scripts in step with the server. Its mail must have been imported.
pub(crate) async fn sync_sieve(target: Target<'_>, server: &SieveServer, login: &Login) -> Result<Outcome, Failure> {
    store(target, server.read(login).await.map_err(failed)?, true).await
}

/// Imports one script, which becomes active, or Dovecot's scripts below a directory.
pub(super) async fn sync_sieve_files(target: Target<'_>, path: &Path) -> Result<Outcome, Failure> {
    let found = read_files(path).map_err(|why| failed(format!("{}: {why}", path.display())))?;
    let warning = match (found.scripts.is_empty(), &found.active) {
        (true, _) => Some(format!("{} has no .sieve file", path.display())),
        (false, None) => Some(format!(
            "no {ACTIVE} names the active script: use `everpost sieve activate`"
        )),
        (false, Some(_)) => None,
    };
    let mut outcome = store(target, found, false).await?;
    outcome.warnings.extend(warning);
    Ok(outcome)
}

async fn store(target: Target<'_>, found: Found, is_complete: bool) -> Result<Outcome, Failure> {
    let (transfer, mut outcome) = (Transfer::new(target.client), Outcome::default());
    let (count, mut scripts, mut renamed) = (found.scripts.len(), BTreeMap::new(), BTreeSet::new());
    if count > 0 {
        let imported = MailboxNames::load(target.client, target.address).await?;
        let mailboxes = transfer.contents(target.address).await?.mailboxes;
        let known = |name: &str| {
            let existing = || mailboxes.iter().map(|it| it.name.as_str()).find(|it| *it == name);
            imported.get(name).or_else(existing).map(str::to_owned)
        };
        let mut rename = |old: &str| {
            let new = name_here(old, &known).filter(|new| new != old)?;
            renamed.insert(format!("the scripts name the mailbox {old:?} as {new:?} here"));
            Some(new)
        };
        for (name, bytes) in found.scripts {
            let text = bytes.and_then(|bytes| decode(&bytes));
            match text.and_then(|text| sieve::rename_mailboxes(&text, &mut rename).map_err(|error| error.to_string())) {
                Ok(text) => drop(scripts.insert(name, text)),
                Err(why) => outcome.skipped.push(format!("script {name:?}: {why}")),
            }
        }
    }
    let request = SieveImport {
        is_complete: is_complete && scripts.len() == count,
        scripts,
        active: found.active,
        dry_run: target.dry_run,
    };
    let mut result = transfer.import_sieve(target.address, &request).await?;
    (result.name, result.counts.source) = ("Scripts".to_owned(), count as u64);
    if result.counts.created + result.counts.updated > 0 {
        result.warnings.extend(renamed);
    }
    outcome.add("sieve", result);
    Ok(outcome)
}

/// The name here of a mailbox that a script names. One that the script creates, or whose name has variables, goes below
/// its nearest known parent.
fn name_here(name: &str, known: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    if let Some(found) = known(name) {
        return Some(found);
    }
    let mut is_variable = false;
    let levels = Vec::from_iter(name.split(|char: char| {
        is_variable = char == '{' || (is_variable && char != '}');
        char == '.' && !is_variable
    }));
    if levels.len() > MAILBOX_DEPTH_MAX {
        return None;
    } else if let Some(found) = known(&levels.join("/")) {
        return Some(found);
    }
    let below = (1..levels.len()).rev().find_map(|count| {
        let (parent, rest) = levels.split_at(count);
        let parent = known(&parent.join(".")).filter(|parent| !parent.eq_ignore_ascii_case("INBOX"))?;
        Some(format!("{parent}/{}", rest.join("/")))
    });
    // In Courier's layout, every name has this prefix.
    let rest = name.strip_prefix("INBOX.");
    below.or_else(|| name_here(rest?, known).or_else(|| Some(levels.get(1..)?.join("/"))))
}

/// Text in any form of Unicode, with any line ends. Otherwise only its comments may be in another charset.
fn decode(bytes: &[u8]) -> Result<String, String> {
    decode_text(bytes).or_else(|_| match sieve::Script::compile(bytes) {
        Ok(_) => decode_text(String::from_utf8_lossy(bytes).as_bytes()),
        Err(error) => Err(error.to_string()),
    })
}

fn read_files(path: &Path) -> Result<Found, String> {
    let name_of = |path: &Path| Some(path.file_stem()?.to_string_lossy().trim_start_matches('.').to_owned());
    let read = |file: io::Result<File>| {
        let bytes = file.and_then(|file| read_up_to(file, sieve::CAPABILITIES.script_bytes_max as u64));
        bytes
            .map_err(|error| error.to_string())?
            .ok_or_else(|| "it is too large".to_owned())
    };
    let mut found = Found::default();
    // The user controls where a link leads, so only its last name counts.
    let (directory, link) = match std::fs::read_link(path) {
        Ok(_) if path.ends_with(ACTIVE) => (path.parent().unwrap_or(path), path.to_owned()),
        _ if path.metadata().map_err(|error| error.to_string())?.is_file() => {
            found.active = name_of(path);
            found
                .scripts
                .extend(name_of(path).map(|name| (name, read(File::open(path)))));
            return Ok(found);
        }
        _ if path.ends_with("sieve") && !path.join(ACTIVE).is_symlink() => (path, path.with_file_name(ACTIVE)),
        _ => (path, path.join(ACTIVE)),
    };
    let tree = Tree::open(if directory.as_os_str().is_empty() {
        Path::new(".")
    } else {
        directory
    })?;
    let folder = Path::new(if tree.is_directory(Path::new("sieve")).unwrap_or(false) {
        "sieve"
    } else {
        ""
    });
    let mut files = Vec::from_iter(tree.names(folder)?.iter().map(|name| folder.join(name)));
    files.retain(|file| file.extension().is_some_and(|it| it == "sieve") && !file.ends_with(ACTIVE));
    found.active = std::fs::read_link(link).ok().and_then(|target| name_of(&target));
    if tree.file(Path::new(ACTIVE)).is_ok() {
        found.active = name_of(Path::new(ACTIVE));
        files.push(ACTIVE.into());
    }
    if files.len() > IMPORT_SCRIPTS_MAX {
        return Err(format!("it has more than {IMPORT_SCRIPTS_MAX} scripts"));
    }
    for file in files {
        found
            .scripts
            .extend(name_of(&file).map(|name| (name, read(tree.file(&file)))));
    }
    Ok(found)
}

/// Dovecot's active script: a link into the directory of scripts, or the only script.
const ACTIVE: &str = ".dovecot.sieve";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_follows_its_mailbox_or_its_parent() {
        let here = [
            ("Projects.Roof", "Projects/Roof"),
            ("Lists", "Lists"),
            ("INBOX", "INBOX"),
            ("a/b", "a/b"),
            ("v1.2", "v1.2"),
        ];
        let known = |name: &str| {
            here.iter()
                .find(|(old, _)| *old == name)
                .map(|(_, new)| (*new).to_owned())
        };
        for (old, new) in [
            ("Projects.Roof", Some("Projects/Roof")),
            ("Projects.Roof.2030", Some("Projects/Roof/2030")),
            ("INBOX.Projects.Roof", Some("Projects/Roof")),
            ("INBOX.New.Deep", Some("New/Deep")),
            ("Lists.${global.name}", Some("Lists/${global.name}")),
            ("a.b", Some("a/b")),
            ("v1.2", Some("v1.2")),
            ("example.org", None),
        ] {
            assert_eq!(name_here(old, &known).as_deref(), new, "{old}");
        }
    }

    #[test]
    fn a_script_is_read_as_editors_save_it() {
        for bytes in [&b"# a\rkeep;\r"[..], b"\xef\xbb\xbf# a\r\nkeep;\r\n"] {
            assert_eq!(decode(bytes).unwrap(), "# a\nkeep;\n");
        }
        assert_eq!(decode(b"# \xfc\nkeep;").unwrap(), "# \u{fffd}\nkeep;");
        assert!(
            decode(b"redirect \"\xfc@example.test\";")
                .unwrap_err()
                .contains("UTF-8")
        );
    }

    #[test]
    fn dovecots_link_names_the_active_script_and_is_not_followed() {
        let home = tempfile::tempdir().unwrap();
        let path = |name: &str| home.path().join(name);
        std::fs::create_dir(path("sieve")).unwrap();
        for name in ["sieve/main.sieve", "sieve/away.sieve", "sieve/main.svbin", "secret"] {
            std::fs::write(path(name), name).unwrap();
        }
        std::os::unix::fs::symlink("sieve/main.sieve", path(ACTIVE)).unwrap();
        std::os::unix::fs::symlink("../secret", path("sieve/link.sieve")).unwrap();
        for start in ["", "sieve", ACTIVE] {
            let found = read_files(&path(start)).unwrap();
            let scripts = Vec::from_iter(found.scripts.iter().map(|(name, bytes)| (name.as_str(), bytes.is_ok())));
            assert_eq!(scripts, [("away", true), ("link", false), ("main", true)], "{start}");
            assert_eq!(found.active.as_deref(), Some("main"), "{start}");
        }
    }
}
