//! The files that people bring from another server.

use std::io::{Cursor, Write};

use admin_api::account_import::is_mask;
use admin_client::account_file::{Contents, Entry, Options, read};
use admin_types::values::decode_text;
use migrate::fuzzing::as_windows_saves;
use vobject::{Effort, Format, Import};
use zip::write::SimpleFileOptions;

use crate::{RUNTIME, first_line};

/// The first line chooses the options. The result does not depend on the encoding or the line ends.
pub(crate) fn account_file(data: &[u8]) -> bool {
    let (words, file) = first_line(data);
    let words = String::from_utf8_lossy(words);
    let options = Options {
        domain: words.contains("domain").then(|| "example.org".to_owned()),
        is_aliases: words.contains("aliases"),
        lines_max: Some(LINES_MAX),
        ..Options::default()
    };
    let contents = read(file, &options).ok();
    if let Some(text) = decode_text(file).ok().filter(|_| !file.starts_with(b"PK")) {
        let again = read(&as_windows_saves(&text), &options).ok();
        assert_eq!(format!("{again:?}"), format!("{contents:?}"));
    }
    contents.is_some_and(|contents| check_entries(&contents))
}

/// The printed list loads as the same list.
pub(crate) fn large_senders(data: &[u8]) -> bool {
    let parse = |text| {
        let name = String::new();
        filter::screening::large_senders::parse(&[admin_types::senders::SenderFile { name, text }])
    };
    let Ok(entries) = decode_text(data).and_then(parse) else {
        return false;
    };
    assert_eq!(parse(entries.join("\n")), Ok(entries));
    true
}

/// The XML of a workbook's only sheet.
pub(crate) fn account_sheet(sheet: &[u8]) -> bool {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let stored = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    let parts = WORKBOOK.map(|(name, text)| (name, text.as_bytes()));
    for (name, bytes) in parts.into_iter().chain([("xl/worksheets/sheet1.xml", sheet)]) {
        archive.start_file(name, stored).unwrap();
        archive.write_all(bytes).unwrap();
    }
    let options = Options {
        lines_max: Some(LINES_MAX),
        ..Options::default()
    };
    read(archive.finish().unwrap().get_ref(), &options).is_ok_and(|contents| check_entries(&contents))
}

/// Returns whether every line could be read.
fn check_entries(contents: &Contents) -> bool {
    assert!(contents.lines.len() <= 10 * LINES_MAX);
    for (_, entry) in &contents.lines {
        match entry {
            Entry::Account { account, .. } => {
                assert!(account.address.contains('@'), "{}", account.address);
                assert!(account.password.is_none() || account.password_hash.is_none());
                assert!(
                    !account
                        .password
                        .as_deref()
                        .is_some_and(|text| text.is_empty() || is_mask(text))
                );
            }
            Entry::OtherAddress { address, account } => assert!(address.contains('@') && address != account),
            Entry::Alias { address, .. } | Entry::Quota { address, .. } => assert!(address.contains('@'), "{address}"),
            Entry::Note(text) | Entry::Error(text) => assert!(!text.is_empty()),
        }
    }
    !contents.lines.iter().any(|(_, entry)| matches!(entry, Entry::Error(_)))
}

/// A row makes at most one card, which is valid. The result does not depend on the encoding or the line ends.
pub(crate) fn contacts_csv(data: &[u8]) -> bool {
    let Some(import) = contacts(data) else { return false };
    assert!(import.objects.len() < data.split(|byte| matches!(byte, b'\r' | b'\n')).count());
    for card in &import.objects {
        assert_eq!(
            vobject::validate(Format::Card, card.text.as_bytes()).as_ref(),
            Ok(&card.summary)
        );
        assert_eq!(
            card.text.lines().filter(|line| line.starts_with("FN:")).count(),
            1,
            "{}",
            card.text
        );
    }
    if let Some(text) = str::from_utf8(data)
        .ok()
        .filter(|text| !text.contains(['\r', '\0', '\u{feff}']))
    {
        assert_eq!(contacts(&as_windows_saves(text)).as_ref(), Some(&import));
    }
    !import.objects.is_empty()
}

/// `None` unless the file is read as a table.
fn contacts(file: &[u8]) -> Option<Import> {
    let bytes_max = vobject::unpacked_bytes_max(file);
    let is_table = bytes_max > 0 && !vobject::is_archive(file);
    let part = vobject::unpack(file.to_vec()).ok().filter(|_| is_table)?.parts.pop()?;
    assert!(part.size() <= bytes_max);
    part.split(&mut Effort::default()).ok()
}

pub(crate) fn managesieve_client(data: &[u8]) -> bool {
    RUNTIME.block_on(migrate::fuzzing::managesieve(data))
}

const LINES_MAX: usize = 1000;

const WORKBOOK: [(&str, &str); 3] = [
    (
        "_rels/.rels",
        r#"<Relationships><Relationship Id="a" Target="xl/workbook.xml"
        Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/officeDocument"/></Relationships>"#,
    ),
    (
        "xl/workbook.xml",
        r#"<workbook><sheets><sheet name="A" r:id="a"/></sheets></workbook>"#,
    ),
    (
        "xl/_rels/workbook.xml.rels",
        r#"<Relationships><Relationship Id="a" Target="worksheets/sheet1.xml"
        Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/worksheet"/></Relationships>"#,
    ),
];
