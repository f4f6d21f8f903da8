//! One record with the reason for it, and the text forms of names and record data.

use admin_api::values::trim;
use core_types::Domain;
use hickory_proto::rr::rdata::{A, AAAA, CNAME, MX, NS, PTR, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable};

/// The longest record value, in bytes.
const VALUE_BYTES_MAX: usize = 4000;
/// The longest string of a TXT record (RFC 1035 3.3).
const STRING_BYTES_MAX: usize = 255;
/// The supported record types.
const TYPES: &str = "A AAAA CAA CNAME DS HTTPS MX NS PTR SRV SSHFP TLSA TXT";

/// What a record is for. It decides which other records are equivalent, and which ones an update replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Mx,
    /// An address of an MX host.
    Address,
    /// An address of a node's own host name.
    NodeAddress,
    Spf,
    Dmarc,
    TlsRpt,
    Srv,
    /// An SRV or TXT record of RFC 6764. Both give way to the SRV record of another calendar server.
    Dav,
    /// A CNAME that points to the cluster.
    Alias,
    /// An NS or DS record of a zone that the cluster serves, or the address of such a name server.
    Delegation,
    /// From a [`dns::RecordSource`].
    Feature,
    Other,
}

/// A record to publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) name: Name,
    pub(crate) ttl: u32,
    pub(crate) data: RData,
    /// `data` as in a zone file, except that a TXT record is its plain text.
    pub(crate) value: String,
    pub(crate) role: Role,
    /// Whether the administrator added it.
    pub(crate) is_own: bool,
    pub(crate) purpose: String,
    /// For a merged record: whether the cluster's part has a private address. The other senders are not its concern.
    pub(crate) has_private_sender: Option<bool>,
}

impl Entry {
    /// Whether the cluster has generated it with an address that the Internet cannot reach.
    pub(crate) fn has_private_address(&self) -> bool {
        let terms = self.value.split(' ').filter(|_| self.role == Role::Spf);
        let senders = terms.filter_map(|term| term.strip_prefix("ip4:").or_else(|| term.strip_prefix("ip6:")));
        let mut addresses = senders.filter_map(|text| text.parse().ok()).chain(self.data.ip_addr());

        let is_private = !self.is_own && addresses.any(|address| !outbound::is_public(address));
        self.has_private_sender.unwrap_or(is_private)
    }

    /// Parses a record whose names are absolute.
    pub(crate) fn parse(name: &str, kind: RecordType, value: &str, ttl: u32, role: Role) -> Result<Self, String> {
        let data = parse_data(kind, value, &Name::root())?;
        Ok(Self {
            name: parse_name(name)?,
            ttl,
            value: stored_value(&data, value),
            data,
            role,
            is_own: false,
            purpose: String::new(),
            has_private_sender: None,
        })
    }

    pub(crate) fn kind(&self) -> RecordType {
        self.data.record_type()
    }

    pub(crate) fn record(&self) -> Record {
        Record::from_rdata(self.name.clone(), self.ttl, self.data.clone())
    }

    /// The record as a line of a zone file.
    pub(crate) fn line(&self) -> String {
        format!(
            "{} {} IN {} {}",
            self.name.to_ascii(),
            self.ttl,
            self.kind(),
            self.zone_value()
        )
    }

    /// The data as in a zone file.
    pub(crate) fn zone_value(&self) -> String {
        match &self.data {
            RData::TXT(text) => Vec::from_iter(text.txt_data.iter().map(|string| quote(string))).join(" "),
            _ => self.value.clone(),
        }
    }
}

/// Parses an absolute name, with or without the final dot. It may be a wildcard, or have U-labels.
pub(crate) fn parse_name(text: &str) -> Result<Name, String> {
    let (star, rest) = text.strip_prefix("*.").map_or(("", text), |rest| ("*.", rest));
    let domain = Domain::parse(rest).ok().filter(|domain| !domain.is_literal());
    let name = domain.and_then(|domain| Name::from_ascii(format!("{star}{domain}.")).ok());
    name.ok_or_else(|| format!("{text:?} is not a valid DNS name"))
}

/// Parses the name of a record of `domain`: `@`, a relative name, or a full one.
pub(crate) fn parse_owner(text: &str, domain: &Name) -> Result<Name, String> {
    match (trim(text), parse_name(trim(text))) {
        ("@" | "", _) => Ok(domain.clone()),
        (_, Ok(name)) if domain.zone_of(&name) => Ok(name),
        (text, _) if text.ends_with('.') => Err(format!("{text:?} is not a name in {}", plain(domain))),
        (text, _) => parse_name(&format!("{text}.{}", domain.to_ascii())),
    }
}

