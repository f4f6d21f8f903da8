//! DANE, MTA-STS and the ban on clear text, for mail to `x.example` at `mx.x.example`.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use core_types::{Clock, Domain, UnixMillis};
use dns::{Answer, RData, RecordType, Validated};
use hickory_proto::rr::Name;
use hickory_proto::rr::rdata::{MX, TLSA, TXT};
use listener::{BoxStream, ServerTls};
use parking_lot::{Mutex, MutexGuard};
use platform::{ManualClock, SeededEntropy};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PublicKeyData};
use relay::policy::{CachedPolicy, Holds, Host, Policies, Rules, SessionResult, TLS_REPORT_ENVID};
use relay::{Addresses, ClientTls, Dns, DnsError, Fate, MailExchanger, Outbound, Outcome, RelayClient, Route, Status};
use ring::digest::{SHA256, SHA512, digest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use super::support::{SENT, Server, World, envelope, expect, send_by, settings};

const HOST: &str = "mx.x.example";
const TLSA_NAME: &str = "_25._tcp.mx.x.example";
const POLICY_HOST: &str = "192.0.2.80";

struct Authority(CertifiedIssuer<'static, KeyPair>);

struct Issued {
    tls: Arc<ServerTls>,
    der: Vec<u8>,
    key: Vec<u8>,
}

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn issue(&self, name: &str, until_year: i32) -> Issued {
        let (mut params, key) = (
            CertificateParams::new([name.to_owned()]).unwrap(),
            KeyPair::generate().unwrap(),
        );
        params.not_after = rcgen::date_time_ymd(until_year, 1, 1);
        let certificate = params.signed_by(&key, &self.0).unwrap();
        let chain = format!("{}{}", certificate.pem(), self.0.pem());
        Issued {
            tls: Arc::new(ServerTls::from_pem(chain.as_bytes(), key.serialize_pem().as_bytes()).unwrap()),
            der: certificate.der().to_vec(),
            key: key.subject_public_key_info(),
        }
    }
}

#[derive(Default)]
struct State {
    rules: Rules,
    signed: BTreeMap<(String, RecordType), Result<Validated, DnsError>>,
    sts_record: Option<String>,
    /// The policy host's certificate and response. After an empty response it hangs.
    web: Option<(Arc<ServerTls>, String)>,
    fetches: usize,
    stored: Option<CachedPolicy>,
    results: Vec<SessionResult>,
}

/// The [`World`] with DNSSEC and a policy host, and the node that sends.
struct Scene {
    world: World,
    /// The sender trusts it.
    authority: Authority,
    clock: Arc<ManualClock>,
    state: Mutex<State>,
}

impl Scene {
    fn new() -> Arc<Self> {
        let scene = Arc::new(Self {
            world: World::with(Server::default()),
            authority: Authority::new("trusted"),
            // In 2033.
            clock: Arc::new(ManualClock::new(UnixMillis(2_000_000_000_000))),
            state: Mutex::default(),
        });
        scene.state().rules.enforces_policies = true;
        let policy_host = vec![POLICY_HOST.parse().unwrap()];
        scene.world.addresses("mta-sts.x.example", Ok(policy_host));
        scene
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn serve(&self, server: Server) {
        self.world.server_at("192.0.2.1:25".parse().unwrap(), server);
    }

    fn present(&self, issued: &Issued) {
        self.serve(
            Server::default()
                .offers("STARTTLS")
                .with_tls(Arc::clone(&issued.tls), false),
        );
    }

    fn sign(&self, name: &str, kind: RecordType, records: Vec<RData>) {
        let key = (name.to_owned(), kind);
        let name = name.to_owned();
        self.state().signed.insert(key, Ok(Validated::Secure { name, records }));
    }

    fn publish_tlsa(&self, usage: u8, selector: u8, matching: u8, content: &[u8]) {
        let data = match matching {
            0 => content.to_vec(),
            1 => digest(&SHA256, content).as_ref().to_vec(),
            _ => digest(&SHA512, content).as_ref().to_vec(),
        };
        let exchanger = MX::new(10, Name::from_ascii("MX.x.example.").unwrap());
        self.sign("x.example", RecordType::MX, vec![RData::MX(exchanger)]);
        self.sign(HOST, RecordType::A, Vec::new());
        let record = TLSA::new(usage.into(), selector.into(), matching.into(), data);
        self.sign(TLSA_NAME, RecordType::TLSA, vec![RData::TLSA(record)]);
    }

    fn publish_response(&self, id: &str, response: String) {
        self.state().sts_record = Some(format!("v=STSv1; id={id}"));
        self.state().web = Some((self.authority.issue("mta-sts.x.example", 4000).tls, response));
    }

    fn publish_sts(&self, id: &str, mode: &str, mx: &str) {
        self.publish_response(id, response("200 OK", "text/plain", &policy(mode, mx)));
    }

    /// A node that has just started.
    fn client(self: &Arc<Self>) -> RelayClient {
        let tls = ClientTls::new(Some(self.authority.0.pem().as_bytes())).unwrap();
        let policies = Policies::new(self.clone(), tls.clone(), 443, self.clock.clone());
        let entropy = Arc::new(SeededEntropy::new(1));
        RelayClient::new(settings(), tls, self.clone(), self.clone(), entropy).with_policies(Arc::new(policies))
    }

    async fn send(self: &Arc<Self>) -> Outcome {
        send(&self.client(), "b@x.example").await
    }

    /// The policy type and result of the last session.
    fn reported(&self) -> (&'static str, &'static str) {
        let result = self.state().results.pop().unwrap();
        let kind = result.failure.map_or("success", |failure| failure.kind.as_str());
        (result.policy_type, kind)
    }
}

async fn send(client: &RelayClient, to: &str) -> Outcome {
    send_by(client, &Route::Mx, &envelope(&[to])).await.remove(0)
}

fn policy(mode: &str, mx: &str) -> String {
    format!("version: STSv1\r\nmode: {mode}\r\nmx: {mx}\r\nmax_age: 604800\r\n")
}

fn response(status: &str, media_type: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\ncontent-type: {media_type}\r\ncontent-length: {length}\r\n\r\n{body}")
}

#[async_trait]
impl Host for Scene {
    async fn rules(&self, _: &Domain, _: &Route) -> Result<Rules, String> {
        Ok(self.state().rules)
    }

    async fn load(&self, domain: &Domain) -> Option<CachedPolicy> {
        self.state().stored.clone().filter(|_| domain.as_str() == "x.example")
    }

    fn store(&self, _: &Domain, policy: CachedPolicy) {
        self.state().stored = Some(policy);
    }

    fn observe(&self, result: &SessionResult) {
        self.state().results.push(result.clone());
    }
}

#[async_trait]
impl Dns for Scene {
    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        self.world.mail_exchangers(domain).await
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        Dns::addresses(&self.world, host).await
    }

    async fn lookup(&self, name: &str, _: RecordType) -> Result<Answer, DnsError> {
        let text = self.state().sts_record.clone().filter(|_| name == "_mta-sts.x.example");
        let records = vec![RData::TXT(
            TXT::try_new([text.ok_or(DnsError::NoSuchName)?.as_bytes()].into_iter()).unwrap(),
        )];
        let ttl = Duration::ZERO;
        Ok(Answer { records, ttl })
    }

    async fn validated(&self, name: &str, kind: RecordType) -> Result<Validated, DnsError> {
        let answer = self.state().signed.get(&(name.to_owned(), kind)).cloned();
        answer.unwrap_or(Ok(Validated::Insecure))
    }
}

#[async_trait]
impl Outbound for Scene {
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream> {
        if address.port() != 443 {
            return self.world.connect(address).await;
        }
        self.state().fetches += 1;
        let (tls, response) = self.state().web.clone().ok_or(io::ErrorKind::ConnectionRefused)?;
        let (near, far) = tokio::io::duplex(8192);
        tokio::spawn(async move {
            let Ok(mut stream) = tls.accept(Box::new(far)).await else {
                return;
            };
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            let request = String::from_utf8(request).unwrap();
            assert!(request.starts_with("GET /.well-known/mta-sts.txt HTTP/1.1\r\n"));
            assert!(request.contains("host: mta-sts.x.example\r\n"));
            let _ = stream.write_all(response.as_bytes()).await;
            let _ = stream.flush().await;
            std::future::pending::<()>().await;
        });
        Ok(Box::new(near))
    }
}

#[tokio::test(start_paused = true)]
async fn dane_ee_needs_the_published_key_whatever_its_name_and_dates() {
    let (scene, unknown) = (Scene::new(), Authority::new("unknown"));
    let (right, wrong) = (unknown.issue("other.example", 2000), scene.authority.issue(HOST, 4000));
    for (selector, matching) in [(0, 0), (0, 1), (1, 0), (1, 1), (1, 2)] {
        scene.publish_tlsa(
            3,
            selector,
            matching,
            if selector == 0 { &right.der } else { &right.key },
        );
        scene.present(&right);
        let outcome = scene.send().await;
        assert_eq!((outcome.fate, outcome.tls_problem), (SENT, None));
        assert_eq!(scene.reported(), ("tlsa", "success"));
        scene.present(&wrong);
        expect(&scene.send().await, Fate::Later, Status(4, 7, 5), "DANE failed");
        assert_eq!(scene.reported(), ("tlsa", "tlsa-invalid"));
    }
    assert_eq!(scene.world.was_told("MAIL"), 5);
}

#[tokio::test(start_paused = true)]
async fn each_deferral_for_required_tls_counts_as_held() {
    let (scene, domain) = (Scene::new(), Domain::parse("x.example").unwrap());
    scene.state().rules.requires_tls = true;
    let offering = || Server::default().offers("STARTTLS");
    for (server, is_held) in [
        (Server::default(), true),
        (offering().says("STARTTLS", "220 go ahead"), true),
        (offering().says("STARTTLS", "454 4.7.0 no key"), true),
        (offering().says("STARTTLS", "554 never"), true),
        (offering().says("connect", "421 busy"), false),
    ] {
        scene.serve(server);
        let (outcome, mut holds) = (scene.send().await, Holds::default());
        holds.count(&domain, &outcome.reply);
        assert_eq!(
            (outcome.fate, holds.domains.contains_key(&domain)),
            (Fate::Later, is_held),
            "{outcome:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn dane_ta_needs_a_valid_chain_from_the_published_issuer() {
    let (scene, issuer) = (Scene::new(), Authority::new("published"));
    scene.publish_tlsa(2, 0, 1, issuer.0.der());
    // It appends the published issuer to a certificate that another one has signed.
    let key = KeyPair::generate().unwrap();
    let forged = CertificateParams::new([HOST.to_owned()])
        .unwrap()
        .self_signed(&key)
        .unwrap();
    let chain = format!("{}{}", forged.pem(), issuer.0.pem());
    let forged = Issued {
        tls: Arc::new(ServerTls::from_pem(chain.as_bytes(), key.serialize_pem().as_bytes()).unwrap()),
        ..issuer.issue(HOST, 4000)
    };
    for (issued, result) in [
        (issuer.issue(HOST, 4000), "success"),
        (issuer.issue("x.example", 4000), "success"),
        (issuer.issue("other.example", 4000), "certificate-host-mismatch"),
        (issuer.issue(HOST, 2000), "certificate-expired"),
        (scene.authority.issue(HOST, 4000), "tlsa-invalid"),
        (forged, "certificate-not-trusted"),
    ] {
        scene.present(&issued);
        assert_eq!(scene.send().await.fate == SENT, result == "success", "{result}");
        assert_eq!(scene.reported(), ("tlsa", result));
    }
}

#[tokio::test(start_paused = true)]
async fn unusable_tlsa_records_demand_tls_with_any_certificate() {
    let scene = Scene::new();
    scene.publish_tlsa(1, 1, 1, b"a usage of PKIX");
    expect(&scene.send().await, Fate::Later, Status(4, 7, 10), "DANE failed");
    assert_eq!(scene.reported(), ("tlsa", "starttls-not-supported"));
    scene.present(&Authority::new("unknown").issue("other.example", 4000));
    assert_eq!(scene.send().await.fate, SENT);
}

#[tokio::test(start_paused = true)]
async fn a_bogus_answer_or_a_forged_mx_defers_without_a_connection() {
    let scene = Scene::new();
    for (name, kind) in [
        ("x.example", RecordType::MX),
        (HOST, RecordType::A),
        (TLSA_NAME, RecordType::TLSA),
    ] {
        scene.publish_tlsa(3, 1, 1, b"key");
        let bogus = Err(DnsError::Unavailable("bogus".to_owned()));
        scene.state().signed.insert((name.to_owned(), kind), bogus);
        expect(&scene.send().await, Fate::Later, Status(4, 7, 5), "dnssec-invalid");
    }
    scene.sign("x.example", RecordType::MX, Vec::new());
    expect(
        &scene.send().await,
        Fate::Later,
        Status(4, 7, 5),
        "do not name mx.x.example",
    );
    assert!(scene.world.connected().is_empty());
}

#[tokio::test(start_paused = true)]
async fn tlsa_records_count_only_behind_signed_names() {
    let scene = Scene::new();
    for (name, kind) in [
        ("x.example", RecordType::MX),
        (HOST, RecordType::A),
        (TLSA_NAME, RecordType::TLSA),
    ] {
        scene.publish_tlsa(3, 1, 1, b"key");
        scene.state().signed.remove(&(name.to_owned(), kind));
        assert_eq!(scene.send().await.fate, SENT, "{name}");
    }
    // RFC 7672 2.2.2: the records of the alias count if its target is unsigned or has none.
    let (name, records) = ("target.example".to_owned(), Vec::new());
    for address in [Validated::SecureAlias, Validated::Secure { name, records }] {
        scene.publish_tlsa(3, 1, 1, b"key");
        scene
            .state()
            .signed
            .insert((HOST.to_owned(), RecordType::A), Ok(address));
        assert_eq!(scene.send().await.fate, Fate::Later);
    }
}

#[tokio::test(start_paused = true)]
async fn mta_sts_does_not_override_dane() {
    let scene = Scene::new();
    scene.publish_sts("1", "enforce", HOST);
    scene.publish_tlsa(3, 1, 1, b"another key");
    scene.present(&scene.authority.issue(HOST, 4000));
    expect(&scene.send().await, Fate::Later, Status(4, 7, 5), "DANE failed");
}

#[tokio::test(start_paused = true)]
async fn mta_sts_defers_only_if_both_sides_enforce_and_always_reports() {
    for (mode, enforces, delivers) in [
        ("enforce", true, false),
        ("testing", true, true),
        ("enforce", false, true),
    ] {
        let scene = Scene::new();
        scene.state().rules.enforces_policies = enforces;
        let (trusted, unknown) = (&scene.authority, Authority::new("unknown"));
        for (mx, issued, result) in [
            (HOST, None, "starttls-not-supported"),
            ("*.x.example", Some(trusted.issue(HOST, 4000)), "success"),
            (
                HOST,
                Some(trusted.issue("x.example", 4000)),
                "certificate-host-mismatch",
            ),
            (HOST, Some(trusted.issue(HOST, 2000)), "certificate-expired"),
            (HOST, Some(unknown.issue(HOST, 4000)), "certificate-not-trusted"),
            ("other.example", Some(trusted.issue(HOST, 4000)), "validation-failure"),
        ] {
            scene.publish_sts(result, mode, mx);
            issued.inspect(|issued| scene.present(issued));
            let (outcome, is_good) = (scene.send().await, result == "success");
            assert_eq!(outcome.fate, if is_good || delivers { SENT } else { Fate::Later });
            assert_eq!(scene.reported(), ("sts", result));
            let told = outcome.tls_problem.unwrap_or(outcome.reply);
            assert_eq!(told.contains(result), !is_good, "{told}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cached_policy_outlives_a_restart_and_its_record_until_it_expires() {
    let scene = Scene::new();
    scene.publish_sts("1", "enforce", HOST);
    for _ in 0..2 {
        assert_eq!(scene.send().await.fate, Fate::Later);
    }
    assert_eq!(scene.state().fetches, 1);
    scene.publish_response("2", response("404 Not Found", "text/plain", ""));
    assert_eq!(scene.send().await.fate, Fate::Later);
    scene.state().sts_record = None;
    assert_eq!(scene.send().await.fate, Fate::Later);
    scene.clock.set(scene.clock.now().saturating_add(604_800_000));
    assert_eq!(scene.send().await.fate, SENT);

    scene.publish_sts("3", "enforce", HOST);
    assert_eq!(scene.send().await.fate, Fate::Later);
    scene.publish_sts("4", "none", HOST);
    assert_eq!(scene.send().await.fate, SENT);
}

#[tokio::test(start_paused = true)]
async fn a_bad_policy_host_delays_one_message_and_stops_none() {
    let good = policy("enforce", HOST);
    let huge = format!("{good}{}", "x: y\n".repeat(20_000));
    let stalled = response("200 OK", "text/plain", &good).replace("max_age: 604800\r\n", "");
    for (answer, result) in [
        (String::new(), "sts-policy-fetch-error"),
        (stalled, "sts-policy-fetch-error"),
        (response("200 OK", "text/plain", &huge), "sts-policy-fetch-error"),
        (response("301 Moved", "text/plain", &good), "sts-policy-fetch-error"),
        (response("200 OK", "text/html", &good), "sts-policy-invalid"),
        (response("200 OK", "text/plain", "<html>"), "sts-policy-invalid"),
    ] {
        let scene = Scene::new();
        scene.publish_response("1", answer);
        let (client, begun) = (scene.client(), Instant::now());
        for _ in 0..3 {
            assert_eq!(send(&client, "b@x.example").await.fate, SENT);
        }
        assert!(begun.elapsed() <= Duration::from_secs(21));
        assert_eq!(scene.reported(), ("sts", result));
        assert_eq!(scene.state().fetches, 1);
    }
    let scene = Scene::new();
    scene.publish_sts("1", "enforce", HOST);
    scene.state().web.as_mut().unwrap().0 = scene.authority.issue("other.example", 4000).tls;
    assert_eq!(scene.send().await.fate, SENT);
    assert_eq!(scene.reported(), ("sts", "sts-webpki-invalid"));
}

#[tokio::test(start_paused = true)]
async fn a_policy_host_with_a_private_address_gets_no_connection() {
    let scene = Scene::new();
    scene.publish_sts("1", "enforce", HOST);
    let private = ["127.0.0.1", "10.0.0.1", "::ffff:192.168.0.1"].map(|address| address.parse().unwrap());
    scene.world.addresses("mta-sts.x.example", Ok(private.to_vec()));
    let outcome = scene.send().await;
    assert!(outcome.tls_problem.unwrap().contains("private address"));
    assert_eq!((outcome.fate, scene.state().fetches), (SENT, 0));
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_not_reused_under_another_policy() {
    let scene = Scene::new();
    scene.world.exchanger("lax.example", 10, HOST);
    scene.present(&Authority::new("unknown").issue(HOST, 4000));
    scene.publish_sts("1", "enforce", HOST);
    let client = scene.client();
    assert_eq!(send(&client, "b@lax.example").await.fate, SENT);
    assert_eq!(send(&client, "b@x.example").await.fate, Fate::Later);
    assert_eq!(send(&client, "b@lax.example").await.fate, SENT);
    assert_eq!(scene.world.connected().len(), 2);

    // Nor under another enforced one, whose connection differs in nothing else.
    let key = scene.authority.issue(HOST, 4000);
    scene.present(&key);
    scene.publish_tlsa(3, 1, 1, &key.key);
    assert_eq!(send(&client, "b@x.example").await.fate, SENT);
    scene.publish_tlsa(3, 1, 1, b"another key");
    assert_eq!(send(&client, "b@x.example").await.fate, Fate::Later);
}

#[tokio::test(start_paused = true)]
async fn clear_text_is_explained_or_forbidden() {
    let offering = || Server::default().offers("STARTTLS");
    for (server, reason) in [
        (Server::default(), "does not offer STARTTLS"),
        (offering(), "TLS failed"),
        (offering().says("STARTTLS", "454 4.7.0 not now"), "refused STARTTLS"),
    ] {
        let scene = Scene::new();
        scene.serve(server);
        let client = scene.client();
        let problem = send(&client, "b@x.example").await.tls_problem.unwrap();
        assert!(
            problem.starts_with("sent in clear text") && problem.contains(reason),
            "{problem}"
        );
        scene.state().rules.requires_tls = true;
        assert_eq!(send(&client, "b@x.example").await.fate, Fate::Later);
        assert_eq!(scene.world.was_told("MAIL"), 1);
        scene.present(&Authority::new("unknown").issue("other.example", 2000));
        assert_eq!(send(&client, "b@x.example").await.fate, SENT);
    }
}

#[tokio::test(start_paused = true)]
async fn a_tls_report_reaches_the_domain_that_fails_its_policy() {
    let scene = Scene::new();
    scene.publish_tlsa(3, 1, 1, b"key");
    let mut report = envelope(&["b@x.example"]);
    report.envelope_id = Some(TLS_REPORT_ENVID.to_owned());
    assert_eq!(send_by(&scene.client(), &Route::Mx, &report).await[0].fate, SENT);
    assert!(scene.state().results.is_empty());
}

#[tokio::test(start_paused = true)]
async fn requiretls_checks_the_mx_name_when_tlsa_records_are_behind_an_alias() {
    let scene = Scene::new();
    scene.state().rules.enforces_policies = false;
    let server = Server::default().offers("STARTTLS, REQUIRETLS");
    scene.serve(server.with_tls(scene.authority.issue(HOST, 4000).tls, false));
    scene.publish_tlsa(3, 1, 1, b"key");
    let (name, records) = ("real.example".to_owned(), Vec::new());
    let alias = Ok(Validated::Secure { name, records });
    scene.state().signed.insert((HOST.to_owned(), RecordType::A), alias);
    let record = RData::TLSA(TLSA::new(3.into(), 1.into(), 1.into(), vec![0; 32]));
    scene.sign("_25._tcp.real.example", RecordType::TLSA, vec![record]);
    let mut envelope = envelope(&["b@x.example"]);
    envelope.require_tls = true;
    assert_eq!(send_by(&scene.client(), &Route::Mx, &envelope).await[0].fate, SENT);
}
