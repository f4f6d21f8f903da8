//! A small signed DNS tree, and the answers of an honest recursive server for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use data_encoding::BASE32_DNSSEC;
use dns::{Dnssec, Validated};
use hickory_proto::dnssec::crypto::Ed25519SigningKey;
use hickory_proto::dnssec::rdata::{DNSKEY, DNSSECRData, DS, NSEC, NSEC3, RRSIG, SigInput};
use hickory_proto::dnssec::{Algorithm, DigestType, Nsec3HashAlgorithm, SigningKey, TBS};
use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{A, NS, SOA};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType, SerialNumber};
use ring::signature::Ed25519KeyPair;

pub(super) static ZONES: LazyLock<Zones> = LazyLock::new(Zones::new);

pub(super) struct Zones {
    /// A parent precedes its children.
    zones: Vec<Zone>,
    pub(super) trust: Dnssec,
    /// Names with their true A records.
    pub(super) questions: Vec<(String, Validated)>,
    /// Every record with its signature.
    pub(super) rrsets: Vec<Vec<Record>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Signing {
    Unsigned,
    Nsec,
    Nsec3,
    OptOut,
}

struct Zone {
    apex: Name,
    signing: Signing,
    key: Ed25519SigningKey,
    /// Empty non-terminals are included.
    names: BTreeMap<Name, BTreeMap<RecordType, Vec<Record>>>,
    /// The NSEC or NSEC3 records by their owner.
    chain: BTreeMap<Name, Vec<Record>>,
}

impl Zones {
    fn new() -> Self {
        let (mut zones, mut questions) = (vec![Zone::new(".", Signing::Nsec, 0)], Vec::new());
        for (seed, (apex, signing)) in (1..).zip(TREE) {
            let mut zone = Zone::new(&format!("{apex}."), signing, seed);
            let parent = zones.iter_mut().find(|it| it.apex == zone.apex.base_name()).unwrap();
            parent.delegate(&zone);
            let address = |last| RData::A(A::new(192, 0, 2, 10 * seed + last));
            for (owner, last) in [("host", 1), ("*.w", 2), ("real.w", 3)] {
                zone.add(name(&format!("{owner}.{apex}.")), address(last));
            }
            let prefixes = [("host.", Some(1)), ("any.w.", Some(2)), ("real.w.", Some(3))];
            for (prefix, last) in prefixes
                .into_iter()
                .chain([("x.real.w.", None), ("none.", None), ("", None)])
            {
                let (name, records) = (format!("{prefix}{apex}"), Vec::from_iter(last.map(address)));
                match signing {
                    // RFC 5155 12.2: opt-out proves nothing about names that do not exist.
                    Signing::Unsigned | Signing::OptOut if prefix != "host." => {}
                    Signing::Unsigned => questions.push((name, Validated::Insecure)),
                    _ => questions.push((name.clone(), Validated::Secure { name, records })),
                }
            }
            zones.push(zone);
        }
        let mut rrsets = Vec::new();
        for zone in &mut zones {
            zone.link();
            rrsets.extend(
                zone.names
                    .values()
                    .flat_map(BTreeMap::values)
                    .chain(zone.chain.values())
                    .cloned(),
            );
        }
        let mut trust = Dnssec::with_trust_anchor(&format!(". IN DNSKEY {}", zones[0].dnskey())).unwrap();
        trust.is_required = true;
        Self {
            zones,
            trust,
            questions,
            rrsets,
        }
    }

    /// RFC 4035 3.1.3, RFC 5155 7.2.
    pub(super) fn answer(&self, name: &Name, kind: RecordType) -> Message {
        let holds = |zone: &&Zone| zone.apex.zone_of(name) && !(kind == RecordType::DS && zone.apex == *name);
        let zone = self.zones.iter().rfind(holds).unwrap_or_else(|| &self.zones[0]);
        let mut response = Message::response(0, OpCode::Query);
        let depth = (0..=name.iter().len())
            .rfind(|it| zone.names.contains_key(&name.trim_to(*it)))
            .unwrap();
        let encloser = name.trim_to(depth);
        let source = if encloser == *name {
            name.clone()
        } else {
            encloser.prepend_label("*").unwrap()
        };
        let mut proven = Vec::from_iter((source != *name).then(|| name.trim_to(depth + 1)));
        if let Some(rrset) = zone.names.get(&source).and_then(|types| types.get(&kind)) {
            response.answers.clone_from(rrset);
            response.answers.iter_mut().for_each(|it| it.name = name.clone());
        } else {
            if !zone.names.contains_key(&source) {
                response.metadata.response_code = ResponseCode::NXDomain;
            }
            response
                .authorities
                .clone_from(&zone.names[&zone.apex][&RecordType::SOA]);
            proven.push(source);
            proven.extend((zone.signing != Signing::Nsec).then_some(encloser));
        }
        let owner_for = |name: &Name| {
            let before = zone.chain.range(..=zone.chain_owner(name)).next_back();
            Some(before.or_else(|| zone.chain.last_key_value())?.0)
        };
        for owner in proven.iter().filter_map(owner_for).collect::<BTreeSet<_>>() {
            response.authorities.extend_from_slice(&zone.chain[owner]);
        }
        response
    }
}

impl Zone {
    fn new(apex: &str, signing: Signing, seed: u8) -> Self {
        let key = Ed25519SigningKey::from_ed25519(Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap());
        let mut zone = Self {
            apex: name(apex),
            signing,
            key,
            names: BTreeMap::new(),
            chain: BTreeMap::new(),
        };
        zone.add(
            name(apex),
            RData::SOA(SOA::new(name("ns."), name("admin."), 1, 60, 60, 60, TTL)),
        );
        zone.add(name(apex), RData::NS(NS(name("ns."))));
        if signing != Signing::Unsigned {
            zone.add(name(apex), RData::DNSSEC(DNSSECRData::DNSKEY(zone.dnskey())));
        }
        zone
    }

