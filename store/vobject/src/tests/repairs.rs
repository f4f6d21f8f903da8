//! Objects as programs really write them, and vCards in the other version.

use super::*;

const START: &str = "DTSTART:20400709T090000Z";

fn stored(format: Format, bytes: &[u8]) -> Component {
    parse(&repaired(format, bytes, "given").unwrap().unwrap())
}

fn card(version: &str, lines: &str) -> String {
    format!("BEGIN:VCARD|VERSION:{version}|UID:u|FN:Desk|N:Desk;;;;|{lines}|END:VCARD|").replace('|', "\r\n")
}

#[test]
fn a_valid_object_needs_no_repair() {
    assert_eq!(
        repaired(Format::Calendar, text("VEVENT", &[START]).as_bytes(), ""),
        Ok(None)
    );
}

#[test]
fn flaws_around_an_event_leave_it_as_it_is() {
    let good = text("VEVENT", &[START]);
    for flawed in [
        good.replace("VERSION:2.0\r\n", ""),
        good.replace("VERSION", "METHOD:PUBLISH\r\nVERSION"),
        good.replace("DTSTART", "DTEND:\r\nDTSTART"),
        format!("Your booking\r\n{good}-- \r\nA list's footer\r\n"),
        format!("{good}\0"),
    ] {
        assert_eq!(stored(Format::Calendar, flawed.as_bytes()), parse(&good), "{flawed}");
    }
}

#[test]
fn a_text_keeps_its_words_and_line_breaks() {
    let frame = text("VEVENT", &[&format!("{START}|SUMMARY:@")]);
    let (before, after) = frame.split_once('@').unwrap();
    for (sent, wanted) in [
        (&b"One\x0bTwo"[..], "One\nTwo"),
        (b"One\x0cTwo", "One\nTwo"),
        (b"One\r\nand two", "One\nand two"),
        (b"One\x1b\0", "One"),
        (b"Gr\xc3\r\n \xbcn", "Grün"),
    ] {
        let event = stored(Format::Calendar, &[before.as_bytes(), sent, after.as_bytes()].concat());
        assert_eq!(event.master().unwrap().text("SUMMARY").unwrap(), wanted);
    }
}

#[test]
fn an_object_without_a_uid_gets_the_given_one() {
    for (format, whole) in [
        (Format::Card, card("3.0", "NOTE:")),
        (Format::Calendar, text("VEVENT", &[START])),
    ] {
        assert_eq!(
            stored(format, whole.replace("UID:u\r\n", "").as_bytes()).uid().unwrap(),
            "given"
        );
    }
}

#[test]
fn a_repair_neither_guesses_nor_drops_content() {
    let good = text("VEVENT", &[&format!("{START}|SUMMARY:@")]);
    let latin1 = good.bytes().map(|byte| if byte == b'@' { 0xe9 } else { byte });
    let cut = &good[..good.len() - 20];
    for bad in [
        latin1.collect(),
        good.repeat(2).into_bytes(),
        format!("{good}{cut}").into(),
        cut.into(),
    ] {
        assert!(matches!(
            repaired(Format::Calendar, &bad, "given"),
            Err(Error::Invalid(_))
        ));
    }
}

#[test]
fn plain_zones_need_no_definition() {
    for (tzid, hour) in [
        ("/freeassociation.sourceforge.net/Europe/Berlin", "0700"),
        ("/vendor.example/America/Argentina/Cordoba", "1200"),
        ("europe/berlin", "0700"),
        ("America/New York", "1300"),
        ("tzone://Microsoft/Utc", "0900"),
        ("UTC+01", "0800"),
        ("utc-8", "1700"),
        ("GMT+05:30", "0330"),
        ("GMT-0330", "1230"),
        ("Etc/GMT+5", "1400"),
        ("(UTC+01:00) Amsterdam, Berlin, Bern, Rome, Stockholm, Vienna", "0700"),
    ] {
        for written in [tzid.to_owned(), format!("\"{tzid}\"")] {
            let sent = text("VEVENT", &[&format!("DTSTART;TZID={written}:20400709T090000")]);
            let mut event = read(Format::Calendar, sent.as_bytes()).unwrap();
            assert_eq!(starts(&event, "/"), format!("20400709T{hour}"), "{written}");
            event.add_missing_zones();
            assert_eq!(
                (event.components.len(), starts(&event, "/")),
                (2, format!("20400709T{hour}")),
                "{written}"
            );
        }
    }
    for unknown in [
        "Mars/Olympus",
        "UTC+25",
        "GMT+01:75",
        "UTC+",
        "tzone://Microsoft/Custom",
        "",
    ] {
        assert!(Zone::named(unknown).is_none(), "{unknown}");
    }
}

