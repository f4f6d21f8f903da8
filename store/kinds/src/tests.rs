//! The answers must fit each other, and the manual must show them.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::{env, fs};

use super::*;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/design/records.md");
const MARKER: &str = "<!-- The rest of this page is generated: EVERPOST_UPDATE_DOCS=1 cargo test -p record_kinds -->\n";

#[test]
fn each_kind_is_declared_once_and_found() {
    let mut names = BTreeSet::new();
    for kind in all() {
        assert!(names.insert(kind.name), "{} is declared twice", kind.name);
        assert_eq!(find(kind.name).map(|found| found.name), Some(kind.name));
    }
    for unknown in ["", "acces", "accesss"] {
        assert!(find(unknown).is_none(), "{unknown}");
    }
}

#[test]
fn the_answers_fit_each_other() {
    for kind in all() {
        let name = kind.name;
        let belongs_to_account = matches!(kind.home, Home::Account | Home::Mailbox);
        assert!(!belongs_to_account || kind.removal == Removal::Returns, "{name}");
        assert!(kind.home == Home::Mailbox || kind.transfer == Transfer::Stays, "{name}");
        assert!(kind.backup != Backup::Omitted || !kind.is_restored(true), "{name}");
        // A restore must not open an account by leaving a guard out.
        assert!(kind.right != Right::Guard || kind.is_restored(false), "{name}");
        // A removal saves an account's directory records, but only the digests of the others.
        assert!(kind.right != Right::Guard || kind.home != Home::Mailbox, "{name}");
    }
}

#[test]
fn the_manual_has_the_declarations() {
    let page = fs::read_to_string(PAGE).unwrap();
    let (written, generated) = page.split_once(MARKER).unwrap();
    if env::var_os("EVERPOST_UPDATE_DOCS").is_some_and(|value| value == "1") {
        return fs::write(PAGE, [written, MARKER, &tables()].concat()).unwrap();
    }
    assert!(
        generated == tables(),
        "records.md is outdated: run this test with EVERPOST_UPDATE_DOCS=1"
    );
}

fn tables() -> String {
    let mut text = String::new();
    for (heading, kinds) in table::SECTIONS {
        text += &format!("\n### {heading}\n\n");
        text += "| Kind | Contents | Home | Backup | Restore | Right | Also |\n";
        text += "| --- | --- | --- | --- | --- | --- | --- |\n";
        for kind in *kinds {
            let Kind {
                name,
                contents,
                home,
                backup,
                restore,
                ..
            } = kind;
            let right = right(kind.right);
            let also = exceptions(kind).join(", ");
            writeln!(
                text,
                "| `{name}` | {contents} | {home:?} | {backup:?} | {restore:?} | {right} | {also} |"
            )
            .unwrap();
        }
    }
    text
}

fn right(right: Right) -> String {
    match right {
        Right::NoRight => String::new(),
        right => format!("{right:?}"),
    }
}

fn exceptions(kind: &Kind) -> Vec<&'static str> {
    let marks = [
        (kind.secrecy == Secrecy::Secret, "Secret"),
        (kind.rename == Rename::Rewritten, "Rewritten"),
        (kind.removal == Removal::Dormant, "Dormant"),
        (kind.transfer == Transfer::Moves, "Moves"),
        (kind.export == Export::Exported, "Exported"),
    ];
    marks
        .into_iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, mark)| mark)
        .collect()
}
