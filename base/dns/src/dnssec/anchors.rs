//! Reads a trust anchor file: DNSKEY records in zone file syntax, as dig, dnssec-keygen, ldns and Unbound write them.
//!
//! hickory's parser takes neither parentheses nor a record without a class, and its errors name no line.

use hickory_proto::dnssec::{Algorithm, TrustAnchors};

/// RFC 5011 7.
const REVOKE_FLAG: u16 = 0x80;
const EXPECTED: &str = "expected DNSKEY records of the root zone, such as `. IN DNSKEY 257 3 13 KEY`";

pub(super) fn parse(text: &str) -> Result<TrustAnchors, String> {
    if text.contains('\0') {
        return Err(format!("the file is UTF-16 or binary: save it as UTF-8; {EXPECTED}"));
    }
    let (mut anchors, mut words, mut start, mut is_open) = (TrustAnchors::empty(), Vec::new(), 0, false);
    for (index, line) in text.replace("\r\n", "\n").split(['\n', '\r']).enumerate() {
        let line = line.split(';').next().unwrap_or_default();
        if !is_open {
            start = index + 1;
        }
        is_open = (is_open || line.contains('(')) && !line.contains(')');
        let parts = line.split(|c: char| c.is_whitespace() || matches!(c, '(' | ')' | '\u{feff}'));
        words.extend(parts.filter(|word| !word.is_empty()).map(str::to_owned));
        if !is_open && !words.is_empty() {
            add(&mut anchors, &words).map_err(|error| format!("line {start}: {error}; {EXPECTED}"))?;
            words.clear();
        }
    }
    if is_open {
        return Err(format!("line {start}: a parenthesis is not closed; {EXPECTED}"));
    }
    if anchors.is_empty() {
        return Err(format!("the file has no key, or only revoked ones; {EXPECTED}"));
    }
    Ok(anchors)
}

fn add(anchors: &mut TrustAnchors, words: &[String]) -> Result<(), String> {
    let is_ttl_or_class =
        |word: &&str| word.eq_ignore_ascii_case("IN") || word.starts_with(|c: char| c.is_ascii_digit());
    let mut words = words.iter().map(String::as_str);
    let owner = words.next().unwrap_or_default();
    let mut words = words.skip_while(is_ttl_or_class);
    match words.next().unwrap_or_default().to_ascii_uppercase().as_str() {
        "DNSKEY" if owner == "." => {}
        "DNSKEY" => return Err(format!("the key is for {owner:?}")),
        // `dig +dnssec` prints the signatures with the keys.
        "RRSIG" => return Ok(()),
        "DS" => return Err("a DS record holds only a digest of the key".to_owned()),
        _ => return Err("this is not a DNSKEY record".to_owned()),
    }
    let fields: Vec<&str> = words.collect();
    let [flags, _, algorithm, _, ..] = fields.as_slice() else {
        return Err("the record is incomplete".to_owned());
    };
    if flags.parse::<u16>().is_ok_and(|flags| flags & REVOKE_FLAG != 0) {
        return Ok(());
    }
    if !algorithm
        .parse()
        .map(Algorithm::from_u8)
        .is_ok_and(|known| known.is_supported())
    {
        return Err(format!("{algorithm:?} is not the number of a supported algorithm"));
    }
    let parsed = format!(". IN DNSKEY {}", fields.join(" ")).parse::<TrustAnchors>();
    let parsed = parsed.map_err(|error| format!("the key is malformed ({error})"))?;
    if let Some(key) = parsed.get(0) {
        anchors.insert(key);
    }
    Ok(())
}
