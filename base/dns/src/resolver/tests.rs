//! The resolver against name servers on loopback.

use std::sync::atomic::{AtomicUsize, Ordering};

use hickory_resolver::proto::op::{Message, OpCode};
use hickory_resolver::proto::rr::Record;
use hickory_resolver::proto::rr::rdata::{A, CNAME, MX, NS, NULL, SOA};
use tokio::net::UdpSocket;
use tokio::time::Instant;

use super::*;

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

#[test]
fn a_label_may_hold_any_printable_character() {
    let found = literal_name("-a+b %/\\.example").unwrap();
    assert_eq!(Vec::from_iter(found.iter()), [b"-a+b %/\\".as_slice(), b"example"]);
    for text in ["", ".", "a.example", "*.example."] {
        assert_eq!(literal_name(text), Some(name(text)));
    }
    for text in ["a..example", "a\n.example", "ä.example", &"a".repeat(64)] {
        assert_eq!(literal_name(text), None, "{text}");
    }
}

/// What the server knows; `None` is a question that it leaves open.
fn answer(question: &str, kind: RecordType) -> Option<(ResponseCode, Vec<RData>)> {
    let ok = |records| Some((ResponseCode::NoError, records));
    let mx = |preference, host| RData::MX(MX::new(preference, name(host)));
    match (question, kind) {
        ("x.example.", RecordType::MX) => ok(vec![mx(10, "MX.x.example."), mx(20, "b.x.example.")]),
        ("null.example.", RecordType::MX) => ok(vec![mx(0, ".")]),
        ("round.example.", _) => ok(vec![RData::CNAME(CNAME(name("about.example.")))]),
        ("about.example.", _) => ok(vec![RData::CNAME(CNAME(name("round.example.")))]),
        ("alias.example.", _) => ok(vec![RData::CNAME(CNAME(name("mx.example.")))]),
        ("mx.example.", RecordType::A) => ok(vec![RData::A(A::new(192, 0, 2, 1))]),
        ("old.example.", RecordType::A) => ok(vec![RData::A(A::new(192, 0, 2, 2))]),
        ("old.example.", _) | ("ill.example.", _) => Some((ResponseCode::ServFail, Vec::new())),
        ("mx.example." | "bare.example.", _) => ok(Vec::new()),
        ("proven.example." | "referred.example.", _) => ok(Vec::new()),
        ("silent.example.", _) => None,
        ("forged.example.", RecordType::MX) => ok(vec![mx(10, "mx.example.")]),
        _ => Some((ResponseCode::NXDomain, Vec::new())),
    }
}

fn message(id: u16, question: &Query, code: ResponseCode, records: Vec<RData>) -> Message {
    let mut message = Message::response(id, OpCode::Query);
    message.metadata.response_code = code;
    message.metadata.recursion_available = true;
    message.add_query(question.clone());
    let records = records.into_iter();
    message.add_answers(records.map(|data| Record::from_rdata(question.name().clone(), 60, data)));
    message
}

/// What others than the server send, and before it does.
fn forgeries(id: u16, question: &Query) -> Vec<Message> {
    if question.name().to_ascii() != "forged.example." {
        return Vec::new();
    }
    let evil = || vec![RData::MX(MX::new(1, name("evil.example.")))];
    let other = Query::query(name("other.example."), question.query_type());
    vec![
        message(id.wrapping_add(1), question, ResponseCode::NoError, evil()),
        message(id, &other, ResponseCode::NoError, evil()),
    ]
}

/// The SOA record of the zone; or its NSEC3 records, with the SOA of another one.
fn denial(question: &Query) -> Vec<Record> {
    if question.name().to_ascii() == "proven.example." {
        let soa = SOA::new(name("ns.example."), name("admin.example."), 1, 60, 60, 60, 60);
        return vec![Record::from_rdata(name("example."), 60, RData::SOA(soa))];
    }
    if question.name().to_ascii() == "referred.example." {
        return vec![Record::from_rdata(
            name("example."),
            60,
            RData::NS(NS(name("ns.example."))),
        )];
    }
    if question.name().to_ascii() != "denied.example." {
        return Vec::new();
    }
    let soa = SOA::new(name("ns.foreign.test."), name("admin.foreign.test."), 1, 60, 60, 60, 60);
    // SHA-1, no iterations, no salt, a hash, no types.
    let proof = [&[1, 0, 0, 0, 0, 20], [0xaa; 20].as_slice()].concat();
    let proof = RData::Unknown {
        code: RecordType::NSEC3,
        rdata: NULL::with(proof),
    };
    vec![
        Record::from_rdata(name("foreign.test."), 60, RData::SOA(soa)),
        Record::from_rdata(name("0p9mhaveqvm6t7vbl5lop2u3t2rp3tom.example."), 60, proof),
    ]
}

async fn resolver() -> Resolver {
    Resolver::new(&[server().await]).unwrap()
}

