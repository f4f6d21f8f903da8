//! Validation against a name server with a signed root zone, in which `open.` is an unsigned delegation.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use hickory_proto::dnssec::crypto::Ed25519SigningKey;
use hickory_proto::dnssec::rdata::{DNSKEY, DNSSECRData, NSEC, RRSIG, SigInput};
use hickory_proto::dnssec::{Algorithm, SigningKey, TBS};
use hickory_proto::op::{Message, OpCode};
use hickory_proto::rr::rdata::{A, CNAME, NS, NULL, SOA};
use hickory_proto::rr::{DNSClass, SerialNumber};
use hickory_proto::serialize::binary::BinEncodable;
use tokio::net::UdpSocket;

use super::*;
use crate::{Dns, DnsError, Resolver};

mod zones;

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

fn record(owner: &str, data: RData) -> Record {
    Record::from_rdata(name(owner), 60, data)
}

fn address(last: u8) -> RData {
    RData::A(A::new(192, 0, 2, last))
}

fn soa(zone: &str) -> Record {
    record(
        zone,
        RData::SOA(SOA::new(name("ns."), name("admin."), 1, 60, 60, 60, 60)),
    )
}

struct Root {
    key: Ed25519SigningKey,
    /// It acts like a router that removes DNSSEC records.
    strips: AtomicBool,
    /// It acts like a resolver whose link is down.
    fails: AtomicBool,
}

impl Root {
    fn new() -> Arc<Self> {
        let key = Ed25519SigningKey::from_pkcs8(&Ed25519SigningKey::generate_pkcs8().unwrap()).unwrap();
        let strips = AtomicBool::new(false);
        let fails = AtomicBool::new(false);
        Arc::new(Self { key, strips, fails })
    }

    fn dnskey(&self) -> DNSKEY {
        DNSKEY::from_key(&self.key.to_public_key().unwrap())
    }

    fn dnssec(&self) -> Dnssec {
        Dnssec::with_trust_anchor(&format!(
            "; a comment\n.\tIN\tDNSKEY\t{} ;{{id = 1 (ksk)}}\n",
            self.dnskey()
        ))
        .unwrap()
    }

    fn signed(&self, owner: &str, data: RData) -> Vec<Record> {
        self.signed_by(".", owner, data)
    }

    /// All zones have the same key.
    fn signed_by(&self, zone: &str, owner: &str, data: RData) -> Vec<Record> {
        let (plain, now) = (record(owner, data), SystemTime::now());
        let now = u32::try_from(now.duration_since(UNIX_EPOCH).unwrap().as_secs()).unwrap();
        let input = SigInput {
            type_covered: plain.record_type(),
            algorithm: Algorithm::ED25519,
            num_labels: plain.name.num_labels(),
            original_ttl: 60,
            sig_expiration: SerialNumber::new(now + 3600),
            sig_inception: SerialNumber::new(now - 3600),
            key_tag: self.dnskey().calculate_key_tag().unwrap(),
            signer_name: name(zone),
        };
        let text = TBS::from_input(&plain.name, DNSClass::IN, &input, [&plain].into_iter()).unwrap();
        let signature = RRSIG::from_sig(input, self.key.sign(&text).unwrap());
        vec![plain, record(owner, RData::DNSSEC(DNSSECRData::RRSIG(signature)))]
    }

    /// The proof that a name has only one type.
    fn denial(&self, owner: &str, only: RecordType) -> Vec<Record> {
        let proof = NSEC::new(name("zz."), [only, RecordType::NSEC, RecordType::RRSIG]);
        let proof = self.signed(owner, RData::DNSSEC(DNSSECRData::NSEC(proof)));
        [self.signed(".", soa(".").data), proof].concat()
    }

    /// An answer from `*.wild.`, with an NSEC record between two names.
    fn expanded(&self, owner: &str, from: &str, to: &str) -> (Vec<Record>, Vec<Record>) {
        let mut answers = self.signed("*.wild.", address(3));
        for record in &mut answers {
            record.name = name(owner);
        }
        let proof = NSEC::new(name(to), [RecordType::A, RecordType::NSEC, RecordType::RRSIG]);
        (answers, self.signed(from, RData::DNSSEC(DNSSECRData::NSEC(proof))))
    }

