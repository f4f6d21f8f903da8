//! Input outside the grammar that clients send: each form means what its strict form means.

use super::*;

#[test]
fn sloppy_commands_mean_what_their_strict_forms_mean() {
    for (sloppy, strict) in [
        ("LOGIN  joe   x ", "LOGIN joe x"),
        ("LOGIN joe a%*\\\u{e4}", "LOGIN joe {6}\r\na%*\\\u{e4}"),
        ("AUTHENTICATE  \"plain\" ", "AUTHENTICATE PLAIN"),
        ("AUTHENTICATE PLAIN  \"AGEAYg==\" ", "AUTHENTICATE PLAIN AGEAYg=="),
        ("ID ( \"a\"  \"b\"  \"c\" NIL ) ", "ID (\"a\" \"b\" \"c\" NIL)"),
        ("SELECT \"Entw\u{fc}rfe\" ", "SELECT Entw&APw-rfe"),
        ("SELECT \"R&-D/\u{fc} & \u{fc}\"", "SELECT \"R&-D/&APw- &- &APw-\""),
        ("CREATE a ", "CREATE a"),
        ("CREATE a (USE ())", "CREATE a"),
        ("CREATE a  ( USE ( \"\\\\Sent\" ) )", "CREATE a (USE (\\Sent))"),
        ("LIST \"\"  * ", "LIST \"\" *"),
        (
            "LIST ( \"SUBSCRIBED\" ) \"\" ( a  b ) RETURN( CHILDREN  STATUS( UNSEEN ) ) ",
            "LIST (SUBSCRIBED) \"\" (a b) RETURN (CHILDREN STATUS (UNSEEN))",
        ),
        ("STATUS a  ( \"MESSAGES\"  UNSEEN ) ", "STATUS a (MESSAGES UNSEEN)"),
        ("UID  FETCH  \"1:*\"  ( FLAGS  \"UID\" ) ", "UID FETCH 1:* (FLAGS UID)"),
        ("FETCH 01, 003(FAST)", "FETCH 1,3 FAST"),
        ("FETCH 1 \"BODY[1]\"", "FETCH 1 BODY[ 1 ]"),
        (
            "FETCH 1 BODY[HEADER.FIELDS( a  b ) ]",
            "FETCH 1 BODY[HEADER.FIELDS (a b)]",
        ),
        (
            "STORE 1 \"+FLAGS\"( \"\\\\Seen\"  \"$a\" )",
            "STORE 1 +FLAGS (\\Seen $a)",
        ),
        ("STORE 1 -FLAGS  a  b ", "STORE 1 -FLAGS (a b)"),
        ("COPY  1  a ", "COPY 1 a"),
        ("SEARCH  ( SEEN  ( OLD ) )(NEW) ", "SEARCH (SEEN OLD) NEW"),
        ("SEARCH OR(SEEN)(OLD) NOT( NEW )", "SEARCH OR SEEN OLD NOT NEW"),
        ("SEARCH \"1:2\" \"SEEN\" UID \"3\"", "SEARCH 1:2 SEEN UID 3"),
        ("SEARCH KEYWORD \"$a\" LARGER \"5\"", "SEARCH KEYWORD $a LARGER 5"),
        ("SEARCH SMALLER 9999999999", "SEARCH SMALLER 4294967295"),
        ("SEARCH ON \" 1-Feb-1994 \"", "SEARCH ON 1-Feb-1994"),
        ("SEARCH ON {10}\r\n1-Feb-1994", "SEARCH ON 1-Feb-1994"),
        ("SEARCH  CHARSET  UTF-8  BODY \"\u{e4}\"", "SEARCH BODY {2}\r\n\u{e4}"),
    ] {
        assert_eq!(body(sloppy), body(strict), "{sloppy}");
    }
    for wrong in ["STORE 1 FLAGS (\"a b\")", "FETCH \"1 2\" UID", "FETCH 1 \"FLAGS UID\""] {
        assert_bad(wrong);
    }
}

#[test]
fn sloppy_append_dates_are_the_same_moment() {
    let append = |date: &str| parse_append(format!("a  APPEND  x  ( )  \"{date}\"  {{5}}\r\n").as_bytes()).unwrap();
    for date in [
        "7-Jul-1996 2:44:25 +0000",
        "  7-Jul-1996  03:44:25  +0100 ",
        "07-Jul-1996 02:44:25 GMT",
        "07-Jul-1996 02:44:25",
    ] {
        assert_eq!(append(date).date.unwrap().unix_seconds(), 836_707_465, "{date}");
    }
}

#[test]
fn long_chains_keep_every_key_in_a_shallow_tree() {
    /// Collects the sizes, checks that all operators are of one kind, and returns the depth.
    fn walk(key: &SearchKey, is_or: bool, sizes: &mut Vec<u32>) -> usize {
        let below: Vec<&SearchKey> = match key {
            SearchKey::Or(one, other) if is_or => vec![one, other],
            SearchKey::And(keys) if !is_or => keys.iter().collect(),
            SearchKey::Larger(size) => {
                sizes.push(*size);
                return 0;
            }
            other => panic!("{other:?}"),
        };
        1 + below.into_iter().map(|key| walk(key, is_or, sizes)).max().unwrap()
    }
    for (pattern, is_or) in [
        ("OR ONE REST", true),
        ("OR REST ONE", true),
        ("(OR (ONE) (REST))", true),
        ("(OR REST ONE)", true),
        ("(ONE REST)", false),
        ("(REST ONE)", false),
    ] {
        let wire = (1..900).fold("LARGER 0".to_owned(), |rest, size| {
            pattern.replace("ONE", &format!("LARGER {size}")).replace("REST", &rest)
        });
        let mut sizes = Vec::new();
        assert!(walk(&key(&wire), is_or, &mut sizes) <= 32, "{pattern}");
        sizes.sort_unstable();
        assert!(sizes.into_iter().eq(0..900), "{pattern}");
    }
}

#[test]
fn the_reference_counts_for_every_pattern() {
    let list = |count: usize| format!("LIST {} ({})", "r".repeat(1023), vec!["a"; count].join(" "));
    body(&list(128));
    assert_bad(&list(129));
}
