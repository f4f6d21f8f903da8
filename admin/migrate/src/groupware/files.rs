//! Reads calendars and contacts from a file, a ZIP archive or a directory. A file may be a part, so nothing is deleted.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use admin_api::groupware_import::{SourceCollection, SourceHome, SourceObject};
use admin_client::Failure;
use core_types::limits::{IMPORT_GROUPWARE_BYTES_MAX, VOBJECT_IMPORT_BYTES_MAX};
use vobject::{Effort, Format, Import, Unpacked};

use super::upload::Upload;
use super::{Outcome, Target, failed};
use crate::tree::{Tree, read_up_to};

/// Imports what is at `path`, into the collections that it names or into the one called `into`.
pub(super) async fn sync_files(target: Target<'_>, path: &Path, into: Option<&str>) -> Result<Outcome, Failure> {
    let mut reader = Reader {
        address: target.address,
        into,
        ..Reader::default()
    };
    reader
        .read(path)
        .map_err(|why| failed(format!("{}: {why}", path.display())))?;
    let mut outcome = reader.outcome;
    if reader.others > 0 {
        outcome.warnings.push(format!(
            "files that are not .ics, .vcf or .csv were left out: {}",
            reader.others
        ));
    }
    for ((has_contacts, name), mut texts) in reader.collections {
        let collection = SourceCollection {
            home: SourceHome {
                has_contacts,
                ..SourceHome::default()
            },
            id: format!("file:{}", name.as_deref().unwrap_or_default().to_lowercase()),
            is_default: name.is_none(),
            name,
            ..SourceCollection::default()
        };
        let tags = texts.iter().map(|(uid, text)| (uid.clone(), tag_of(text))).collect();
        let (mut upload, wanted) = Upload::begin(target, collection, tags, false).await?;
        for (key, text) in wanted.iter().filter_map(|key| texts.remove_entry(key)) {
            upload
                .push(SourceObject {
                    key,
                    tag: tag_of(&text),
                    text,
                })
                .await?;
        }
        upload.finish(&mut outcome).await?;
    }
    Ok(outcome)
}

#[derive(Default)]
struct Reader<'a> {
    address: &'a str,
    into: Option<&'a str>,
    /// Texts by UID, under whether they are contacts and their collection's name. The default one has none.
    collections: BTreeMap<(bool, Option<String>), BTreeMap<String, String>>,
    bytes: usize,
    others: usize,
    outcome: Outcome,
}

impl Reader<'_> {
    fn read(&mut self, path: &Path) -> Result<(), String> {
        if !path.metadata().map_err(|error| error.to_string())?.is_file() {
            self.directory(&Tree::open(path)?, Path::new(""))?;
            return match self.collections.is_empty() && self.outcome.skipped.is_empty() {
                true => Err("it has no .ics, .vcf, .csv or .zip file".to_owned()),
                false => Ok(()),
            };
        }
        self.file("", File::open(path).map_err(|error| error.to_string())?)
    }

    fn directory(&mut self, tree: &Tree, directory: &Path) -> Result<(), String> {
        for name in tree
            .names(directory)?
            .iter()
            .filter(|name| !name.as_encoded_bytes().starts_with(b"."))
        {
            let path = directory.join(name);
            let shown = path.to_string_lossy();
            let is_wanted = vobject::is_importable(&shown) || shown.to_lowercase().ends_with(".zip");
            let read = match tree.is_directory(&path) {
                Ok(true) if path.components().count() > DEPTH_MAX => Err("it is nested too deeply".to_owned()),
                Ok(true) => self.directory(tree, &path),
                Ok(false) if !is_wanted => {
                    self.others += 1;
                    Ok(())
                }
                _ => tree
                    .file(&path)
                    .map_err(|error| error.to_string())
                    .and_then(|file| self.file(&shown, file)),
            };
            if let Err(why) = read {
                self.outcome.skipped.push(format!("{shown}: {why}"));
            }
        }
        Ok(())
    }

    /// `path` is empty for a file that is given by itself.
    fn file(&mut self, path: &str, file: File) -> Result<(), String> {
        let Unpacked {
            parts,
            rejected,
            others,
        } = self.unpack(file)?;
        self.others += others;
        self.outcome.skipped.extend(rejected.iter().map(ToString::to_string));
        for part in parts {
            let (path, format) = (
                if part.path.is_empty() {
                    path.to_owned()
                } else {
                    part.path.clone()
                },
                part.format,
            );
            let prefix = if path.is_empty() {
                String::new()
            } else {
                format!("{path}: ")
            };
            match part.split(&mut Effort::default()) {
                Ok(import) => {
                    self.outcome
                        .skipped
                        .extend(import.rejected.iter().map(|it| format!("{prefix}{it}")));
                    self.add(&path, format, import);
                }
                Err(error) => self.outcome.skipped.push(format!("{prefix}{error}")),
            }
        }
        Ok(())
    }

    /// An archive may also hold all of a user's mail, so it is not read whole.
    fn unpack(&self, file: File) -> Result<Unpacked, String> {
        let (mut start, left) = ([0; 4], IMPORT_GROUPWARE_BYTES_MAX.saturating_sub(self.bytes));
        if file.read_exact_at(&mut start, 0).is_ok() && vobject::is_archive(&start) {
            return vobject::unpack_archive(file, left).map_err(|error| error.to_string());
        }
        let bytes = read_up_to(file, VOBJECT_IMPORT_BYTES_MAX.min(left) as u64).map_err(|error| error.to_string())?;
        vobject::unpack(bytes.ok_or("it is too large: import it in parts")?).map_err(|error| error.to_string())
    }

    fn add(&mut self, path: &str, format: Format, import: Import) {
        let name = self
            .into
            .map(str::to_owned)
            .or_else(|| collection_name(self.address, path, format, &import));
        let texts = self.collections.entry((format == Format::Card, name)).or_default();
        for object in import.objects {
            match texts.entry(object.summary.uid) {
                Entry::Vacant(free) => self.bytes += free.insert(object.text).len(),
                Entry::Occupied(first) if tag_of(first.get()) == tag_of(&object.text) => {}
                Entry::Occupied(first) => {
                    let text = format!(
                        "{path}: an earlier file has another object with the UID {}",
                        first.key()
                    );
                    self.outcome.skipped.push(text);
                }
            }
        }
    }
}