#[test]
fn a_floating_end_is_in_the_zone_of_its_start() {
    let series = event(&["DTSTART;TZID=America/Chicago:20400109T090000|DTEND:20400109T100000|RRULE:FREQ=DAILY"]);
    assert_eq!(starts(&series, "20400109T153000Z/20400109T154000Z"), "20400109T1500");
    let second = instance(&series, &time("20400110T150000Z")).unwrap();
    assert_eq!(
        second.time("DTEND"),
        Time::parse("20400110T100000", Some("America/Chicago"))
    );
}

#[test]
fn floating_times_are_in_the_zone_that_their_file_names() {
    let floating = text(
        "VEVENT",
        &["DTSTART:20400709T090000|RRULE:FREQ=DAILY;COUNT=2|EXDATE:20400709T090000"],
    );
    let named = floating.replace("VERSION", "X-WR-TIMEZONE:Asia/Tokyo\r\nVERSION");
    let joined = named.clone() + &floating.replace("UID:u", "UID:v");
    let objects = split(Format::Calendar, joined.as_bytes()).unwrap().objects;
    let found = Vec::from_iter(objects.iter().map(|it| starts(&parse(&it.text), "/")));
    assert_eq!(found, ["20400710", "20400710T0900"]);
    assert_eq!(
        starts(&read(Format::Calendar, named.as_bytes()).unwrap(), "/"),
        "20400710"
    );
}

#[test]
fn cards_are_converted_both_ways() {
    let convert = |version: CardVersion, text: &str| {
        version
            .convert(text.as_bytes())
            .map(|it| String::from_utf8(it).unwrap())
    };
    for (old, new) in [
        ("EMAIL;TYPE=work,pref:a@b.test", "EMAIL;PREF=1;TYPE=work:a@b.test"),
        ("PHOTO;ENCODING=b;TYPE=PNG:AAAA", "PHOTO:data:image/png;base64,AAAA"),
        ("BDAY:1985-04-12", "BDAY:19850412"),
        ("BDAY;X-APPLE-OMIT-YEAR=1604:1604-02-29", "BDAY:--0229"),
        ("GEO:37.4;-122.1", "GEO:geo:37.4,-122.1"),
        (
            "X-ADDRESSBOOKSERVER-KIND:group|X-ADDRESSBOOKSERVER-MEMBER:urn:uuid:1",
            "KIND:group|MEMBER:urn:uuid:1",
        ),
        ("GENDER:F|item1.X-OWN;A=b:c\\,d", "GENDER:F|item1.X-OWN;A=b:c\\,d"),
    ] {
        let (old, new) = (card("3.0", old), card("4.0", new));
        assert_eq!(convert(CardVersion::V3, &new).unwrap(), old);
        assert_eq!(convert(CardVersion::V4, &old).unwrap(), new);
        assert_eq!(convert(CardVersion::V3, &old), None);
    }
    let new = card(
        "4.0",
        "TEL;VALUE=uri;TYPE=\"work,voice\":tel:+1-555-0100|LOGO:https://b.test/a.png",
    );
    let old = card(
        "3.0",
        "TEL;TYPE=work,voice:+1-555-0100|LOGO;VALUE=uri:https://b.test/a.png",
    );
    assert_eq!(convert(CardVersion::V3, &new).unwrap(), old);
}
