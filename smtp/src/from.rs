//! The From field: its authors for DMARC, and the check on submission that each address is one that the account
//! may use.
//!
//! The fields are taken from the message as it is stored, and parsed by the scanner behind IMAP's ENVELOPE. Unlike
//! ENVELOPE, the check reads every From field, since mail clients differ in which one they show.

use std::collections::BTreeSet;

use core_types::{Address, Domain, LocalPart};
use directory::{Account, Directory, LookupError};
use mailauth::Authors;
use smtp_proto::{Enhanced, Reply};
use state::ReadError;
use state::directory::Reader;

pub(crate) const NOT_YOURS: Reply = Reply::new(
    550,
    Enhanced(5, 7, 1),
    "The From field has an address that this account may not send as",
);
const TOO_LONG: Reply = Reply::new(550, Enhanced(5, 7, 1), "The From field is too long to be checked");

/// Collects the From fields of a message that streams by. Memory: twice [`FROM_BYTES_MAX`].
#[derive(Clone, Debug, Default)]
pub(crate) struct FromFields {
    /// The start of the current field, unfolded.
    field: Vec<u8>,
    is_in_line: bool,
    is_in_body: bool,
    values: Vec<Vec<u8>>,
    /// The size of all From fields. Beyond the limit they are not kept.
    total_bytes: usize,
}

impl FromFields {
    /// Takes the next octets, in stored form.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            match byte {
                _ if self.is_in_body => return,
                b'\r' => {}
                b'\n' => self.is_in_body = !std::mem::take(&mut self.is_in_line),
                _ => {
                    if !std::mem::replace(&mut self.is_in_line, true) && !matches!(byte, b' ' | b'\t') {
                        self.end_field();
                    }
                    if self.field.len() <= FROM_BYTES_MAX {
                        self.field.push(byte);
                    }
                }
            }
        }
    }

    pub(crate) fn is_in_body(&self) -> bool {
        self.is_in_body
    }

    fn end_field(&mut self) {
        let size = self.field.len();
        if size > FROM_BYTES_MAX {
            // RFC 5322 4.5: any amount of white space may stand before the colon.
            self.field.push(b':');
        }
        if let Some(from) = mime::fields(&self.field).next().filter(|field| field.is("from")) {
            self.total_bytes = self.total_bytes.saturating_add(size);
            if self.total_bytes <= FROM_BYTES_MAX {
                self.values.push(from.value.to_vec());
            }
        }
        self.field.clear();
    }

    /// The authors, for DMARC.
    pub(crate) fn into_authors(mut self) -> Authors {
        self.end_field();
        let authors = self.values.iter().flat_map(|value| authors(value));
        // DMARC vouches for a domain, so several addresses in one domain are one author.
        let domains: BTreeSet<_> = authors.map(|(_, domain)| domain).collect();
        let is_truncated = self.total_bytes > FROM_BYTES_MAX;
        Authors {
            is_ambiguous: is_truncated || self.values.len() > 1 || domains.len() > 1,
            domains,
            is_truncated,
        }
    }

    /// Why the account may not send this message; `None` if it may.
    pub(crate) async fn refusal(
        mut self,
        directory: &Directory,
        account: &Account,
    ) -> Result<Option<Reply>, LookupError> {
        let policy = directory.sending_rules(account, &[]).await?.policy;
        if policy.foreign_from && !directory.checks_from().await? {
            return Ok(None);
        }
        self.end_field();
        if self.total_bytes > FROM_BYTES_MAX {
            return Ok(Some(TOO_LONG));
        }
        let authors: BTreeSet<_> = self.values.iter().flat_map(|value| authors(value)).collect();
        for (local_part, domain) in authors {
            let is_free = match directory.query(|reader| depth_below_local(reader, &domain)).await? {
                Some(0) => false,
                Some(_) => policy.subdomain_from && policy.foreign_from,
                None => policy.foreign_from,
            };
            if is_free {
                continue;
            }
            let Some(local_part) = local_part else {
                return Ok(Some(NOT_YOURS));
            };
            if !directory
                .may_send_as(account.id, &Address { local_part, domain })
                .await?
            {
                return Ok(Some(NOT_YOURS));
            }
        }
        Ok(None)
    }
}

