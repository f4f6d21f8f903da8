//! What holds for the From fields of any message. The fuzz target and the seeded test share it.

use core_types::Domain;

use crate::from::FromFields;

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

    let mut scanner = mime::Scanner::new();
    scanner.feed(message);
    let structure = scanner.finish();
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
