//! Contacts in CSV, and ZIP archives.

use std::io::{Cursor, Write};

use super::*;

const OUTLOOK_CSV: &str = "Title,First Name,Last Name,Company,Business Street,Business Street 2,Business City,\
    Business Fax,Mobile Phone,Birthday,Anniversary,E-mail Address,E-mail Type,E-mail Display Name,Gender,Priority,\
    Spouse,Categories,Notes\r\n\
    Dr.,Jörg,Müller,\"Roof, Inc.\",1 Main St,Floor 2,Bonn,555,+49 1,3/15/1985,0/0/00,jm@a.example,SMTP,,Unspecified,\
    Normal,Eva,Red;Blue,\"one\r\nBEGIN:VCARD\r\ntwo\"\r\n\
    ,Ann,Lee,,,,,,,3/4/1990,0/0/00,/o=Exchange/cn=ann,EX,Ann Lee (ann@a.example),Unspecified,Normal,,,\r\n";

fn read(file: impl AsRef<[u8]>) -> Result<(Vec<String>, Vec<String>), String> {
    let unpacked = unpack(file.as_ref().to_vec()).map_err(|error| error.to_string())?;
    let mut cards = Vec::new();
    let mut rejected = Vec::from_iter(unpacked.rejected.iter().map(ToString::to_string));
    for part in unpacked.parts {
        let import = part.split(&mut Effort::default()).unwrap();
        cards.extend(
            import
                .objects
                .iter()
                .map(|it| it.text.replace("\r\n ", "").replace("\r\n", "|")),
        );
        rejected.extend(import.rejected.iter().map(ToString::to_string));
    }
    Ok((cards, rejected))
}

fn assert_has(cards: &[String], pieces: &[&str]) {
    let all = cards.concat();
    let missing = Vec::from_iter(pieces.iter().filter(|piece| !all.contains(**piece)));
    assert!(missing.is_empty(), "{missing:?} are not in {all}");
}