    /// The answer and authority sections; `None` is SERVFAIL.
    fn answer(&self, owner: &str, kind: RecordType) -> Option<(Vec<Record>, Vec<Record>)> {
        if self.fails.load(Ordering::Relaxed) {
            return None;
        }
        if let Some(sections) = zones::answer(self, owner, kind) {
            return Some(sections);
        }
        let alias = |target| self.signed(owner, RData::CNAME(CNAME(name(target))));
        let dname = |from, to| {
            let (code, rdata) = (RecordType::DNAME, NULL::with(name(to).to_bytes().unwrap()));
            self.signed(from, RData::Unknown { code, rdata })
        };
        let unsigned_alias = |target| vec![record(owner, RData::CNAME(CNAME(name(target))))];
        let answers = match (owner, kind) {
            ("any.wild." | "a.b.wild.", RecordType::A) => return Some(self.expanded(owner, "*.wild.", "zz.")),
            ("last.wild.", RecordType::A) => return Some(self.expanded(owner, "*.wild.", ".")),
            ("real.wild.", RecordType::A) => return Some(self.expanded(owner, "*.wild.", "real.wild.")),
            ("a.real.wild.", RecordType::A) => return Some(self.expanded(owner, "real.wild.", "zz.")),
            ("a.empty.wild.", RecordType::A) => return Some(self.expanded(owner, "*.wild.", "b.empty.wild.")),
            ("host.moved.", RecordType::CNAME) => return None,
            ("host.moved.", RecordType::MX) => {
                let aliases = [dname("moved.", "."), unsigned_alias("host.")].concat();
                return Some((aliases, self.denial("host.", RecordType::A)));
            }
            ("host.moved.", _) => [dname("moved.", "."), unsigned_alias("host.")].concat(),
            ("alias.moved.", _) => [dname("moved.", "."), unsigned_alias("host.open.")].concat(),
            ("host.left.", _) => [dname("left.", "open."), unsigned_alias("host.open.")].concat(),
            ("host.unsigned.", _) => [&dname("unsigned.", ".")[..1], &unsigned_alias("host.")].concat(),
            ("host.unrelated.", _) => [dname("moved.", "."), unsigned_alias("host.")].concat(),
            (".", RecordType::DNSKEY) => self.signed(".", RData::DNSSEC(DNSSECRData::DNSKEY(self.dnskey()))),
            (".", _) => return Some((Vec::new(), self.denial(".", RecordType::SOA))),
            ("open.", RecordType::NS) => vec![record(owner, RData::NS(NS(name("ns."))))],
            ("open.", RecordType::DS) => return Some((Vec::new(), self.denial(owner, RecordType::NS))),
            ("host.open." | "balanced.open.", RecordType::A) => vec![record(owner, address(2))],
            ("balanced.open.", _) => return None,
            ("host.open.", _) => return Some((Vec::new(), vec![soa("open.")])),
            ("alias.", RecordType::MX) => return Some((alias("host."), self.denial("host.", RecordType::A))),
            ("alias.", _) => alias("host."),
            ("away.", _) => alias("host.open."),
            ("loop.", _) => alias("loop."),
            ("host.", RecordType::A) => self.signed(owner, address(1)),
            ("forged.", RecordType::A) => vec![record(owner, address(6)), self.signed(owner, address(1)).remove(1)],
            ("bare.", RecordType::A) => vec![record(owner, address(6))],
            ("hidden.", RecordType::A) => return Some((Vec::new(), vec![soa(".")])),
            _ => return Some((Vec::new(), self.denial(owner, RecordType::A))),
        };
        Some((answers, Vec::new()))
    }

