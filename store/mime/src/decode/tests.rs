//! Tests of the decoders, with the rows of the catalogue of bad inputs that end here.

use super::*;

fn base64(text: &str) -> (Vec<u8>, bool) {
    let Transfer { bytes, damaged } = decode_transfer(text.as_bytes(), &Encoding::Base64);
    (bytes, damaged)
}

#[test]
fn base64_is_decoded() {
    assert_eq!(base64("aGVsbG8="), (b"hello".to_vec(), false));
    assert_eq!(base64("aGVs\r\nbG8h\r\n"), (b"hello!".to_vec(), false));
    assert_eq!(base64("aGVsbA=="), (b"hell".to_vec(), false));
    assert_eq!(base64(""), (Vec::new(), false));
}

#[test]
fn every_octet_is_decoded_wherever_a_line_ends() {
    let octets: Vec<u8> = (0..=255).collect();
    let upper = String::from_iter(octets.iter().map(|octet| format!("={octet:02X}")));
    for text in [upper.to_lowercase(), upper] {
        assert_eq!(
            decode_transfer(text.as_bytes(), &Encoding::QuotedPrintable).bytes,
            octets
        );
    }
    // The digits in their order are the numbers 0 to 63, with six bits each.
    let digits = String::from_iter(('A'..='Z').chain('a'..='z').chain('0'..='9').chain(['+', '/']));
    let bits = String::from_iter((0..64).map(|value| format!("{value:06b}")));
    let expected = Vec::from_iter((0..48).map(|at| u8::from_str_radix(&bits[at * 8..][..8], 2).unwrap()));
    for at in 0..=digits.len() {
        let (start, end) = digits.split_at(at);
        assert_eq!(base64(&format!("{start}\r\n{end}")), (expected.clone(), false));
    }
}

#[test]
fn mime_base64_bad() {
    assert_eq!(base64("aGVs*bG8="), (b"hello".to_vec(), true));
    assert_eq!(base64("aGVsbG8"), (b"hello".to_vec(), true));
    assert_eq!(base64("aGVsbA==aGVsbA=="), (b"hellhell".to_vec(), true));
    assert_eq!(base64("a"), (Vec::new(), true));
    assert_eq!(base64("===="), (Vec::new(), true));
    assert_eq!(base64("\u{ff}\0"), (Vec::new(), true));
}

#[test]
fn quoted_printable_is_decoded() {
    let decode = |text: &str| decode_transfer(text.as_bytes(), &Encoding::QuotedPrintable);
    assert_eq!(decode("a=3Db=\r\nc  \r\nd").bytes, b"a=bc\r\nd");
    assert_eq!(decode("a=ZZ").bytes, b"a=ZZ");
    assert!(decode("a=ZZ").damaged);
    assert_eq!(decode("caf=C3=A9=").bytes, "caf\u{e9}".as_bytes());
    assert_eq!(decode("= \r\nx").bytes, b"x");
}

#[test]
fn mime_cte_unknown_is_opaque() {
    assert_eq!(decode_body(b"secret", &Encoding::Other("x-foo".to_owned()), None), "");
}

#[test]
fn mime_charset_unknown() {
    let plain = |bytes: &[u8], charset: &str| decode_body(bytes, &Encoding::EightBit, Some(charset.as_bytes()));
    assert_eq!(plain(b"a\xffb", "x-none"), "a\u{fffd}b");
    assert_eq!(plain(b"+ADw-script+AD4-", "utf-7"), "+ADw-script+AD4-");
    assert_eq!(plain(b"\x1b$B%O%m!<\x1b(B", "iso-2022-jp"), "ハロー");
    assert_eq!(plain(b"\x1b$)Cabcd", "iso-2022-kr"), "abcd");
    assert_eq!(plain(b"caf\xe9", "ISO-8859-1"), "caf\u{e9}");
    assert_eq!(plain("caf\u{e9}".as_bytes(), "us-ascii"), "caf\u{e9}");
    assert_eq!(plain(b"", ""), "");
}

