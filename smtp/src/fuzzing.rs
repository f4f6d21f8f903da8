//! The fuzz targets of From fields, footers and the input of `sendmail`.

use core_types::{Address, Domain};
use directory::Footer;
use mime::compose::field::Mailbox;
use mime::{Part, Structure};

use crate::footer::{rewrite_part, shown_texts};
use crate::from::FromFields;
use crate::sendmail;

/// Takes a message in stored form. Returns whether it has an author.
///
/// # Panics
/// If DMARC would miss an author whom a reader is shown.
pub fn authors(message: &[u8]) -> bool {
    let [authors, in_pieces] = [usize::MAX, 1 + message.len() % 50].map(|step| {
        let mut fields = FromFields::default();
        message.chunks(step).for_each(|piece| fields.push(piece));
        fields.into_authors()
    });
    assert_eq!(authors, in_pieces);
    let field_count = mime::fields(message).filter(|field| field.is("from")).count();
    assert!(authors.is_ambiguous || (field_count <= 1 && authors.domains.len() <= 1 && !authors.is_truncated));

    let structure = scan(message);
    let mut shown = Vec::from_iter(mailauth::author(message).map(|author| author.domain));
    for address in structure.envelope().iter().flat_map(|envelope| &envelope.from) {
        if let mime::Address::Mailbox { host, .. } = address {
            let host = String::from_utf8_lossy(host);
            let Ok(domain) = Domain::parse(&host) else { continue };
            // An A-label hides the punctuation with which its U-label begins.
            if domain.as_str().starts_with("xn--") && !host.starts_with(char::is_alphanumeric) {
                shown.retain(|it| *it != domain);
            } else {
                shown.push(domain);
            }
        }
    }
    // Punctuation before a domain is ignored on purpose.
    shown.retain(|it| {
        idna::domain_to_unicode(it.as_str())
            .0
            .starts_with(char::is_alphanumeric)
    });
    for domain in &shown {
        assert!(
            authors.is_truncated || authors.domains.contains(domain),
            "{domain} is not in {authors:?}"
        );
    }
    !authors.domains.is_empty()
}

fn scan(message: &[u8]) -> Structure {
    let mut scanner = mime::Scanner::new();
    scanner.feed(message);
    scanner.finish()
}

/// Adds a footer to a message. Returns whether a part took it.
///
/// # Panics
/// If a part is added, lost or changed, or if the author's text or the footer cannot be read afterwards.
pub fn footer(data: &[u8]) -> bool {
    let lines = data.split(|byte| *byte == b'\n');
    let stored = lines.flat_map(|line| line.iter().filter(|byte| !matches!(byte, b'\r' | 0)).chain(b"\r\n"));
    let message = Vec::from_iter(stored.copied());
    let (structure, mut is_taken) = (scan(&message), false);
    for part in shown_texts(&structure) {
        for text in ["Footer\n--b", "Footer \u{20ac}"] {
            let footer = Footer {
                text: text.to_owned(),
                html: String::new(),
            };
            let header = cut(&message, part.header_start, part.body_start);
            let old = (header, cut(&message, part.body_start, part.end));
            let Some(new) = rewrite_part(&structure, part, old, &footer) else {
                continue;
            };
            let rest = cut(&message, part.end, message.len() as u64);
            let changed = [cut(&message, 0, part.header_start), &new, rest].concat();
            let after = scan(&changed);
            assert_eq!(after.parts.len(), structure.parts.len());
            for (old, new) in structure.parts.iter().zip(&after.parts) {
                assert_eq!((old.parent, &old.content_type.sub), (new.parent, &new.content_type.sub));
                if std::ptr::eq(old, part) {
                    let (before, now) = (text_of(&message, old), text_of(&changed, new));
                    assert!(
                        now.matches("Footer").count() > before.matches("Footer").count(),
                        "{now}"
                    );
                    assert!(old.content_type.sub == "html" || now.starts_with(&before), "{now}");
                } else if old.kind == mime::Kind::Leaf {
                    assert_eq!(
                        cut(&message, old.header_start, old.end),
                        cut(&changed, new.header_start, new.end)
                    );
                }
            }
            is_taken = true;
        }
    }
    is_taken
}

fn cut(message: &[u8], start: u64, end: u64) -> &[u8] {
    message.get(start as usize..end as usize).unwrap_or_default()
}

/// What a reader sees of a part, without line ends. Some charsets decode the byte order mark, which is invisible.
fn text_of(message: &[u8], part: &Part) -> String {
    let decoded = mime::decode_transfer(cut(message, part.body_start, part.end), &part.encoding);
    let charset = mime::Charset::for_label(part.charset().unwrap_or(b"us-ascii"));
    let text = charset.map(|charset| charset.decode(&decoded.bytes));
    text.unwrap_or_default().replace(['\r', '\n', '\u{feff}'], "")
}

/// Reads and completes the input of `sendmail -t`. Returns whether it names recipients, and only valid ones.
///
/// # Panics
/// If the message has no author, a NUL or a bare line end, or if its body or its recipients change.
pub fn sendmail(data: &[u8]) -> bool {
    let (Ok(whole), Ok(dotted)) = (sendmail::read(data, true), sendmail::read(data, false)) else {
        return false;
    };
    assert!(whole.starts_with(&dotted));
    let author = Mailbox {
        name: "",
        address: "me@a.example",
    };
    let message = sendmail::complete(&whole, author, "a.example");
    assert!(sendmail::fields(&message).any(|field| field.is("From")));
    assert!(
        !String::from_utf8_lossy(&message)
            .replace("\r\n", "")
            .contains(['\r', '\n', '\0'])
    );
    let header_bytes: usize = sendmail::fields(&whole).map(|field| field.raw.len()).sum();
    assert!(message.ends_with(whole.get(header_bytes..).unwrap_or_default()));
    let [before, after] = [&whole, &message].map(|message| {
        let entries = sendmail::recipients(message, "a.example").into_iter();
        Option::<Vec<_>>::from_iter(entries.map(|entry| Address::parse(&entry.address).ok()))
    });
    assert!(before.is_none() || before == after, "{before:?} became {after:?}");
    before.is_some_and(|recipients| !recipients.is_empty())
}