    fn dnskey(&self) -> DNSKEY {
        DNSKEY::from_key(&self.key.to_public_key().unwrap())
    }

    fn add(&mut self, owner: Name, data: RData) {
        if owner != self.apex {
            self.names.entry(owner.base_name()).or_default();
        }
        let (kind, rrset) = (data.record_type(), self.signed(&owner, data));
        self.names.entry(owner).or_default().insert(kind, rrset);
    }

    fn delegate(&mut self, child: &Self) {
        self.add(child.apex.clone(), RData::NS(NS(name("ns."))));
        if child.signing != Signing::Unsigned {
            let key = child.dnskey();
            let digest = key
                .to_digest(&child.apex, DigestType::SHA256)
                .unwrap()
                .as_ref()
                .to_vec();
            let ds = DS::new(
                key.calculate_key_tag().unwrap(),
                Algorithm::ED25519,
                DigestType::SHA256,
                digest,
            );
            self.add(child.apex.clone(), RData::DNSSEC(DNSSECRData::DS(ds)));
        }
    }

    /// Builds the chain, once all records are there.
    fn link(&mut self) {
        let mut names = Vec::from_iter(
            self.names
                .iter()
                .filter(|it| self.signing != Signing::Nsec || !it.1.is_empty()),
        );
        names.sort_by_key(|(name, _)| self.chain_owner(name));
        for ((name, rrsets), (next, _)) in names.iter().zip(names.iter().cycle().skip(1)) {
            let types = rrsets.values().flatten().map(|record| record.record_type());
            let data = match self.signing {
                Signing::Unsigned => return,
                Signing::Nsec => DNSSECRData::NSEC(NSEC::new(
                    (*next).clone(),
                    types.chain([RecordType::NSEC, RecordType::RRSIG]),
                )),
                signing => {
                    let opts_out = signing == Signing::OptOut;
                    DNSSECRData::NSEC3(NSEC3::try_new(HASH, opts_out, 0, Vec::new(), hash(next), types).unwrap())
                }
            };
            let owner = self.chain_owner(name);
            let rrset = self.signed(&owner, RData::DNSSEC(data));
            self.chain.insert(owner, rrset);
        }
    }

    fn chain_owner(&self, name: &Name) -> Name {
        match self.signing {
            Signing::Nsec => name.clone(),
            _ => self.apex.prepend_label(BASE32_DNSSEC.encode(&hash(name))).unwrap(),
        }
    }

    fn signed(&self, owner: &Name, data: RData) -> Vec<Record> {
        let record = Record::from_rdata(owner.clone(), TTL, data);
        if self.signing == Signing::Unsigned || (record.record_type() == RecordType::NS && *owner != self.apex) {
            return vec![record];
        }
        let input = SigInput {
            type_covered: record.record_type(),
            algorithm: Algorithm::ED25519,
            num_labels: owner.num_labels(),
            original_ttl: TTL,
            // From 2020 to 2080.
            sig_inception: SerialNumber::new(1_600_000_000),
            sig_expiration: SerialNumber::new(3_500_000_000),
            key_tag: self.dnskey().calculate_key_tag().unwrap(),
            signer_name: self.apex.clone(),
        };
        let text = TBS::from_input(owner, DNSClass::IN, &input, [&record].into_iter()).unwrap();
        let signature = DNSSECRData::RRSIG(RRSIG::from_sig(input, self.key.sign(&text).unwrap()));
        vec![record, Record::from_rdata(owner.clone(), TTL, RData::DNSSEC(signature))]
    }
}

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

fn hash(name: &Name) -> Vec<u8> {
    HASH.hash(&[], name, 0).unwrap().as_ref().to_vec()
}

/// The seeds refer to names and records by position, so new zones go at the end.
const TREE: [(&str, Signing); 6] = [
    ("a", Signing::Nsec),
    ("b", Signing::Nsec3),
    ("c", Signing::OptOut),
    ("safe.c", Signing::Nsec),
    ("open.c", Signing::Unsigned),
    ("open", Signing::Unsigned),
];
const HASH: Nsec3HashAlgorithm = Nsec3HashAlgorithm::SHA1;
const TTL: u32 = 60;