    async fn serve(self: &Arc<Self>) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let (address, root) = (socket.local_addr().unwrap(), Arc::clone(self));
        tokio::spawn(async move {
            let mut buffer = [0; 1500];
            loop {
                let (length, from) = socket.recv_from(&mut buffer).await.unwrap();
                let request = Message::from_vec(&buffer[..length]).unwrap();
                let query = request.queries[0].clone();
                let mut response = Message::response(request.metadata.id, OpCode::Query);
                let strips = root.strips.load(Ordering::Relaxed);
                let passes = |record: &Record| !(strips && record.record_type().is_dnssec());
                match root.answer(&query.name().to_lowercase().to_ascii(), query.query_type()) {
                    Some((answers, authorities)) => {
                        response.add_answers(answers.into_iter().filter(passes));
                        response.add_authorities(authorities.into_iter().filter(passes));
                    }
                    None => response.metadata.response_code = ResponseCode::ServFail,
                }
                response.add_query(query);
                socket.send_to(&response.to_vec().unwrap(), from).await.unwrap();
            }
        });
        address
    }

    async fn resolver(self: &Arc<Self>) -> Resolver {
        Resolver::with_dnssec(&[self.serve().await], self.dnssec()).unwrap()
    }
}

fn secure(records: Vec<RData>) -> Result<Validated, DnsError> {
    let name = "host".to_owned();
    Ok(Validated::Secure { name, records })
}

fn bogus() -> Result<Validated, DnsError> {
    Err(DnsError::Unavailable(BOGUS.to_owned()))
}

async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn signed_and_unsigned_answers_are_told_apart() {
    let resolver = Root::new().resolver().await;
    for (name, kind, expected) in [
        ("host", RecordType::A, secure(vec![address(1)])),
        ("host", RecordType::MX, secure(Vec::new())),
        ("alias", RecordType::A, secure(vec![address(1)])),
        ("alias", RecordType::MX, secure(Vec::new())),
        ("away", RecordType::A, Ok(Validated::SecureAlias)),
        ("host.moved", RecordType::A, secure(vec![address(1)])),
        ("host.moved", RecordType::MX, secure(Vec::new())),
        // The DNAME record counts, not the CNAME record that comes with it.
        ("alias.moved", RecordType::A, secure(vec![address(1)])),
        ("host.left", RecordType::A, Ok(Validated::SecureAlias)),
        ("host.open", RecordType::A, Ok(Validated::Insecure)),
        ("host.open", RecordType::MX, Ok(Validated::Insecure)),
        ("balanced.open", RecordType::A, Ok(Validated::Insecure)),
    ] {
        assert_eq!(resolver.validated(name, kind).await, expected, "{name} {kind}");
    }
}

#[tokio::test]
async fn answers_that_lie_are_failures() {
    let resolver = Root::new().resolver().await;
    for name in ["forged", "bare", "hidden", "host.unsigned", "host.unrelated"] {
        assert_eq!(resolver.validated(name, RecordType::A).await, bogus(), "{name}");
    }
    let endless = DnsError::Unavailable("its CNAME records do not end".to_owned());
    assert_eq!(resolver.validated("loop", RecordType::A).await, Err(endless));
}

#[tokio::test]
async fn a_wildcard_answers_only_for_names_that_do_not_exist() {
    let resolver = Root::new().resolver().await;
    for name in ["any.wild", "a.b.wild", "last.wild"] {
        let answer = resolver.validated(name, RecordType::A).await;
        let (name, records) = (name.to_owned(), vec![address(3)]);
        assert_eq!(answer, Ok(Validated::Secure { name, records }));
    }
    for name in ["real.wild", "a.real.wild", "a.empty.wild"] {
        assert_eq!(resolver.validated(name, RecordType::A).await, bogus(), "{name}");
    }
}

#[tokio::test]
async fn an_outage_does_not_turn_validation_off() {
    let root = Root::new();
    let resolver = root.resolver().await;
    let lookup = || resolver.validated("host", RecordType::A);
    // Before the first probe has passed, and after it.
    for _ in 0..2 {
        root.fails.store(true, Ordering::Relaxed);
        for _ in 0..3 {
            skip(PROBE_GRACE).await;
            assert!(lookup().await.is_err());
        }
        root.fails.store(false, Ordering::Relaxed);
        assert_ne!(lookup().await, Ok(Validated::Insecure));
        skip(PROBE_INTERVAL).await;
        assert_eq!(lookup().await, secure(vec![address(1)]));
    }
}