/// By how many labels a domain is longer than the nearest local one above it; 0 if it is local itself.
fn depth_below_local(reader: &Reader<'_>, domain: &Domain) -> Result<Option<usize>, ReadError> {
    let names = std::iter::successors(Some(domain.as_str()), |name| Some(name.split_once('.')?.1));
    for (depth, name) in names.enumerate() {
        if let Ok(parent) = Domain::parse(name)
            && reader.is_local_domain(&parent)?
        {
            return Ok(Some(depth));
        }
    }
    Ok(None)
}

/// The addresses in the value of a From field. A local part is `None` if it is malformed.
fn authors(value: &[u8]) -> Vec<(Option<LocalPart>, Domain)> {
    let mut scanner = mime::Scanner::new();
    for piece in [b"From:".as_slice(), value, b"\r\n\r\n"] {
        scanner.feed(piece);
    }
    let structure = scanner.finish();
    let mut authors = Vec::new();
    for item in structure.envelope().iter().flat_map(|envelope| &envelope.from) {
        let mime::Address::Mailbox { mailbox, host, .. } = item else {
            continue;
        };
        if !host.is_empty() {
            authors.extend(author(
                &String::from_utf8_lossy(mailbox),
                &mime::decode_header_text(host),
            ));
            continue;
        }
        authors.extend(authors_in_text(mailbox));
    }
    if authors.is_empty() {
        return authors_in_text(value);
    }
    authors
}

/// Text without an address, such as a quoted or encoded one or a name, is shown in the place of the address.
fn authors_in_text(text: &[u8]) -> Vec<(Option<LocalPart>, Domain)> {
    let text = mime::decode_header_text(text);
    let words = text.split(|c: char| c != '@' && u8::try_from(c).is_ok_and(mime::is_address_delimiter));
    let addresses = words.filter_map(|word| word.rsplit_once('@'));
    addresses.filter_map(|(mailbox, host)| author(mailbox, host)).collect()
}

/// Punctuation around a domain does not make it another one for a reader.
fn author(mailbox: &str, host: &str) -> Option<(Option<LocalPart>, Domain)> {
    let is_foreign = |c: char| match c {
        '.' | '-' | '_' => false,
        _ => c.is_ascii_punctuation() || c.is_control() || c.is_whitespace() || c == char::REPLACEMENT_CHARACTER,
    };
    let name = host.trim_start_matches(|c: char| !c.is_alphanumeric());
    let name = name.split(is_foreign).next()?;
    let trimmed = || Domain::parse(name.trim_end_matches(|c: char| !c.is_alphanumeric()));
    let domain = Domain::parse(name).or_else(|_| trimmed()).ok()?;
    let quoted = format!("\"{}\"", mailbox.replace('\\', "\\\\").replace('"', "\\\""));
    Some((LocalPart::parse(&quoted).ok(), domain))
}

/// The size of a message's From fields together. It bounds the lookups too.
const FROM_BYTES_MAX: usize = 8 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_are_found_wherever_a_piece_ends() {
        let long = "x".repeat(3 * FROM_BYTES_MAX);
        let message = format!("FROM : a\r\n\tb\r\nX-From: c\r\nTo: {long}\r\nfrom: d\r\n\r\nFrom: e\r\n");
        for size in [1, 2, 7, usize::MAX] {
            let mut from = FromFields::default();
            for piece in message.as_bytes().chunks(size) {
                from.push(piece);
                assert!(from.field.len() <= FROM_BYTES_MAX + 1);
            }
            from.end_field();
            assert_eq!(from.values, [b" a\tb".to_vec(), b" d".to_vec()], "{size}");
        }
    }
}
