//! The zones that the cluster serves, and the answer to a question (RFC 1034 4.3.2, RFC 4035 3.1).
//!
//! A zone has one ECDSA P-256 key, or two during a rollover, and proves absence with NSEC. An RRset is signed when it
//! is first asked for.

mod audience;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hickory_proto::dnssec::crypto::EcdsaSigningKey;
use hickory_proto::dnssec::rdata::{CDNSKEY, CDS, DNSKEY, DNSSECRData, DS, NSEC, RRSIG, SigInput};
use hickory_proto::dnssec::{Algorithm, DigestType, PublicKey, SigningKey, TBS};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::SOA;
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use rustls_pki_types::PrivatePkcs8KeyDer;

pub(crate) use self::audience::Audience;
use crate::plan::{LONG_TTL, Plan, SHORT_TTL};
use crate::record::ancestors;
use crate::rollover::Rollover;
use crate::stored::Snapshot;

const ALGORITHM: Algorithm = Algorithm::ECDSAP256SHA256;
/// How long before the zone was built a signature is valid. A node's clock may be 25 hours ahead.
const BACKDATE_SECONDS: u32 = 26 * 3600;
/// How long after it.
const VALIDITY_SECONDS: u32 = 14 * 24 * 3600;
/// CNAME records that one answer follows.
const ALIASES_MAX: usize = 8;

/// A zone's key, which signs all of its records.
pub(crate) struct Key {
    private: EcdsaSigningKey,
    pub(crate) public: DNSKEY,
    pub(crate) ds: DS,
}

impl Key {
    /// A new key, in the form in which it is stored.
    pub(crate) fn generate() -> Result<String, String> {
        let key = EcdsaSigningKey::generate_pkcs8(ALGORITHM).map_err(|error| error.to_string())?;
        Ok(STANDARD.encode(key.secret_pkcs8_der()))
    }

    pub(crate) fn load(stored: &str, apex: &Name) -> Result<Self, String> {
        let load = || {
            let der = PrivatePkcs8KeyDer::from(STANDARD.decode(stored).ok()?);
            let private = EcdsaSigningKey::from_pkcs8(&der, ALGORITHM).ok()?;
            let public = private.to_public_key().ok()?;
            Some(Self {
                ds: DS::from_key(&public, apex, DigestType::SHA256).ok()?,
                public: DNSKEY::from_key(&public),
                private,
            })
        };
        load().ok_or_else(|| format!("the DNSSEC key of {apex} is corrupt"))
    }

    /// The records that ask the parent for this key's DS record (RFC 7344).
    fn requests(&self) -> [RData; 2] {
        let (ds, public) = (&self.ds, self.public.public_key().public_bytes().to_vec());
        let cds = CDS::new(ds.key_tag(), Some(ALGORITHM), ds.digest_type(), ds.digest().to_vec());
        let cdnskey = CDNSKEY::with_flags(self.public.flags(), Some(ALGORITHM), public);
        [DNSSECRData::CDS(cds), DNSSECRData::CDNSKEY(cdnskey)].map(RData::DNSSEC)
    }
}

/// All zones.
pub(crate) struct Catalog {
    /// By their apex.
    zones: BTreeMap<Name, Zone>,
    /// The generated RRsets that have private addresses.
    private: BTreeSet<(Name, RecordType)>,
    /// The names at which clients in the office get this node's LAN address.
    office: BTreeSet<Name>,
}

impl Catalog {
    /// `now` is in seconds since 1970. It is also the serial number.
    pub(crate) fn new(snapshot: &Snapshot, plan: &Plan, now: u32) -> Self {
        let mut zones = BTreeMap::new();
        for local in snapshot.domains.values() {
            let apex = local.apex();
            // A domain of its own takes precedence over the sub-zone of another one.
            if apex == local.name || !zones.contains_key(&apex) {
                let zone = Zone {
                    apex: apex.clone(),
                    keys: local.keys(),
                    asks_parent: local.settings.rollover.as_ref().is_some_and(Rollover::asks_parent),
                    is_withheld: false,
                    now,
                    names: BTreeMap::new(),
                };
                zones.insert(apex, zone);
            }
        }
        for entry in plan.values().flatten() {
            let apexes: Vec<Name> = ancestors(&entry.name).filter(|name| zones.contains_key(name)).collect();
            // At a zone cut, DS belongs to the parent and NS to both sides.
            let (skip, take) = match entry.kind() {
                _ if apexes.first() != Some(&entry.name) => (0, 1),
                RecordType::DS => (1, 1),
                RecordType::NS => (0, 2),
                RecordType::CNAME => (0, 0),
                _ => (0, 1),
            };
            for apex in apexes.iter().skip(skip).take(take) {
                if let Some(zone) = zones.get_mut(apex) {
                    zone.insert(entry.record());
                }
            }
        }
        zones.values_mut().for_each(Zone::complete);

        let private = plan.values().flatten().filter(|entry| entry.has_private_address());
        Self {
            zones,
            private: private.map(|entry| (entry.name.clone(), entry.kind())).collect(),
            office: BTreeSet::new(),
        }
    }

