//! The proof that a delegation is unsigned (RFC 4035 5.2, RFC 5155 8.9).
//!
//! hickory 0.26 takes an opt-out NSEC3 record of any zone above a name for that proof. A top-level zone's record would
//! then make every name in a signed domain unsigned.

use hickory_proto::dnssec::rdata::{DNSSECRData, NSEC3};
use hickory_proto::op::DnsResponse;
use hickory_proto::rr::{Label, Name, RData, Record, RecordType};

/// Whether the response to a DS query proves that validation ends at `cut`. hickory has checked the signatures.
pub(super) fn is_proven(response: &DnsResponse, cut: &Name) -> bool {
    let signers = super::owned(response, cut, RecordType::DS);
    if !signers.is_empty() {
        return signers.into_iter().all(is_unsupported);
    }
    let mut secure = response.authorities.iter().filter(|record| record.proof.is_secure());
    secure.any(|record| match &record.data {
        RData::DNSSEC(DNSSECRData::NSEC(nsec)) => {
            record.name == *cut && is_unsigned_cut(|kind| nsec.type_set().contains(kind))
        }
        RData::DNSSEC(DNSSECRData::NSEC3(nsec3)) => match position(&record.name, nsec3, cut) {
            Some(Position::Matches) => is_unsigned_cut(|kind| nsec3.type_set().contains(kind)),
            Some(Position::Covers) => nsec3.opt_out() && encloses(response, &record.name.base_name(), cut),
            None => false,
        },
        _ => false,
    })
}

fn is_unsupported(record: &Record) -> bool {
    let RData::DNSSEC(DNSSECRData::DS(ds)) = &record.data else {
        return false;
    };
    record.proof.is_secure() && !(ds.algorithm().is_supported() && ds.digest_type().is_supported())
}

fn is_unsigned_cut(has: impl Fn(RecordType) -> bool) -> bool {
    has(RecordType::NS) && !has(RecordType::DS) && !has(RecordType::SOA)
}

/// Whether the parent of `name` is proven to be in `zone`, and so is the closest encloser (RFC 5155 8.3).
fn encloses(response: &DnsResponse, zone: &Name, name: &Name) -> bool {
    let parent = name.base_name();
    let is_parent = |record: &Record| {
        let RData::DNSSEC(DNSSECRData::NSEC3(nsec3)) = &record.data else {
            return false;
        };
        record.proof.is_secure()
            && record.name.base_name() == *zone
            && !nsec3.is_ancestor_delegation()
            && matches!(position(&record.name, nsec3, &parent), Some(Position::Matches))
    };
    parent == *zone || response.authorities.iter().any(is_parent)
}

enum Position {
    Matches,
    Covers,
}

/// What an NSEC3 record says about a name, if anything.
fn position(owner: &Name, nsec3: &NSEC3, name: &Name) -> Option<Position> {
    if !owner.base_name().zone_of(name) {
        return None;
    }
    let hash = &hashed(nsec3, name)?;
    let first = &Label::from_raw_bytes(owner.iter().next()?).ok()?;
    let next = nsec3.next_hashed_owner_name_base32()?;
    if hash == first {
        return Some(Position::Matches);
    }
    let is_covered = if first < next {
        first < hash && hash < next
    } else {
        first < hash || hash < next
    };
    is_covered.then_some(Position::Covers)
}

/// The label that a name has in the chain of this record. hickory offers Base32 only for a record's next name.
pub(super) fn hashed(nsec3: &NSEC3, name: &Name) -> Option<Label> {
    let algorithm = nsec3.hash_algorithm();
    let hash = algorithm.hash(nsec3.salt(), name, nsec3.iterations()).ok()?;
    let encoder = NSEC3::try_new(algorithm, false, 0, Vec::new(), hash.as_ref().to_vec(), []).ok()?;
    encoder.next_hashed_owner_name_base32().cloned()
}