#[test]
fn mime_utf8_invalid() {
    assert_eq!(decode_header_text(b"a\xc0\xafb \xff"), "a\u{fffd}\u{fffd}b \u{fffd}");
    assert_eq!(decode_header_text(b"=?utf-8?q?=FF=C0=80?="), "\u{fffd}\u{fffd}\u{fffd}");
}

#[test]
fn encoded_words_are_decoded() {
    assert_eq!(decode_header_text(b"=?utf-8?q?J=C3=B6rg_M?= <x>"), "J\u{f6}rg M <x>");
    assert_eq!(decode_header_text(b"=?UTF-8?B?w7Y=?= =?utf-8?b?w7Y=?="), "\u{f6}\u{f6}");
    assert_eq!(decode_header_text(b"=?utf-8?q?=C3?=\r\n =?utf-8?q?=B6?="), "\u{f6}");
    assert_eq!(
        decode_header_text(b"=?iso-8859-1*de?q?=F6?= and =?utf-8?q?=C3=B6?="),
        "\u{f6} and \u{f6}"
    );
    assert_eq!(
        decode_header_text(b"=?iso-8859-1?q?=F6?= =?utf-8?q?=C3=B6?="),
        "\u{f6}\u{f6}"
    );
    for text in [
        "=?",
        "=?x",
        "=?utf-8?q?open",
        "=?utf-8?x?a?=",
        "=??q?a?=",
        "a =?= b",
        "=?=?=?=",
    ] {
        assert_eq!(decode_header_text(text.as_bytes()), text);
    }
}

#[test]
fn encoded_words_may_split_a_word_or_a_character() {
    for (value, text) in [
        (
            "=?ISO-2022-JP?B?GyRCMnEbKEI=?=\r\n =?iso-2022-jp?B?GyRCNUQbKEI=?=",
            "会議",
        ),
        ("=?iso-2022-jp?q?=1B$B2?= =?iso-2022-jp?q?q5D=1B(B?=", "会議"),
        ("=?cp932?q?=89?=\t=?Shift_JIS?b?74tj?=", "会議"),
        ("=?UTF8?q?gr=C3?==?utf-8*de?q?=BCn?=", "grün"),
    ] {
        assert_eq!(decode_header_text(value.as_bytes()), text, "{value}");
    }
}

#[test]
fn raw_header_octets_are_read_in_the_charset_of_the_text() {
    assert_eq!(decode_header_text_in(b"\xc4\xc1", Some(b"koi8-r")), "да");
    assert_eq!(decode_header_text_in("да".as_bytes(), Some(b"koi8-r")), "да");
    assert_eq!(
        decode_header_text_in(b"gr\xfcn =?utf-8?q?=C3=B6?=", Some(b"utf-8")),
        "grün ö"
    );
    assert_eq!(decode_header_text_in(b"\x1b$B2q5D\x1b(B", None), "会議");
}

#[test]
fn a_body_decodes_the_same_wherever_it_is_cut() {
    for (encoding, body) in [
        (Encoding::EightBit, "grün = x\r\ny"),
        (Encoding::QuotedPrintable, "gr=C3= \r\n=BCn =3D x \t\r\ny="),
        (Encoding::Base64, "Z3LDvA==\r\nbiA9I\r\nHgNCnk"),
    ] {
        for step in 1..body.len() {
            let mut decoder = BodyDecoder::new(&encoding, Some(b"utf-8"));
            let pieces = body.as_bytes().chunks(step);
            let text: String = pieces.map(|piece| decoder.push(piece, false)).collect();
            assert_eq!(text + &decoder.push(&[], true), "grün = x\r\ny", "{body} by {step}");
        }
    }
}

#[test]
fn encoded_words_without_an_end_take_linear_time() {
    let text = "=?a?q?x".repeat(50_000);
    assert_eq!(decode_header_text(text.as_bytes()).len(), text.len());
}