async fn server() -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 1500];
        loop {
            let (length, from) = socket.recv_from(&mut buffer).await.unwrap();
            let asked = Message::from_vec(&buffer[..length]).unwrap();
            let question = asked.queries[0].clone();
            let told = answer(&question.name().to_lowercase().to_ascii(), question.query_type());
            let Some((code, records)) = told else { continue };
            let mut messages = forgeries(asked.metadata.id, &question);
            let mut truth = message(asked.metadata.id, &question, code, records);
            truth.add_authorities(denial(&question));
            messages.push(truth);
            for message in messages {
                socket.send_to(&message.to_vec().unwrap(), from).await.unwrap();
            }
        }
    });
    address
}

async fn exchangers(resolver: &Resolver, domain: &str) -> Result<Vec<MailExchanger>, DnsError> {
    resolver.mail_exchangers(&Domain::parse(domain).unwrap()).await
}

#[tokio::test]
async fn the_hosts_file_does_not_hide_what_is_published() {
    let (resolver, local) = (resolver().await, IpAddr::from([192, 0, 2, 77]));
    let mut hosts = Hosts::default();
    hosts.read_hosts_conf(b"192.0.2.77 mx.example\n".as_slice()).unwrap();
    resolver.servers.lock().hosts = Arc::new(hosts);
    // The second round has the cache.
    for _ in 0..2 {
        assert_eq!(resolver.addresses("mx.example").await.unwrap().known, [local]);
        assert_eq!(resolver.names(local).await.unwrap(), ["mx.example"]);
        let published = resolver.published_addresses("mx.example").await.unwrap();
        assert_eq!(published.known, [IpAddr::from([192, 0, 2, 1])]);
        let published = resolver.published("mx.example", RecordType::A).await.unwrap();
        assert_eq!(published.records, [RData::A(A::new(192, 0, 2, 1))]);
        assert!(matches!(
            resolver.published_names(local).await,
            Err(DnsError::NoSuchName)
        ));
    }
}

#[tokio::test]
async fn answers_are_told_apart_from_failures() {
    let resolver = resolver().await;
    let exchanger = |preference, host: &str| MailExchanger {
        preference,
        host: host.to_owned(),
    };
    let mut found = exchangers(&resolver, "x.example").await.unwrap();
    found.sort_by_key(|exchanger| exchanger.preference);
    assert_eq!(found, [exchanger(10, "mx.x.example"), exchanger(20, "b.x.example")]);
    assert_eq!(exchangers(&resolver, "null.example").await, Ok(vec![exchanger(0, "")]));
    assert_eq!(exchangers(&resolver, "bare.example").await, Ok(Vec::new()));
    assert_eq!(exchangers(&resolver, "gone.example").await, Err(DnsError::NoSuchName));
    let failed = exchangers(&resolver, "ill.example").await;
    assert!(matches!(failed, Err(DnsError::Unavailable(_))), "{failed:?}");
    let behind_alias = resolver.addresses("alias.example").await.unwrap();
    assert_eq!(behind_alias.known, [IpAddr::from([192, 0, 2, 1])]);
    let half = resolver.addresses("old.example").await.unwrap();
    assert_eq!(half.known, [IpAddr::from([192, 0, 2, 2])]);
    assert!(half.missing.is_some());
    assert_eq!(resolver.addresses("gone.example").await, Err(DnsError::NoSuchName));
    assert_eq!(resolver.addresses("proven.example").await, Ok(Addresses::default()));
}

#[tokio::test]
async fn an_empty_answer_needs_no_soa_record_unless_it_is_a_referral() {
    let resolver = resolver().await;
    for kind in [
        RecordType::A,
        RecordType::AAAA,
        RecordType::PTR,
        RecordType::MX,
        RecordType::TXT,
    ] {
        assert_eq!(resolver.lookup("bare.example", kind).await, Ok(Answer::default()));
        let referral = resolver.lookup("referred.example", kind).await;
        assert!(
            matches!(referral, Err(DnsError::Unavailable(_))),
            "{kind}: {referral:?}"
        );
    }
    assert_eq!(resolver.addresses("bare.example").await, Ok(Addresses::default()));
    assert_eq!(resolver.addresses("mx.example").await.unwrap().missing, None);
}

