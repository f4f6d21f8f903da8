//! Signed zones below the root: `tld.` with opt-out NSEC3, its child `safe.tld.`, and the unrelated `other.`. A zone
//! such as `i150.` has that many NSEC3 iterations.

use hickory_proto::dnssec::rdata::{DS, NSEC3};
use hickory_proto::dnssec::{DigestType, Nsec3HashAlgorithm};

use super::*;

/// The whole opt-out NSEC3 chain of a zone with these names.
fn chain(root: &Root, zone: &str, iterations: u16, names: &[(&str, &[RecordType])]) -> Vec<Record> {
    let algorithm = Nsec3HashAlgorithm::SHA1;
    let hash = |owner: &str| algorithm.hash(&[], &name(owner), iterations).unwrap().as_ref().to_vec();
    let mut names = names.to_vec();
    names.sort_by_key(|(owner, _)| hash(owner));
    let mut records = Vec::new();
    for (index, (owner, types)) in names.iter().enumerate() {
        let next = hash(names[(index + 1) % names.len()].0);
        let nsec3 = NSEC3::try_new(algorithm, true, iterations, Vec::new(), next, types.iter().copied()).unwrap();
        let label = unsigned::hashed(&nsec3, &name(owner)).unwrap().to_ascii();
        let data = RData::DNSSEC(DNSSECRData::NSEC3(nsec3));
        records.extend(root.signed_by(zone, &format!("{label}.{zone}"), data));
    }
    records
}

fn tld_chain(root: &Root) -> Vec<Record> {
    let names: [(&str, &[RecordType]); 3] = [
        ("tld.", &[RecordType::NS, RecordType::SOA]),
        ("co.tld.", &[]),
        ("safe.tld.", &[RecordType::NS, RecordType::DS]),
    ];
    chain(root, "tld.", 0, &names)
}

fn delegation(root: &Root, parent: &str, zone: &str, algorithm: Algorithm) -> Vec<Record> {
    let key = root.dnskey();
    let digest = key.to_digest(&name(zone), DigestType::SHA256).unwrap();
    let tag = key.calculate_key_tag().unwrap();
    let ds = DS::new(tag, algorithm, DigestType::SHA256, digest.as_ref().to_vec());
    root.signed_by(parent, zone, RData::DNSSEC(DNSSECRData::DS(ds)))
}

/// A zone with the host `host`, the unsigned child `plain` and the signed child `safe`. The answers for `safe` are
/// stripped of their signatures, and its DS record is replaced by the zone's own NSEC3 records.
fn iterated(root: &Root, owner: &str, kind: RecordType) -> Option<(Vec<Record>, Vec<Record>)> {
    let zone = name(owner).trim_to(1).to_ascii();
    let iterations = zone.strip_prefix('i')?.strip_suffix('.')?.parse().ok()?;
    let (host, safe) = (format!("host.{zone}"), format!("safe.{zone}"));
    let names: [(&str, &[RecordType]); 3] = [
        (&zone, &[RecordType::NS, RecordType::SOA]),
        (&host, &[RecordType::A]),
        (&safe, &[RecordType::NS, RecordType::DS]),
    ];
    let answers = match (owner.strip_suffix(&zone)?, kind) {
        ("", RecordType::DNSKEY) => root.signed_by(owner, owner, RData::DNSSEC(DNSSECRData::DNSKEY(root.dnskey()))),
        ("", RecordType::DS) => delegation(root, ".", owner, Algorithm::ED25519),
        ("" | "plain." | "safe.", RecordType::NS) => vec![record(owner, RData::NS(NS(name("ns."))))],
        ("plain." | "safe.", RecordType::A) => vec![record(owner, address(2))],
        _ => {
            let apex = root.signed_by(&zone, &zone, soa(&zone).data);
            return Some((Vec::new(), [apex, chain(root, &zone, iterations, &names)].concat()));
        }
    };
    Some((answers, Vec::new()))
}

/// The answer and authority sections, for the queries that these zones answer.
pub(super) fn answer(root: &Root, owner: &str, kind: RecordType) -> Option<(Vec<Record>, Vec<Record>)> {
    let expanded = |zone: &str| {
        let mut answers = root.signed_by(zone, &format!("*.{zone}"), address(3));
        for record in &mut answers {
            record.name = name(owner);
        }
        answers
    };
    let answers = match (owner, kind) {
        ("tld." | "safe.tld." | "other.", RecordType::DNSKEY) => {
            root.signed_by(owner, owner, RData::DNSSEC(DNSSECRData::DNSKEY(root.dnskey())))
        }
        ("tld." | "other.", RecordType::DS) => delegation(root, ".", owner, Algorithm::ED25519),
        ("safe.tld.", RecordType::DS) => delegation(root, "tld.", owner, Algorithm::ED25519),
        ("odd.tld.", RecordType::DS) => delegation(root, "tld.", owner, Algorithm::Unknown(200)),
        ("co.tld." | "plain.tld." | "plain.co.tld." | "cut.safe.tld.", RecordType::DS) => {
            let apex = root.signed_by("tld.", "tld.", soa("tld.").data);
            return Some((Vec::new(), [apex, tld_chain(root)].concat()));
        }
        ("plain.tld." | "plain.co.tld." | "odd.tld." | "cut.safe.tld.", _) => match kind {
            RecordType::NS => vec![record(owner, RData::NS(NS(name("ns."))))],
            _ => vec![record(owner, address(2))],
        },
        ("host.safe.tld.", RecordType::A) => root.signed_by("safe.tld.", owner, address(1)),
        ("any.tld.", RecordType::A) => return Some((expanded("tld."), tld_chain(root))),
        ("real.safe.tld.", RecordType::A) => return Some((expanded("safe.tld."), tld_chain(root))),
        ("junk.safe.tld.", RecordType::A) => return Some((expanded("safe.tld.").split_off(1), tld_chain(root))),
        ("denied.safe.tld.", RecordType::A) => {
            let nsec = NSEC::new(name("a.denied.safe.tld."), [RecordType::A]);
            let nsec = RData::DNSSEC(DNSSECRData::NSEC(nsec));
            return Some((Vec::new(), root.signed_by("other.", "a.other.", nsec)));
        }
        ("slow.safe.tld.", RecordType::A) => {
            return Some((Vec::new(), chain(root, "other.", 150, &[("other.", &[])])));
        }
        _ => return iterated(root, owner, kind),
    };
    Some((answers, Vec::new()))
}