/// A name in ASCII, without the final dot.
pub(crate) fn plain(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_owned()
}

/// The name and its ancestors, without the root.
pub(crate) fn ancestors(name: &Name) -> impl Iterator<Item = Name> {
    (1..=name.iter().len()).rev().map(|labels| name.trim_to(labels))
}

pub(crate) fn parse_type(text: &str) -> Result<RecordType, String> {
    let known = TYPES.split(' ').find(|known| known.eq_ignore_ascii_case(trim(text)));
    let kind = known.and_then(|known| known.parse().ok());
    kind.ok_or_else(|| format!("the record type {text:?} is not supported: use one of {TYPES}"))
}

/// Parses record data. A name of one label is relative to `origin`. A TXT record is its plain text.
pub(crate) fn parse_data(kind: RecordType, value: &str, origin: &Name) -> Result<RData, String> {
    if value.len() > VALUE_BYTES_MAX || value.contains(char::is_control) {
        return Err(format!(
            "a record's value must be one line of at most {VALUE_BYTES_MAX} bytes"
        ));
    }
    let target = |text: &str| match text {
        "." => Some(Name::root()),
        _ if text.contains('.') || origin.is_root() => parse_name(text).ok(),
        _ => parse_owner(text, origin).ok(),
    };
    let words: Vec<&str> = value.split_whitespace().collect();
    let parse = || {
        Some(match (kind, words.as_slice()) {
            (_, []) => return None,
            (RecordType::A, [address]) => RData::A(A(address.parse().ok()?)),
            (RecordType::AAAA, [address]) => RData::AAAA(AAAA(address.parse().ok()?)),
            (RecordType::CNAME, [name]) => RData::CNAME(CNAME(target(name)?)),
            (RecordType::NS, [name]) => RData::NS(NS(target(name)?)),
            (RecordType::PTR, [name]) => RData::PTR(PTR(target(name)?)),
            (RecordType::MX, [preference, name]) => RData::MX(MX::new(preference.parse().ok()?, target(name)?)),
            (RecordType::SRV, [priority, weight, port, name]) => {
                let (priority, weight) = (priority.parse().ok()?, weight.parse().ok()?);
                RData::SRV(SRV::new(priority, weight, port.parse().ok()?, target(name)?))
            }
            (RecordType::TXT, _) => RData::TXT(TXT::try_new(value.as_bytes().chunks(STRING_BYTES_MAX)).ok()?),
            (RecordType::CAA, [flags, tag, ..]) => {
                // A shell removes the quotes, without which a semicolon would start a comment.
                let rest = words.get(2..)?.join(" ");
                RData::try_from_str(kind, &format!("{flags} {tag} \"{}\"", rest.trim_matches('"'))).ok()?
            }
            (RecordType::HTTPS, [priority, name, rest @ ..]) => {
                let text = format!("{priority} {} {}", target(name)?.to_ascii(), rest.join(" "));
                let RData::HTTPS(mut https) = RData::try_from_str(kind, &text).ok()? else {
                    return None;
                };
                // RFC 9460 2.1 and 2.2: parameters are written in any order, but sent in that of their keys.
                https.0.svc_params.sort_by_key(|(key, _)| u16::from(*key));
                RData::HTTPS(https)
            }
            // hickory drops half a byte at the end of a digest.
            (RecordType::DS, [_, _, _, digest @ ..])
                if digest.concat().split(';').next()?.replace(['(', ')'], "").len() % 2 == 1 =>
            {
                return None;
            }
            (RecordType::DS | RecordType::SSHFP | RecordType::TLSA, _) => RData::try_from_str(kind, value).ok()?,
            _ => return None,
        })
    };
    parse().filter(fits_the_wire).ok_or_else(|| invalid(kind, value))
}

/// hickory parses some values that it cannot send, or that no resolver can read.
fn fits_the_wire(data: &RData) -> bool {
    let bytes = Record::from_rdata(Name::root(), 0, data.clone()).to_bytes();
    bytes.is_ok_and(|bytes| Record::from_bytes(&bytes).is_ok())
}

fn invalid(kind: RecordType, value: &str) -> String {
    format!("{value:?} is not a valid {kind} record: write it as in a zone file")
}

/// The text to store for an administrator's value. One that would be read back as other data is refused.
pub(crate) fn parse_value(kind: RecordType, value: &str, origin: &Name) -> Result<String, String> {
    let data = parse_data(kind, value, origin)?;
    let stored = stored_value(&data, value);
    let is_same = parse_data(kind, &stored, &Name::root()) == Ok(data);
    is_same.then_some(stored).ok_or_else(|| invalid(kind, value))
}