#[tokio::test]
async fn a_server_with_only_empty_answers_bounces_no_mail() {
    let (lame, _) = uniform_server(Some(ResponseCode::NoError)).await;
    let unproven = Resolver::new(&[lame]).unwrap().addresses("mx.example").await;
    assert!(matches!(unproven, Err(DnsError::Unavailable(_))), "{unproven:?}");
    let resolver = Resolver::new(&[lame, server().await]).unwrap();
    assert_eq!(resolver.addresses("mx.example").await.unwrap().known.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn dnsauth_dns_timeout() {
    let (resolver, begun) = (resolver().await, Instant::now());
    let silent = exchangers(&resolver, "silent.example").await;
    assert!(matches!(silent, Err(DnsError::Unavailable(_))), "{silent:?}");
    // Whoever asks gives up no earlier, and hears why.
    assert!(begun.elapsed() < RELAY_DNS_TIMEOUT, "{:?}", begun.elapsed());
}

#[tokio::test]
async fn a_node_that_started_before_the_network_finds_its_servers_later() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let silent_address = silent.local_addr().unwrap();
    let named = Arc::new(Mutex::new(vec![silent_address]));
    let system = Arc::clone(&named);
    let system: System = Arc::new(move || {
        let mut config = ResolverConfig::from_parts(None, Vec::new(), Vec::new());
        config.name_servers = system.lock().iter().map(|server| name_server(*server)).collect();
        let mut options = ResolverOpts::default();
        // The server that answers keeps the default timeout and retries.
        if system.lock().contains(&silent_address) {
            (options.timeout, options.attempts) = (Duration::from_millis(500), 0);
        }
        Ok((config, options))
    });
    let resolver = Resolver::of_system(system, Dnssec::default()).unwrap();
    let before = exchangers(&resolver, "x.example").await;
    assert!(matches!(before, Err(DnsError::Unavailable(_))), "{before:?}");
    *named.lock() = vec![server().await];
    assert_eq!(exchangers(&resolver, "x.example").await.unwrap().len(), 2);
}

/// A server that gives every question this code after 30 ms, or no answer, and counts the questions.
async fn uniform_server(code: Option<ResponseCode>) -> (SocketAddr, Arc<AtomicUsize>) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (address, count) = (socket.local_addr().unwrap(), Arc::new(AtomicUsize::new(0)));
    let counter = Arc::clone(&count);
    tokio::spawn(async move {
        let mut buffer = [0; 1500];
        loop {
            let (length, from) = socket.recv_from(&mut buffer).await.unwrap();
            counter.fetch_add(1, Ordering::Relaxed);
            let asked = Message::from_vec(&buffer[..length]).unwrap();
            let Some(code) = code else { continue };
            tokio::time::sleep(Duration::from_millis(30)).await;
            let answer = message(asked.metadata.id, &asked.queries[0], code, Vec::new());
            socket.send_to(&answer.to_vec().unwrap(), from).await.unwrap();
        }
    });
    (address, count)
}

#[tokio::test]
async fn the_second_server_is_not_asked_while_the_first_answers() {
    let (denying, questions) = uniform_server(Some(ResponseCode::NXDomain)).await;
    let resolver = Resolver::new(&[server().await, denying]).unwrap();
    assert_eq!(exchangers(&resolver, "x.example").await.unwrap().len(), 2);
    assert_eq!(exchangers(&resolver, "gone.example").await, Err(DnsError::NoSuchName));
    assert_eq!(questions.load(Ordering::Relaxed), 0);
    // The first one's answer stands although the second is faster.
    let resolver = Resolver::new(&[denying, server().await]).unwrap();
    assert_eq!(exchangers(&resolver, "x.example").await, Err(DnsError::NoSuchName));
}

#[tokio::test]
async fn the_next_server_is_asked_after_a_failure_or_silence() {
    for code in [
        Some(ResponseCode::Refused),
        Some(ResponseCode::ServFail),
        Some(ResponseCode::NotImp),
        None,
    ] {
        let (failing, questions) = uniform_server(code).await;
        let servers = vec![name_server(failing), name_server(server().await)];
        let mut options = ResolverOpts::default();
        options.timeout = Duration::from_secs(if code.is_some() { 60 } else { 3 });
        let config = ResolverConfig::from_parts(None, Vec::new(), servers);
        let servers = Servers::new(config, options, Dnssec::default(), None).unwrap();
        let found = servers.records(name("x.example."), RecordType::MX, false).await;
        assert_eq!(found.map(|answer| answer.records.len()), Ok(2), "{code:?}");
        assert!(questions.load(Ordering::Relaxed) > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn many_silent_servers_share_the_time() {
    let mut servers = Vec::new();
    for _ in 0..6 {
        servers.push(uniform_server(None).await.0);
    }
    let (resolver, begun) = (Resolver::new(&servers).unwrap(), Instant::now());
    let silent = exchangers(&resolver, "x.example").await;
    assert!(matches!(silent, Err(DnsError::Unavailable(_))), "{silent:?}");
    assert!(begun.elapsed() < RELAY_DNS_TIMEOUT, "{:?}", begun.elapsed());
}

#[tokio::test]
async fn dnsauth_dns_spoof_case() {
    let found = exchangers(&resolver().await, "forged.example").await.unwrap();
    let hosts: Vec<&str> = found.iter().map(|exchanger| exchanger.host.as_str()).collect();
    assert_eq!(hosts, ["mx.example"]);
}

#[tokio::test]
async fn dnsauth_dns_nsec3_loop() {
    let resolver = resolver().await;
    let asked = exchangers(&resolver, "denied.example");
    let denied = tokio::time::timeout(RELAY_DNS_TIMEOUT, asked).await.unwrap();
    assert_eq!(denied, Err(DnsError::NoSuchName));
}

#[tokio::test]
async fn smtpout_mx_cname_loop() {
    let resolver = resolver().await;
    let endless = DnsError::Unavailable("its CNAME records do not end".to_owned());
    assert_eq!(exchangers(&resolver, "round.example").await, Err(endless.clone()));
    assert_eq!(resolver.addresses("round.example").await, Err(endless));
}
