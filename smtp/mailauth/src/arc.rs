//! Validation of an ARC chain (RFC 8617 5.2). Every error, also one of DNS, makes it fail (RFC 8617 5.2.1).

mod assessment;
mod seal;
mod syntax;

use mail_auth::dkim::{Canonicalization, Signature};

use self::assessment::Assessment;
pub use self::seal::Sealer;
pub(crate) use self::syntax::parse_message_signature;
use crate::lookup::Lookups;
use crate::scan::{Field, Header};
use crate::{ArcSet, Request, Verdict, dkim};

/// RFC 8617 4.2.1.
const SETS_MAX: usize = 50;
/// The fields of a set, in the order in which a seal covers them (RFC 8617 5.1.1).
const FIELDS: [&str; 3] = ["arc-authentication-results", "arc-message-signature", "arc-seal"];

/// The fields of one instance.
struct Set<'a> {
    /// In the order of [`FIELDS`].
    fields: [Field<'a>; 3],
    assessment: Assessment,
    seal: Signature,
}

/// The chain's status, and its sets if it passes.
pub(crate) async fn check(
    dns: Lookups<'_>,
    request: &Request<'_>,
    header: Option<&Header<'_>>,
) -> (Verdict, Vec<ArcSet>) {
    let Some(header) = header.filter(|header| has_chain(header)) else {
        return (Verdict::None, Vec::new());
    };
    match validate(dns, request, header).await {
        Some(sets) => (Verdict::Pass, sets),
        None => (Verdict::Fail, Vec::new()),
    }
}

async fn validate(dns: Lookups<'_>, request: &Request<'_>, header: &Header<'_>) -> Option<Vec<ArcSet>> {
    let sets = parse_chain(header)?;
    let (newest, older) = sets.split_last()?;
    verify_message(dns, request, header, newest).await?;
    let mut sealed = fields_of(&sets);
    for set in sets.iter().rev() {
        let key = dkim::fetch_key(dns, &set.seal).await.ok()?;
        let field = sealed.pop()?;
        dkim::verify_fields(&key, &set.seal, Canonicalization::Relaxed, &sealed, field).ok()?;
        sealed.truncate(sealed.len().saturating_sub(2));
    }
    // Step 5 comes last, so that its lookups cannot use up the time of those that decide.
    let mut changed_count = older.len();
    for set in older.iter().rev() {
        if verify_message(dns, request, header, set).await.is_none() {
            break;
        }
        changed_count -= 1;
    }
    let author = request
        .authors
        .domains
        .first()
        .filter(|_| !request.authors.is_ambiguous);
    let sets = sets.into_iter().enumerate().map(|(index, set)| ArcSet {
        domain: set.seal.d,
        selector: set.seal.s,
        client: set.assessment.client(),
        authenticates_author: author.is_some_and(|author| set.assessment.authenticates(author.as_str())),
        is_unchanged: index >= changed_count,
    });
    Some(sets.collect())
}

/// RFC 8617 4.1.2: a message signature is verified like a DKIM signature.
async fn verify_message(dns: Lookups<'_>, request: &Request<'_>, header: &Header<'_>, set: &Set<'_>) -> Option<()> {
    let [_, field, _] = set.fields;
    let signature = parse_message_signature(field.1)?;
    let verified = dkim::verify(dns, request.message, request.now, header, field, &signature);
    verified.await.ok()
}

fn has_chain(header: &Header<'_>) -> bool {
    FIELDS.iter().any(|name| !header.named(name).is_empty())
}

/// The sets from the oldest on, if the chain's structure is valid (steps 1 to 3).
fn parse_chain<'a>(header: &Header<'a>) -> Option<Vec<Set<'a>>> {
    let [results, signatures, seals] = FIELDS.map(|name| header.named(name));
    if seals.len() > SETS_MAX || results.len() != seals.len() || signatures.len() != seals.len() {
        return None;
    }
    let mut sets = Vec::new();
    let pairs = in_order(results)?.into_iter().zip(in_order(signatures)?);
    for ((results, signature), field) in pairs.zip(in_order(seals)?) {
        let (seal, status) = syntax::parse_seal(field.1)?;
        let expected = if sets.is_empty() { Verdict::None } else { Verdict::Pass };
        if status != expected {
            return None;
        }
        sets.push(Set {
            fields: [results, signature, field],
            assessment: Assessment::parse(syntax::split_instance(results.1)?.1),
            seal,
        });
    }
    Some(sets)
}

/// The fields of one kind by their instance, which must count from 1 without a gap.
fn in_order<'a>(fields: &[Field<'a>]) -> Option<Vec<Field<'a>>> {
    let mut ordered = vec![None; fields.len()];
    for field in fields {
        *ordered.get_mut(syntax::instance(field.1)?.checked_sub(1)?)? = Some(*field);
    }
    ordered.into_iter().collect()
}

fn fields_of<'a>(sets: &[Set<'a>]) -> Vec<Field<'a>> {
    sets.iter().flat_map(|set| set.fields).collect()
}