    pub(crate) fn with_office_names(self, office: BTreeSet<Name>) -> Self {
        Self { office, ..self }
    }

    /// Answers SERVFAIL for these zones.
    pub(crate) fn withholding(mut self, apexes: &BTreeSet<Name>) -> Self {
        for (apex, zone) in &mut self.zones {
            zone.is_withheld = apexes.contains(apex);
        }
        self
    }

    /// Fills in the response. A name outside all zones is refused: there is no recursion.
    pub(crate) fn answer(&self, name: &Name, kind: RecordType, wants_dnssec: bool, response: &mut Message) {
        let name = name.to_lowercase();
        let mut zones = ancestors(&name).filter_map(|apex| self.zones.get(&apex));
        let zone = match zones.next() {
            // RFC 4035 3.1.4.1.
            Some(child) if kind == RecordType::DS && child.apex == name => zones.next().unwrap_or(child),
            Some(zone) => zone,
            None => {
                response.metadata.response_code = ResponseCode::Refused;
                return;
            }
        };
        if zone.is_withheld {
            response.metadata.response_code = ResponseCode::ServFail;
            return;
        }
        let mut answer = Answer {
            zone,
            is_signed: wants_dnssec || kind == RecordType::RRSIG,
            response,
        };
        answer.response.metadata.authoritative = true;
        let mut next = Some(name.clone());
        for _ in 0..ALIASES_MAX {
            next = next.and_then(|name| answer.look_up(&name, kind));
        }
        if kind == RecordType::RRSIG {
            response.answers.retain(|record| record.record_type() == kind);
        }
    }
}

#[derive(Default)]
struct RrSet {
    records: Vec<Record>,
    signatures: OnceLock<Vec<Record>>,
}

struct Zone {
    apex: Name,
    keys: Vec<Key>,
    /// Whether the last key has CDS and CDNSKEY records.
    asks_parent: bool,
    is_withheld: bool,
    now: u32,
    /// In canonical order (RFC 4034 6.1).
    names: BTreeMap<Name, BTreeMap<RecordType, RrSet>>,
}

impl Zone {
    fn insert(&mut self, mut record: Record) {
        let sets = self.names.entry(record.name.clone()).or_default();
        let records = &mut sets.entry(record.record_type()).or_default().records;
        // RFC 2181 5: an RRset has one TTL and no duplicates.
        record.ttl = records.first().map_or(record.ttl, |first| first.ttl.min(record.ttl));
        records.iter_mut().for_each(|other| other.ttl = record.ttl);
        if !records.contains(&record) {
            records.push(record);
        }
    }

    /// Adds the SOA record, and if there are keys, their records and the NSEC chain.
    fn complete(&mut self) {
        let apex = self.apex.clone();
        let servers = self.set(&apex, RecordType::NS).and_then(|set| set.records.first());
        let primary = match servers.map(|record| &record.data) {
            Some(RData::NS(server)) => server.0.clone(),
            _ => apex.clone(),
        };
        self.insert(Record::from_rdata(
            apex.clone(),
            SHORT_TTL,
            soa(&apex, primary, self.now),
        ));
        let Some(last) = self.keys.last() else { return };
        let mut records: Vec<RData> = self.keys.iter().map(|key| key.public.clone().into()).collect();
        if self.asks_parent {
            records.extend(last.requests());
        }
        for data in records {
            self.insert(Record::from_rdata(apex.clone(), LONG_TTL, data));
        }
        // RFC 4035 2.3: names below a delegation are not in the chain.
        let is_ours = |name: &&Name| self.cut(name).is_none_or(|cut| cut == **name);
        let owners: Vec<Name> = self.names.keys().filter(is_ours).cloned().collect();
        for (name, next) in owners.iter().zip(owners.iter().skip(1).chain([&apex])) {
            let is_cut = self.cut(name).is_some();
            let types = self.names.get(name).into_iter().flat_map(BTreeMap::keys).copied();
            let types = types.filter(|kind| !is_cut || matches!(kind, RecordType::NS | RecordType::DS));
            let nsec = NSEC::new(next.clone(), types.chain([RecordType::RRSIG, RecordType::NSEC]));
            self.insert(Record::from_rdata(
                name.clone(),
                SHORT_TTL,
                RData::DNSSEC(DNSSECRData::NSEC(nsec)),
            ));
        }
    }

    fn set(&self, name: &Name, kind: RecordType) -> Option<&RrSet> {
        self.names.get(name)?.get(&kind)
    }

    /// The highest delegation at or above a name.
    fn cut(&self, name: &Name) -> Option<Name> {
        let below_apex = ancestors(name).take_while(|name| *name != self.apex);
        below_apex
            .filter(|name| self.set(name, RecordType::NS).is_some())
            .last()
    }

    /// Whether a name has records, or descendants that do (RFC 4592 2.2.2).
    fn exists(&self, name: &Name) -> bool {
        self.names
            .range(name..)
            .next()
            .is_some_and(|(next, _)| name.zone_of(next))
    }

