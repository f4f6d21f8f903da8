//! The NSEC proof for an answer from a wildcard (RFC 4035 5.3.4).
//!
//! hickory 0.26 rejects most such answers: it wants an NSEC record that covers the wildcard itself. For the same
//! reason it accepts a false one, for a name below another that exists.

use hickory_proto::dnssec::rdata::{DNSSECRData, SigInput};
use hickory_proto::op::{DnsResponse, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};

/// Whether a signed wildcard answers for `name`, and no closer name exists. hickory has checked the signatures.
pub(super) fn is_proven(response: &DnsResponse, name: &Name, kind: RecordType) -> bool {
    let Some(answer) = expansion(response, name, kind) else {
        return false;
    };
    let next_closer = name.trim_to(usize::from(answer.num_labels) + 1);
    response.authorities.iter().any(|record| {
        let RData::DNSSEC(DNSSECRData::NSEC(nsec)) = &record.data else {
            return false;
        };
        let (owner, next) = (&record.name, nsec.next_domain_name());
        // The NSEC record is of the same zone, and is not from a wildcard itself.
        let is_authentic = signature(&response.authorities, owner, RecordType::NSEC)
            .is_some_and(|input| input.signer_name == answer.signer_name && input.num_labels == owner.num_labels());
        let is_covered = *owner < next_closer && (next_closer < *next || next <= owner);
        let is_empty_non_terminal = next_closer.zone_of(next);
        let is_delegated = nsec.is_ancestor_delegation() && owner.zone_of(name);
        is_authentic && is_covered && !is_empty_non_terminal && !is_delegated
    })
}

/// Whether an answer that hickory has accepted is from a wildcard, and is not proven.
pub(super) fn lacks_proof(response: &DnsResponse, name: &Name, kind: RecordType) -> bool {
    expansion(response, name, kind)
        .is_some_and(|answer| !has_nsec3_proof(response, name, answer) && !is_proven(response, name, kind))
}

/// Whether the NSEC3 proof that hickory has accepted is one for this answer.
///
/// hickory takes the records of any zone above the name, and the wildcard from the first signature, valid or not.
fn has_nsec3_proof(response: &DnsResponse, name: &Name, answer: &SigInput) -> bool {
    let is_nsec3 = |record: &&Record| record.record_type() == RecordType::NSEC3 && record.proof.is_secure();
    let records = response.authorities.iter().filter(is_nsec3);
    let zones = records.map(|record| record.name.base_name());
    let mut zones = zones.filter(|zone| zone.zone_of(name)).peekable();
    let first_labels = response.answers.iter().find_map(|record| match &record.data {
        RData::DNSSEC(DNSSECRData::RRSIG(rrsig)) => Some(rrsig.input().num_labels),
        _ => None,
    });
    response.response_code == ResponseCode::NoError
        && first_labels == Some(answer.num_labels)
        && zones.peek().is_some()
        && zones.all(|zone| zone == answer.signer_name)
}

/// The signature of the answer, if it is that of a wildcard.
fn expansion<'a>(response: &'a DnsResponse, name: &Name, kind: RecordType) -> Option<&'a SigInput> {
    let alias = signature(&response.answers, name, RecordType::CNAME);
    let answer = alias.or_else(|| signature(&response.answers, name, kind));
    answer.filter(|input| input.num_labels < name.num_labels())
}

/// The signature that validated an RRset.
pub(super) fn signature<'a>(section: &'a [Record], owner: &Name, kind: RecordType) -> Option<&'a SigInput> {
    section.iter().find_map(|record| match &record.data {
        RData::DNSSEC(DNSSECRData::RRSIG(rrsig)) if record.name == *owner && record.proof.is_secure() => {
            Some(rrsig.input()).filter(|input| input.type_covered == kind)
        }
        _ => None,
    })
}
