//! Writes each of an account's calendars as an `.ics` file, and each address book as a `.vcf` file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use admin_client::Failure;
use admin_client::transfer::Transfer;
use groupware::records::{self, COLLECTION, split_value};
use groupware::{Kind, Properties, object_name};

use super::cannot_write;
use super::writer::{create_directory, create_file};
use crate::report::AccountReport;

pub(super) async fn export(transfer: &Transfer, root: &Path, report: &mut AccountReport) -> Result<(), Failure> {
    let failed = |error: io::Error| cannot_write(root, &error);
    let (mut properties, mut open, mut after) = (BTreeMap::new(), None::<Writer>, None);
    loop {
        let page = transfer.read_groupware(&report.address, after).await?;
        for record in page.records {
            let parsed = records::Path::parse(&record.name).filter(|(path, _)| path.kind != Kind::Inbox);
            let Some(((path, _), value)) = parsed.zip(record.value.bytes()) else {
                continue;
            };
            if record.kind == COLLECTION {
                properties.insert(path, Properties::decode(&value));
                continue;
            }
            if let Some(previous) = open.take_if(|writer| writer.path != path) {
                previous.finish().map_err(failed)?;
            }
            let writer = match open.take() {
                Some(writer) => writer,
                None => Writer::create(root, &properties.remove(&path).unwrap_or_default(), path).map_err(failed)?,
            };
            open.insert(writer).add(split_value(&value).1).map_err(failed)?;
            report.objects += 1;
        }
        after = page.next;
        if after.is_none() {
            return open.map_or(Ok(()), Writer::finish).map_err(failed);
        }
    }
}

struct Writer {
    path: records::Path,
    file: File,
    text: vobject::Export,
}

impl Writer {
    /// The file has the collection's display name, unless that is taken or the file system refuses it.
    fn create(root: &Path, properties: &Properties, path: records::Path) -> io::Result<Self> {
        let (directory, title) = (root.join(path.kind.as_str()), properties.title(path.kind, &path.name));
        create_directory(&directory)?;
        let stem = title.replace(|c: char| c == '/' || c.is_control(), "_");
        let file = create_file(&directory.join(format!("{}.{}", stem.trim_start_matches('.'), path.kind.extension())));
        let file = file.or_else(|_| create_file(&directory.join(object_name(path.kind, &path.to_string()))))?;
        let text = vobject::Export::new(path.kind.format(), title);
        Ok(Self { path, file, text })
    }

    fn add(&mut self, object: &[u8]) -> io::Result<()> {
        self.text.push(object);
        self.file.write_all(self.text.take().as_bytes())
    }

    fn finish(mut self) -> io::Result<()> {
        self.file.write_all(self.text.finish().as_bytes())
    }
}