async fn lookup(name: &str) -> Result<Validated, DnsError> {
    Root::new().resolver().await.validated(name, RecordType::A).await
}

#[tokio::test]
async fn valid_answers_below_an_opt_out_zone_are_accepted() {
    for name in ["plain.tld", "plain.co.tld", "odd.tld"] {
        assert_eq!(lookup(name).await, Ok(Validated::Insecure), "{name}");
    }
    for (name, last) in [("host.safe.tld", 1), ("any.tld", 3)] {
        let answer = lookup(name).await;
        let (name, records) = (name.to_owned(), vec![address(last)]);
        assert_eq!(answer, Ok(Validated::Secure { name, records }));
    }
}

#[tokio::test]
async fn proofs_with_many_iterations_are_validated() {
    let resolver = Root::new().resolver().await;
    for iterations in [0, 100, 101, 499, 500] {
        let (name, records) = (format!("host.i{iterations}"), Vec::new());
        let denied = resolver.validated(&name, RecordType::MX).await;
        assert_eq!(denied, Ok(Validated::Secure { name, records }));
        let unsigned = resolver.validated(&format!("plain.i{iterations}"), RecordType::A).await;
        assert_eq!(unsigned, Ok(Validated::Insecure), "{iterations}");
    }
}

#[tokio::test]
async fn many_iterations_do_not_make_a_signed_child_zone_unsigned() {
    let resolver = Root::new().resolver().await;
    for iterations in [0, 100, 101, 500] {
        for (label, kind) in [
            ("safe", RecordType::A),
            ("safe", RecordType::MX),
            ("_25._tcp.mx.safe", RecordType::TLSA),
        ] {
            let name = format!("{label}.i{iterations}");
            assert_eq!(resolver.validated(&name, kind).await, bogus(), "{name} {kind}");
        }
    }
}

#[tokio::test]
async fn too_many_iterations_are_named_as_the_cause() {
    let resolver = Root::new().resolver().await;
    let why = "DNSSEC validation failed: the zone i501. has 501 NSEC3 iterations, and the limit is 500 (RFC 9276)";
    // The second round finds hickory's cache filled.
    for _ in 0..2 {
        for (name, kind) in [("host.i501", RecordType::MX), ("plain.i501", RecordType::A)] {
            let error = resolver.validated(name, kind).await.unwrap_err();
            assert_eq!(error, DnsError::Unavailable(why.to_owned()), "{name}");
            assert!(error.is_answer());
        }
        resolver.forget_failures();
    }
    assert_eq!(resolver.validated("forged", RecordType::A).await, bogus());
}

#[tokio::test]
async fn hashing_counts_against_the_budget() {
    let proof = chain(&Root::new(), "other.", 500, &[("other.", &[])]);
    for (labels, is_allowed) in [(5, true), (100, false)] {
        let name = name(&"a.".repeat(labels));
        let validation = async {
            for _ in 0..100 {
                budget::count_hashes(&name, &proof);
                tokio::task::yield_now().await;
            }
        };
        assert_eq!(budget::limit(validation).await.is_ok(), is_allowed, "{labels}");
    }
}

#[tokio::test]
async fn an_unrelated_zone_cannot_deny_a_name() {
    assert_eq!(lookup("denied.safe.tld").await, bogus());
}

#[tokio::test]
async fn an_unrelated_zone_cannot_make_a_name_unsigned() {
    assert_eq!(lookup("slow.safe.tld").await, bogus());
}

#[tokio::test]
async fn a_wildcard_proof_without_an_answer_is_no_denial() {
    assert_eq!(lookup("junk.safe.tld").await, bogus());
}

#[tokio::test]
async fn a_parent_zone_cannot_prove_a_wildcard_of_its_child() {
    assert_eq!(lookup("real.safe.tld").await, bogus());
}

#[tokio::test]
async fn opt_out_does_not_reach_into_a_signed_child_zone() {
    assert_eq!(lookup("cut.safe.tld").await, bogus());
}