fn zipped(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, bytes) in files {
        archive
            .start_file(*name, zip::write::SimpleFileOptions::default())
            .unwrap();
        archive.write_all(bytes).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

#[test]
fn outlook_csv_keeps_every_filled_cell() {
    let (cards, rejected) = read(OUTLOOK_CSV).unwrap();
    assert_eq!((cards.len(), rejected), (2, Vec::new()));
    assert_has(
        &cards,
        &[
            "|N:Müller;Jörg;;Dr.;|",
            "|FN:Dr. Jörg Müller|",
            "|ORG:Roof\\, Inc.|",
            "|TEL;TYPE=WORK,FAX:555|",
            "|ADR;TYPE=WORK:;;1 Main St\\nFloor 2;Bonn;;;|",
            "|TEL;TYPE=CELL:+49 1|",
            "|BDAY:1985-03-15|",
            "|EMAIL:jm@a.example|",
            "|CATEGORIES:Red,Blue|",
            "|NOTE:one\\nBEGIN:VCARD\\ntwo\\nSpouse: Eva|",
            "|BDAY:1990-03-04|",
            "|EMAIL:ann@a.example|",
        ],
    );
    assert_eq!(cards.concat().matches("NOTE").count(), 1);
}

#[test]
fn google_csv_is_read_with_its_old_and_its_new_headings() {
    let row = "Kim,Lee,Acme,--03-15,* myContacts ::: Suppliers,* Work,a@b.example ::: c@b.example,\
        Boat,'+1 2,Home,Elm St,Oslo";
    for headings in [
        "First Name,Last Name,Organization Name,Birthday,Labels,E-mail 1 - Label,E-mail 1 - Value,Phone 1 - Label,\
         Phone 1 - Value,Address 1 - Label,Address 1 - Street,Address 1 - City",
        "Given Name,Family Name,Organization 1 - Name,Birthday,Group Membership,E-mail 1 - Type,E-mail 1 - Value,\
         Phone 1 - Type,Phone 1 - Value,Address 1 - Type,Address 1 - Street,Address 1 - City",
    ] {
        assert_has(
            &read(format!("{headings}\n{row}")).unwrap().0,
            &[
                "|FN:Kim Lee|",
                "|ORG:Acme|",
                "|BDAY:--03-15|",
                "|CATEGORIES:Suppliers|",
                "|EMAIL;TYPE=WORK:a@b.example|",
                "|EMAIL;TYPE=WORK:c@b.example|",
                ".X-ABLABEL:Boat|",
                ".TEL:+1 2|",
                "|ADR;TYPE=HOME:;;Elm St;Oslo;;;|",
            ],
        );
    }
}

#[test]
fn a_table_gives_the_same_cards_however_it_was_saved() {
    let plain = "First Name,Last Name,E-mail Address\nJörg,Müller,jm@a.example\n";
    let utf16 = format!("\u{feff}{}", plain.replace(',', "\t"));
    for file in [
        plain.replace(',', ";").into_bytes(),
        plain.replace('\n', "\r").into_bytes(),
        plain
            .replace("First Name,Last Name", "FIRST_NAME, last name ")
            .into_bytes(),
        format!("\u{feff}Name\nExported today,,\n\n{plain},,\n\n{plain}").into_bytes(),
        format!("```csv\n{plain}```\n").into_bytes(),
        format!("sep=;\n{}", plain.replace(',', ";")).into_bytes(),
        utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        plain.chars().map(|char| char as u8).collect(),
        zipped(&[
            ("a/contacts.CSV", plain.as_bytes()),
            ("__MACOSX/a/._contacts.CSV", b"x"),
            ("a.jpg", b"x"),
        ]),
    ] {
        assert_eq!(read(&file), read(plain), "{}", String::from_utf8_lossy(&file));
    }
    assert_eq!(read(plain).unwrap().0.len(), 1);
}

#[test]
fn a_birthday_may_name_its_month() {
    for date in ["24 Dec 1971", "24-Dec-1971", "December 24, 1971"] {
        assert_has(
            &read(format!("Name;Birthday\nAnn;{date}")).unwrap().0,
            &["|BDAY:1971-12-24|"],
        );
    }
}

#[test]
fn a_changed_row_keeps_its_uid() {
    let uid = |phone: &str| {
        let (cards, _) = read(format!("Name,Email,Phone\nAnn,ann@a.example,{phone}")).unwrap();
        parse(&cards[0].replace('|', "\r\n")).uid().unwrap()
    };
    assert_eq!(uid("1"), uid("2"));
}

#[test]
fn a_bad_row_is_named_and_the_others_are_read() {
    let file = "Name,Birthday,Notes\nAnn,3/4/1990,\"a\nb\"\n\nBob,,x,y\n,,z\nCat,5.6.1991,\nDan,,\"open\nEve,,\n";
    let (cards, rejected) = read(file).unwrap();
    assert_has(&cards, &["|NOTE:a\\nb\\nBirthday: 3/4/1990|", "|BDAY:1991-06-05|"]);
    assert_eq!((cards.len(), rejected.len()), (2, 4));
    assert_has(
        &rejected,
        &[
            "of Ann (line 2): \"3/4/1990\" may begin with the day or the month",
            "line 5: it has more cells",
            "line 6: it has no name",
            "line 8: a cell runs over",
        ],
    );
}

#[test]
fn a_file_that_cannot_be_read_is_refused_with_its_cause() {
    let bomb = zipped(&[("a.ics", &vec![b' '; 4 << 20])]);
    for (file, cause) in [
        (&b""[..], "no header row"),
        (b"Etunimi;Sukunimi\nJan;Alt", "no header row"),
        (
            b"Subject,Start Date,Start Time\nLunch,1/2/2030,12:00",
            "export the events as .ics",
        ),
        (b"Name\n\xcf\xf0\xe8\xe2\xe5\xf2", "save it as CSV UTF-8"),
        (&zipped(&[("a.txt", b"x")]), "has no .ics"),
        (&bomb[..bomb.len() / 2], "damaged"),
        (&bomb, "too much at once"),
    ] {
        let error = read(file).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_broken_file_does_not_spoil_its_archive() {
    let files = [
        ("g.ics", GOOGLE.as_bytes()),
        ("x.vcf", b"what".as_slice()),
        ("c.vcf", APPLE_CARDS.as_bytes()),
    ];
    let unpacked = unpack(zipped(&files)).unwrap();
    let parts = Vec::from_iter(unpacked.parts.iter().map(|part| (part.path.as_str(), part.format)));
    assert_eq!(parts, [("g.ics", Format::Calendar), ("c.vcf", Format::Card)]);
    assert_eq!(
        Vec::from_iter(unpacked.rejected.iter().map(|it| it.label.as_str())),
        ["x.vcf"]
    );
}