    /// The NSEC record that matches or covers a name.
    fn nsec(&self, name: &Name) -> Option<&RrSet> {
        self.keys.first()?;
        self.names
            .range(..=name)
            .rev()
            .find_map(|(_, sets)| sets.get(&RecordType::NSEC))
    }

    fn sign(&self, key: &Key, records: &[Record]) -> Option<Record> {
        let first = records.first()?;
        let input = SigInput {
            type_covered: first.record_type(),
            algorithm: ALGORITHM,
            num_labels: first.name.num_labels(),
            original_ttl: first.ttl,
            sig_expiration: self.now.wrapping_add(VALIDITY_SECONDS).into(),
            sig_inception: self.now.wrapping_sub(BACKDATE_SECONDS).into(),
            key_tag: key.ds.key_tag(),
            signer_name: self.apex.clone(),
        };
        let signed = TBS::from_input(&first.name, DNSClass::IN, &input, records.iter()).ok()?;
        let signature = RRSIG::from_sig(input, key.private.sign(&signed).ok()?);
        let data = RData::DNSSEC(DNSSECRData::RRSIG(signature));
        Some(Record::from_rdata(first.name.clone(), first.ttl, data))
    }
}

/// The SOA data of a zone. Nobody transfers it, so only the negative TTL matters.
fn soa(apex: &Name, primary: Name, serial: u32) -> RData {
    let contact = apex.prepend_label("postmaster").unwrap_or_else(|_| apex.clone());
    RData::SOA(SOA::new(primary, contact, serial, 3600, 600, 1_209_600, SHORT_TTL))
}

/// A response that is being filled.
struct Answer<'a> {
    zone: &'a Zone,
    is_signed: bool,
    response: &'a mut Message,
}

impl Answer<'_> {
    /// Answers for one name. Returns the target of a CNAME record that is to be followed.
    fn look_up(&mut self, name: &Name, kind: RecordType) -> Option<Name> {
        let zone = self.zone;
        if let Some(cut) = zone.cut(name).filter(|cut| kind != RecordType::DS || cut != name) {
            if self.response.answers.is_empty() {
                self.refer(&cut);
            }
            return None;
        }
        let mut source = name.clone();
        if !zone.exists(name) {
            // RFC 4592 3.3.1: only the wildcard of the closest encloser applies.
            source = ancestors(name)
                .find(|name| zone.exists(name))?
                .prepend_label("*")
                .ok()?;
            self.prove(name);
            if !zone.exists(&source) {
                self.response.metadata.response_code = ResponseCode::NXDomain;
            }
        }
        let is_any = matches!(kind, RecordType::ANY | RecordType::RRSIG);
        let set = match is_any {
            // RFC 8482 4.1: one RRset is enough.
            true => zone.names.get(&source).and_then(|sets| sets.values().next()),
            false => zone.set(&source, kind).or_else(|| zone.set(&source, RecordType::CNAME)),
        };
        let Some(set) = set else {
            self.authority(zone.set(&zone.apex, RecordType::SOA));
            self.prove(&source);
            return None;
        };
        for mut record in self.signed(set) {
            record.name = name.clone();
            self.response.answers.push(record);
        }
        let RData::CNAME(target) = &set.records.first()?.data else {
            return None;
        };
        let is_loop = self.response.answers.iter().any(|record| record.name == target.0);
        (!is_any && kind != RecordType::CNAME && !is_loop && zone.apex.zone_of(target)).then(|| target.0.clone())
    }

    /// RFC 4035 3.1.4: unsigned NS records and glue, with the DS record or the proof that there is none.
    fn refer(&mut self, cut: &Name) {
        let zone = self.zone;
        self.response.metadata.authoritative = false;
        for server in zone.set(cut, RecordType::NS).into_iter().flat_map(|set| &set.records) {
            self.response.authorities.push(server.clone());
            if let RData::NS(host) = &server.data
                && zone.cut(host).is_some()
            {
                let glue = [RecordType::A, RecordType::AAAA].map(|kind| zone.set(host, kind));
                self.response
                    .additionals
                    .extend(glue.into_iter().flatten().flat_map(|set| set.records.clone()));
            }
        }
        if self.is_signed {
            self.authority(zone.set(cut, RecordType::DS).or_else(|| zone.nsec(cut)));
        }
    }

    fn prove(&mut self, name: &Name) {
        if self.is_signed {
            self.authority(self.zone.nsec(name));
        }
    }

    fn authority(&mut self, set: Option<&RrSet>) {
        for record in set.map(|set| self.signed(set)).unwrap_or_default() {
            if !self.response.authorities.contains(&record) {
                self.response.authorities.push(record);
            }
        }
    }

    fn signed(&self, set: &RrSet) -> Vec<Record> {
        let zone = self.zone;
        let sign = || {
            zone.keys
                .iter()
                .filter_map(|key| zone.sign(key, &set.records))
                .collect()
        };
        let signatures = self.is_signed.then(|| set.signatures.get_or_init(sign));
        set.records
            .iter()
            .chain(signatures.into_iter().flatten())
            .cloned()
            .collect()
    }
}

#[cfg(test)]
mod tests;
