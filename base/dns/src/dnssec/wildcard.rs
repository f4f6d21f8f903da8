//! The NSEC proof for an answer from a wildcard (RFC 4035 5.3.4).
//!
//! hickory 0.26 rejects most such answers: it wants an NSEC record that covers the wildcard itself. For the same
//! reason it accepts a false one, for a name below another that exists.

use hickory_proto::dnssec::rdata::{DNSSECRData, SigInput};
use hickory_proto::op::DnsResponse;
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

/// Whether an answer that hickory has accepted is from a wildcard, and is not proven. Its NSEC3 proofs are relied on.
pub(super) fn lacks_proof(response: &DnsResponse, name: &Name, kind: RecordType) -> bool {
    let is_nsec3 = |record: &Record| record.record_type() == RecordType::NSEC3 && record.proof.is_secure();
    expansion(response, name, kind).is_some()
        && !response.authorities.iter().any(is_nsec3)
        && !is_proven(response, name, kind)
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
