//! Validation of an ARC chain (RFC 8617 5.2). Every error, also one of DNS, makes it fail (RFC 8617 5.2.1).

use mail_auth::arc::{self, ChainValidation, Seal};
use mail_auth::dkim::{Canonicalization, Signature};

use crate::lookup::Lookups;
use crate::scan::{Field, Header};
use crate::{Request, Verdict, dkim};

/// RFC 8617 4.2.1.
const SETS_MAX: usize = 50;
/// The fields of a set, in the order in which a seal covers them (RFC 8617 5.1.1).
const FIELDS: [&str; 3] = ["arc-authentication-results", "arc-message-signature", "arc-seal"];

pub(crate) async fn check(dns: Lookups<'_>, request: &Request<'_>, header: Option<&Header<'_>>) -> Verdict {
    let Some(header) = header.filter(|header| FIELDS.iter().any(|name| !header.named(name).is_empty())) else {
        return Verdict::None;
    };
    match validate(dns, request, header).await {
        Some(()) => Verdict::Pass,
        None => Verdict::Fail,
    }
}

async fn validate(dns: Lookups<'_>, request: &Request<'_>, header: &Header<'_>) -> Option<()> {
    let [results, signatures, seals] = FIELDS.map(|name| header.named(name));
    if seals.len() > SETS_MAX || results.len() != seals.len() || signatures.len() != seals.len() {
        return None;
    }
    let results = in_order(results, arc::Results::parse, |it| it.i)?;
    let mut signatures = in_order(signatures, arc::Signature::parse, |it| it.i)?;
    let seals = in_order(seals, Seal::parse, |it| it.i)?;
    let mut sealed = Vec::new();
    for ((results, signature), (field, seal)) in results.iter().zip(&signatures).zip(&seals) {
        let expected = match seal.i {
            1 => ChainValidation::None,
            _ => ChainValidation::Pass,
        };
        if seal.cv != expected {
            return None;
        }
        sealed.extend([results.0, signature.0, *field]);
    }
    let (field, newest) = signatures.pop()?;
    let (message, newest) = (request.message, as_dkim(newest));
    dkim::verify(dns, message, request.now, header, field, &newest)
        .await
        .ok()?;
    for (_, seal) in seals.iter().rev() {
        let key = dkim::fetch_key(dns, seal).await.ok()?;
        let field = sealed.pop()?;
        dkim::verify_fields(&key, seal, Canonicalization::Relaxed, &sealed, field).ok()?;
        sealed.truncate(sealed.len().saturating_sub(2));
    }
    Some(())
}

/// The fields of one kind by their instance, which must count from 1 without a gap.
fn in_order<'a, T>(
    fields: &[Field<'a>],
    parse: fn(&[u8]) -> mail_auth::Result<T>,
    instance: fn(&T) -> u32,
) -> Option<Vec<(Field<'a>, T)>> {
    let parsed = fields.iter().map(|field| Some((*field, parse(field.1).ok()?)));
    let mut parsed: Vec<_> = parsed.collect::<Option<_>>()?;
    parsed.sort_by_key(|(_, it)| instance(it));
    let is_complete = parsed.iter().zip(1..).all(|((_, it), number)| instance(it) == number);
    is_complete.then_some(parsed)
}

/// RFC 8617 4.1.2: a message signature is verified like a DKIM signature.
fn as_dkim(signature: arc::Signature) -> Signature {
    Signature {
        a: signature.a,
        d: signature.d,
        s: signature.s,
        b: signature.b,
        bh: signature.bh,
        h: signature.h,
        l: signature.l,
        x: signature.x,
        ch: signature.ch,
        cb: signature.cb,
        ..Signature::default()
    }
}