#[tokio::test]
async fn behind_a_router_that_strips_dnssec_all_names_are_unsigned() {
    let root = Root::new();
    root.strips.store(true, Ordering::Relaxed);
    let router = root.serve().await;
    let resolver = Resolver::with_dnssec(&[router], root.dnssec()).unwrap();
    assert_eq!(resolver.validated("host", RecordType::A).await, Ok(Validated::Insecure));

    let mut required = root.dnssec();
    required.is_required = true;
    let resolver = Resolver::with_dnssec(&[router], required).unwrap();
    assert_eq!(resolver.validated("host", RecordType::A).await, bogus());

    let other = Root::new();
    let resolver = Resolver::with_dnssec(&[router, other.serve().await], other.dnssec()).unwrap();
    let by_second_server = resolver.validated("host", RecordType::A).await;
    assert_eq!(by_second_server, secure(vec![address(1)]));
}

#[tokio::test]
async fn a_server_that_starts_to_strip_fails_lookups_for_the_grace_time() {
    let root = Root::new();
    let resolver = root.resolver().await;
    let lookup = || resolver.validated("host", RecordType::A);
    assert_eq!(lookup().await, secure(vec![address(1)]));
    root.strips.store(true, Ordering::Relaxed);
    skip(PROBE_INTERVAL).await;
    assert_eq!(lookup().await, bogus());
    skip(PROBE_GRACE).await;
    assert_eq!(lookup().await, Ok(Validated::Insecure));
    root.strips.store(false, Ordering::Relaxed);
    skip(PROBE_INTERVAL).await;
    assert_eq!(lookup().await, secure(vec![address(1)]));
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_fails_a_required_validation_in_time() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let required = Dnssec {
        is_required: true,
        ..Dnssec::default()
    };
    let resolver = Resolver::with_dnssec(&[silent.local_addr().unwrap()], required).unwrap();
    let begun = Instant::now();
    assert!(resolver.validated("host", RecordType::A).await.is_err());
    assert!(begun.elapsed() <= LOOKUP_TIMEOUT);
}

#[test]
fn a_trust_anchor_is_a_root_key() {
    let foreign = format!("example. IN DNSKEY {}", Root::new().dnskey());
    for text in ["", "nonsense", ". IN DS 1 13 2 00", &foreign] {
        let error = Dnssec::with_trust_anchor(text).err().unwrap();
        assert!(error.contains("DNSKEY records of the root zone"), "{error}");
    }
}

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

#[test]
fn a_trust_anchor_is_read_as_tools_and_editors_write_it() {
    use hickory_proto::dnssec::PublicKey;

    let ((head, tail), other) = (KEY.split_at(20), KEY.replace("AAEC", "BBBB"));
    for text in [
        format!("\u{feff}. IN DNSKEY 257 3 15 {KEY}\r\n\r\n"),
        format!("; comment (\r  . dnskey 257 3 15\u{a0}{head} {tail}\r"),
        format!(".\t172800 IN DNSKEY 257 3 15 (\n\t{head}\n\t{tail}\n\t) ; KSK; alg = ED25519\n"),
        format!(". IN 1d DNSKEY 257 3 15 {KEY} ;;state=2 [ VALID ]\n. IN DNSKEY 385 3 15 {other}\n"),
        format!(". 60 IN DNSKEY 257 3 15 {KEY}\n. 60 IN RRSIG DNSKEY 15 0 60 2 1 7 . {other}\n"),
    ] {
        let anchors = anchors::parse(&text).unwrap();
        assert_eq!(anchors.len(), 1, "{text}");
        assert_eq!(
            anchors.get(0).unwrap().public_bytes(),
            Vec::from_iter(0..32_u8),
            "{text}"
        );
    }
}

#[test]
fn an_error_in_a_trust_anchor_names_the_line_and_the_cause() {
    for (record, cause) in [
        (". IN DS 1 13 2 00".to_owned(), "a DS record"),
        (". IN DNSKEY 257 3 15".to_owned(), "the record is incomplete"),
        (format!(". IN DNSKEY 257 3 15 (\n{KEY}"), "a parenthesis"),
        (format!(". IN DNSKEY 257 3 16 {KEY}"), "\"16\" is not"),
        (format!(". IN DNSKEY 257 3 13 {KEY}"), "the key is malformed"),
    ] {
        let error = anchors::parse(&format!("; comment\r\n{record}")).err().unwrap();
        assert!(error.starts_with(&format!("line 2: {cause}")), "{error}");
    }
}