/// The text to store for `data`, which was parsed from `given`.
pub(crate) fn stored_value(data: &RData, given: &str) -> String {
    match data {
        // hickory does not print these in a form that it parses.
        RData::HTTPS(https) => {
            let start = format!("{} {}", https.0.svc_priority, https.0.target_name.to_ascii());
            given
                .split_whitespace()
                .skip(2)
                .fold(start, |text, word| text + " " + word)
        }
        _ => text(data),
    }
}

/// Record data as in a zone file, except that a TXT record is its plain text.
pub(crate) fn text(data: &RData) -> String {
    // hickory prints names with U-labels.
    match data {
        RData::CNAME(CNAME(name)) | RData::NS(NS(name)) | RData::PTR(PTR(name)) => name.to_lowercase().to_ascii(),
        RData::MX(mx) => format!("{} {}", mx.preference, mx.exchange.to_lowercase().to_ascii()),
        RData::SRV(srv) => {
            let target = srv.target.to_lowercase().to_ascii();
            format!("{} {} {} {target}", srv.priority, srv.weight, srv.port)
        }
        RData::TXT(text) => String::from_utf8_lossy(&text.txt_data.concat()).into_owned(),
        _ => data.to_string(),
    }
}

/// The version tag that tells SPF, DMARC and other TXT records at one name apart, in lower case: `spf1`.
pub(crate) fn version_tag(data: &RData) -> Option<String> {
    let RData::TXT(_) = data else { return None };
    let text = text(data).to_ascii_lowercase();
    let rest = text.trim_start().strip_prefix('v')?.trim_start().strip_prefix('=')?;
    rest.trim_start().split([' ', ';']).next().map(str::to_owned)
}

/// The plain text of a TXT value, which may be pasted from a zone file as quoted strings (RFC 1035 5.1).
pub(crate) fn unquote(value: &str) -> Result<String, String> {
    let strings = value.trim_start_matches(['(', ' ', '\t', '\r', '\n']);
    if !strings.starts_with('"') {
        return Ok(value.to_owned());
    }
    let parse = || {
        let (mut bytes, mut text, mut is_inside) = (strings.bytes(), Vec::new(), false);
        while let Some(byte) = bytes.next() {
            match (is_inside, byte) {
                (_, b'"') => is_inside = !is_inside,
                (true, b'\\') => text.push(match bytes.next()? {
                    digit @ b'0'..=b'9' => str::from_utf8(&[digit, bytes.next()?, bytes.next()?])
                        .ok()?
                        .parse()
                        .ok()?,
                    escaped => escaped,
                }),
                (true, _) => text.push(byte),
                (false, b' ' | b'\t' | b'\r' | b'\n' | b')') => {}
                (false, _) => return None,
            }
        }
        String::from_utf8(text).ok().filter(|_| !is_inside)
    };
    parse().ok_or_else(|| "the quotes of the TXT record are unbalanced: write its text without them".to_owned())
}

