//! The system's time zone database. It is one for the process, so the test uses zones that no other test does.

use super::*;

/// A TZif file that has only a rule (RFC 9636 3).
fn file(rule: &str) -> Vec<u8> {
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let part = [b"TZif2".as_slice(), &[0; 15], &counts, &[0; 6], b"UTC\0"].concat();
    [part.as_slice(), &part, b"\n", rule.as_bytes(), b"\n"].concat()
}

fn install(version: &str) -> bool {
    let index = format!(
        "# version {version}\nZ America/Winnipeg -6 - X\nZ Asia/Hovd 7 - X\nL Asia/Hovd Asia/Newtown\n\
         Z Asia/Thimphu 6 - X\nZ ../secret 0 - X\n"
    );
    let read = |name: &str| match name {
        "America/Winnipeg" => Some(file("EST5")),
        "Asia/Hovd" | "Asia/Newtown" => Some(file("<+07>-7<+08>,M3.5.6,M9.2.0/1")),
        "Asia/Thimphu" => Some(b"TZif damaged".to_vec()),
        other => panic!("{other} was read"),
    };
    follow_zone_database(&index, &read).is_some()
}

/// The starts of a series at noon in January and July, and the same by its VTIMEZONE alone.
fn noons(zone: &str, year: i32) -> [String; 2] {
    let mut calendar = event(&[&format!(
        "DTSTART;TZID={zone}:20300115T120000|RRULE:FREQ=MONTHLY;INTERVAL=6"
    )]);
    calendar.add_missing_zones();
    let defined = parse(&calendar.to_string().replace(zone, "Elsewhere"));
    [calendar, defined].map(|it| starts(&it, &format!("{year}0101/{year}1231")))
}

#[test]
fn only_a_newer_database_replaces_the_built_in_rules() {
    let built_in = ["20300115T1800 20300715T1700"; 2];
    for version in ["2024a", chrono_tz::IANA_TZDB_VERSION, "unknown"] {
        assert!(!install(version), "{version}");
        assert_eq!(noons("America/Winnipeg", 2030), built_in);
    }
    assert!(install("2099a-rearguard"));
    assert_eq!(noons("America/Winnipeg", 2030), ["20300115T1700 20300715T1700"; 2]);
    assert_eq!(noons("america/winnipeg", 2030), ["20300115T1700 20300715T1700"; 2]);
    for zone in ["Asia/Hovd", "Asia/Newtown"] {
        assert_eq!(noons(zone, 2060), ["20600115T0500 20600715T0400"; 2]);
        assert_eq!(Zone::named(zone).unwrap().iana_name(), Some(zone));
    }
    let definition = zone::generate("Asia/Hovd", 2030).unwrap().to_string();
    let summer = "DTSTART:20290331T020000|TZOFFSETFROM:+0700|TZOFFSETTO:+0800|RRULE:FREQ=YEARLY;BYMONTH=3;BYDAY=-1SA";
    assert!(definition.contains(&summer.replace('|', "\r\n")), "{definition}");
    assert_eq!(noons("Asia/Thimphu", 2030), ["20300115T0600 20300715T0600"; 2]);

    assert!(!install("2024a"));
    assert_eq!(noons("America/Winnipeg", 2030), built_in);
    assert!(Zone::named("Asia/Newtown").is_none());
}