/// The name of the collection for a file, or `None` for the default one.
fn collection_name(address: &str, path: &str, format: Format, import: &Import) -> Option<String> {
    let text = |name: Option<&std::ffi::OsStr>| Some(name?.to_string_lossy().into_owned());
    let (stem, folder) = (
        text(Path::new(path).file_stem()),
        text(Path::new(path).parent().and_then(Path::file_name)),
    );
    // Google names the main calendar's file after its user.
    let is_main = |name: &String| {
        let (name, address) = (name.to_lowercase(), address.to_lowercase());
        name == address || name.ends_with(&format!("_{address}"))
    };
    match format {
        // As `everpost export` writes them. Google's folders are labels, and repeat the same contacts.
        Format::Card => stem.filter(|_| folder.as_deref() == Some("contacts") && import.objects.len() > 1),
        Format::Calendar if stem.iter().chain(&import.name).any(is_main) => None,
        // A folder with a file for each event is one calendar.
        Format::Calendar => import
            .name
            .clone()
            .or(if import.objects.len() == 1 { folder } else { stem }),
    }
}

/// It leaves out the lines that change with each export.
fn tag_of(text: &str) -> String {
    let mut hasher = blake3::Hasher::new();
    for line in text.split_inclusive('\n') {
        if !matches!(line.split([':', ';']).next(), Some("DTSTAMP" | "REV" | "PRODID")) {
            hasher.update(line.as_bytes());
        }
    }
    hasher.finalize().to_string()
}

const DEPTH_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn calendar(name: &str, uids: &[&str]) -> String {
        let event = |uid| format!("BEGIN:VEVENT\nUID:{uid}\nDTSTART:20300101T090000Z\nEND:VEVENT\n");
        let events = Vec::from_iter(uids.iter().map(event)).concat();
        format!("BEGIN:VCALENDAR\nVERSION:2.0\nX-WR-CALNAME:{name}\n{events}END:VCALENDAR\n")
    }

    #[test]
    fn files_go_to_the_collections_that_they_name() {
        let (root, people) = (tempfile::tempdir().unwrap(), "Name\nAnn\nBob\n".to_owned());
        for (path, text) in [
            ("Ann Lee_ann@example.test.ics", calendar("Ann Lee", &["1"])),
            ("x_joann@example.test.ics", calendar("Team", &["2"])),
            ("more/part2.ics", calendar("Team", &["2", "3"])),
            ("Home.ics", calendar("", &["4", "5"])),
            ("Club/6.ics", calendar("", &["6"])),
            ("Contacts/All/All.csv", people.clone()),
            ("Contacts/Starred/Starred.csv", people.clone()),
            ("contacts/Suppliers.csv", people),
            ("broken.vcf", "?".to_owned()),
            ("photo.jpg", String::new()),
            (".cache/7.ics", calendar("", &["7"])),
        ] {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        std::os::unix::fs::symlink("Home.ics", root.path().join("link.ics")).unwrap();
        let mut reader = Reader {
            address: "ann@example.test",
            ..Reader::default()
        };
        reader.read(root.path()).unwrap();
        let found = reader
            .collections
            .iter()
            .map(|((contacts, name), texts)| (*contacts, name.as_deref(), texts.len()));
        let expected = [
            (false, None, 1),
            (false, Some("Club"), 1),
            (false, Some("Home"), 2),
            (false, Some("Team"), 2),
            (true, None, 2),
            (true, Some("Suppliers"), 2),
        ];
        assert_eq!(Vec::from_iter(found), expected);
        let skipped = Vec::from_iter(reader.outcome.skipped.iter().filter_map(|text| text.split(':').next()));
        assert_eq!((skipped, reader.others), (vec!["broken.vcf", "link.ics"], 1));
    }
}