fn quote(string: &[u8]) -> String {
    let escape = |byte: &u8| match byte {
        b'"' | b'\\' => format!("\\{}", char::from(*byte)),
        b' '..=b'~' => char::from(*byte).to_string(),
        _ => format!("\\{byte:03}"),
    };
    format!("\"{}\"", string.iter().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use core_types::testing::Random;

    use super::*;
    use crate::testing::{entry, name};

    #[test]
    fn names_are_taken_as_people_write_them() {
        let domain = name("example.org");
        for (written, meant) in [
            ("@", "example.org"),
            ("WWW", "www.example.org"),
            ("www.example.org", "www.example.org"),
            (" www.example.org. ", "www.example.org"),
            ("_sip._tcp", "_sip._tcp.example.org"),
            ("*", "*.example.org"),
            ("b\u{fc}cher", "xn--bcher-kva.example.org"),
        ] {
            assert_eq!(plain(&parse_owner(written, &domain).unwrap()), meant);
        }
        for bad in ["www.example.net.", "a b", "a..b", "a.*.b", &"a".repeat(64)] {
            assert!(parse_owner(bad, &domain).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_stored_value_parses_to_the_same_data() {
        let digest = "AB".repeat(32);
        for (kind, written, stored) in [
            ("cname", "www", "www.example.org."),
            ("CNAME", "B\u{fc}cher.example", "xn--bcher-kva.example."),
            ("MX", "0  .", "0 ."),
            ("SRV", "0 1 5060 @", "0 1 5060 example.org."),
            ("CAA", "0 issue ca.example; a=b", "0 issue \"ca.example; a=b\""),
            ("HTTPS", "1 . alpn=h2", "1 . alpn=h2"),
            (
                "HTTPS",
                "1 www port=8443 alpn=h2",
                "1 www.example.org. port=8443 alpn=h2",
            ),
            ("HTTPS", "0 cdn.example.net", "0 cdn.example.net."),
            ("DS", &format!("1 13 2 {digest}"), &format!("1 13 2 {digest}")),
        ] {
            let kind = parse_type(kind).unwrap();
            let data = parse_data(kind, written, &name("example.org")).unwrap();
            assert_eq!(stored_value(&data, written), stored);
            assert_eq!(parse_data(kind, stored, &Name::root()).unwrap(), data);
        }
    }

    #[test]
    fn any_accepted_value_survives_storage_the_wire_and_a_zone_file() {
        let seeds = [
            "A 192.0.2.1",
            "AAAA 2001:db8::1",
            "CAA 0 issue ca.example; a=b",
            "CNAME www",
            "DS 1 13 2 00AB00AB",
            "HTTPS 1 www.example.org. alpn=h2,h3 port=443 ipv4hint=192.0.2.1",
            "MX 10 mail.example.org",
            "NS ns.example.net.",
            "PTR host.example",
            "SRV 0 1 5060 sip",
            "SSHFP 4 2 00ab00ab",
            "TLSA 3 1 1 00ab00ab",
            "TXT v=spf1 -all",
        ];
        let pieces = [" ", ".", "\"", "\\", ";", "(", "=", ",", "*", "@", "0", "ab", "\u{fc}"].map(str::as_bytes);
        let (mut random, mut accepted, mut faults) = (Random::new(0), 0, Vec::new());
        for seed in seeds.iter().cycle().take(10_000) {
            let (kind, value) = seed.split_once(' ').unwrap();
            let (kind, mut value) = (parse_type(kind).unwrap(), value.as_bytes().to_vec());
            for _ in 0..=random.below(2) {
                random.mutate(&mut value, &pieces);
            }
            let value = String::from_utf8_lossy(&value);
            match std::panic::catch_unwind(|| check_value(kind, &value)) {
                Ok(is_accepted) => accepted += usize::from(is_accepted),
                Err(_) => faults.push(format!("{kind} {value}")),
            }
        }
        assert!(faults.is_empty() && accepted > 1000, "{accepted} accepted: {faults:#?}");
    }

    fn check_value(kind: RecordType, value: &str) -> bool {
        let Ok(stored) = parse_value(kind, value, &name("example.org")) else {
            return false;
        };
        let data = parse_data(kind, value, &name("example.org")).unwrap();
        let entry = Entry::parse("example.org", kind, &stored, 30, Role::Other).unwrap();
        assert_eq!(entry.data, data);
        assert_eq!(
            Record::from_bytes(&entry.record().to_bytes().unwrap()).unwrap(),
            entry.record()
        );
        let line = entry.line();
        assert!(!line.contains(char::is_control));
        if let Some(quoted) = line.strip_prefix("example.org. 30 IN TXT ") {
            assert_eq!(unquote(quoted).unwrap(), value);
        }
        true
    }

    #[test]
    fn malformed_values_are_refused() {
        let long = "x".repeat(VALUE_BYTES_MAX + 1);
        for (kind, value) in [
            ("A", "192.0.2.1 more"),
            ("A", "2001:db8::1"),
            ("MX", "mail.example.org"),
            ("TLSA", "3 1 1 xyz"),
            ("CAA", "0 issue: ca.example"),
            ("DS", "1 13 2 ABC"),
            ("HTTPS", "1 . alpn=h2 alpn=h3"),
            ("TXT", ""),
            ("TXT", "a\n$INCLUDE /etc/passwd"),
            ("TXT", &long),
        ] {
            assert!(
                parse_data(parse_type(kind).unwrap(), value, &Name::root()).is_err(),
                "{value}"
            );
        }
        assert!(parse_type("SOA").is_err());
    }

    #[test]
    fn text_is_split_and_escaped_for_a_zone_file_and_can_be_pasted_back() {
        let text = format!("\"\u{e4}\\{}", "x".repeat(300));
        let line = entry(&format!("example.org TXT {text}"), Role::Other).line();
        let value = line.strip_prefix("example.org. 30 IN TXT ").unwrap();
        assert_eq!(
            value,
            format!("\"\\\"\\195\\164\\\\{}\" \"{}\"", "x".repeat(251), "x".repeat(49))
        );
        assert_eq!(unquote(&format!("( {value} )")).unwrap(), text);
        assert!(unquote("\"open").is_err());
    }
}
