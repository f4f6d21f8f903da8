//! Which TLSA records pass for a chain, and which nodes are asked for theirs.

use core_types::hex;
use outbound::tls::public_key;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use ring::digest::{SHA256, SHA512, digest};

use super::*;
use crate::check::finding;
use crate::record::Role;
use crate::testing::{FakeDns, domain, entry, node, snapshot, view};

fn chain(host: &str) -> Vec<Vec<u8>> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "authority");
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let params = CertificateParams::new([host.to_owned()]).unwrap();
    let leaf = params.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
    vec![leaf.der().to_vec(), issuer.der().to_vec()]
}

/// The record with these parameters for a chain.
fn record(parameters: &str, chain: &[Vec<u8>]) -> Tlsa {
    let numbers = Vec::from_iter(parameters.split(' '));
    let certificate = chain[usize::from(numbers[0] == "2")].as_slice();
    let content = match numbers[1] {
        "0" => certificate,
        _ => public_key(certificate).unwrap().raw,
    };
    let data = match numbers[2] {
        "0" => content.to_vec(),
        "1" => digest(&SHA256, content).as_ref().to_vec(),
        _ => digest(&SHA512, content).as_ref().to_vec(),
    };
    let line = format!("a.test TLSA {parameters} {}", hex::encode(&data));
    Tlsa::new(entry(&line, Role::Other).data).unwrap()
}

fn target(name: &str) -> Option<Target> {
    Target::parse(name, &domain("a.test"), &view("192.0.2.1").ports)
}

fn judged(port: u16, records: &[Tlsa], main: &[Vec<u8>], rsa: Option<Vec<Vec<u8>>>) -> String {
    let (target, main) = (target(&format!("_{port}._tcp.mail.a.test")).unwrap(), main.to_vec());
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
    format!(
        "{:?}",
        target.judge(records, "added", "mx1", &Chains { main, rsa }, now)
    )
}

#[test]
fn every_usable_kind_of_record_passes_only_for_its_own_chain() {
    let (served, other) = (chain("mail.a.test"), chain("mail.a.test"));
    for usage in [2, 3] {
        for rest in ["0 0", "0 1", "0 2", "1 0", "1 1", "1 2"] {
            let [right, wrong] = [&served, &other].map(|chain| record(&format!("{usage} {rest}"), chain));
            let verdict = judged(25, std::slice::from_ref(&wrong), &served, None);
            assert!(verdict.starts_with("Required") && verdict.contains("mx1"), "{verdict}");
            assert_eq!(judged(25, &[wrong, right], &served, None), "Fine", "{usage} {rest}");
        }
    }
}

#[test]
fn records_are_judged_as_senders_use_them() {
    let (served, other) = (chain("mail.a.test"), chain("mail.a.test"));
    let (right, wrong) = (|kind| record(kind, &served), |kind| record(kind, &other));
    let mut short = right("3 1 1");
    short.data.pop();
    for (port, records, expected, cause) in [
        (25, vec![right("3 1 1"), wrong("3 1 2")], "Required", "SHA-512"),
        (25, vec![wrong("3 1 1"), right("3 1 2")], "Optional", "3 1 1"),
        (25, vec![right("3 1 1"), wrong("2 1 1")], "Optional", "2 1 1"),
        (25, vec![right("1 1 1")], "Required", "usable"),
        (25, vec![right("1 1 1"), wrong("3 1 1")], "Required", "hold mail"),
        (25, vec![short.clone()], "Required", "usable"),
        (25, vec![short, right("3 1 1")], "Fine", ""),
        (993, vec![wrong("3 1 1")], "Optional", "Clients"),
        (993, vec![right("1 1 1")], "Fine", ""),
    ] {
        let verdict = judged(port, &records, &served, None);
        assert!(verdict.starts_with(expected) && verdict.contains(cause), "{verdict}");
    }
    let verdict = judged(25, &[right("3 1 1")], &served, Some(other.clone()));
    assert!(verdict.starts_with("Optional") && verdict.contains("RSA"), "{verdict}");
}

#[test]
fn only_an_issuers_record_needs_the_right_name() {
    let served = chain("other.test");
    assert_eq!(judged(25, &[record("3 1 1", &served)], &served, None), "Fine");
    let verdict = judged(25, &[record("2 1 1", &served)], &served, None);
    assert!(verdict.contains("not for mail.a.test"), "{verdict}");
}

#[tokio::test(start_paused = true)]
async fn only_the_nodes_behind_a_host_are_asked() {
    let mut nodes = ["192.0.2.1", "192.0.2.2", "192.0.2.3"].map(node);
    nodes[0].hostname = "mx1.a.test".to_owned();
    nodes[2].ports.clear();
    let members: BTreeMap<_, _> = (1..).map(NodeId).zip(nodes).collect();
    let checker = Checker {
        dns: &FakeDns::new(&[
            "mx1.a.test A 192.0.2.1",
            "second.a.test A 192.0.2.2",
            "gateway.a.test A 192.0.2.3",
            "backup.a.test A 192.0.2.9",
        ]),
        names: &snapshot(&["a.test"]).names.unwrap(),
        view: &view("192.0.2.1 192.0.2.2 192.0.2.3"),
        has_smart_host: false,
        wanted: &[],
    };
    for (host, expected) in [
        ("mail", vec![1, 2]),
        ("mx1", vec![1]),
        ("second", vec![2]),
        ("gateway", vec![1, 2]),
        ("backup", vec![]),
    ] {
        let target = target(&format!("_25._tcp.{host}.a.test")).unwrap();
        let expected = Vec::from_iter(expected.into_iter().map(NodeId));
        assert_eq!(target.nodes(&checker, &members).await, Ok(expected), "{host}");
    }
    for name in ["_443._tcp.mail.a.test", "_25._udp.mail.a.test", "tlsa.a.test"] {
        assert!(target(name).is_none(), "{name}");
    }
}

#[test]
fn a_comparison_corrects_the_finding() {
    use FindingState::{Missing, Unknown, Wrong};
    let (bad, silent) = (|| Ok(Verdict::Required(String::new())), || Err(String::new()));
    let (good, fine) = (FindingState::Ok, || Ok(Verdict::Fine));
    for (is_own, before, verdict, after) in [
        (true, (good, false), bad(), (Wrong, true)),
        (true, (Missing, false), bad(), (Wrong, true)),
        (true, (good, false), silent(), (Unknown, false)),
        (true, (Wrong, true), silent(), (Wrong, true)),
        (true, (Wrong, true), fine(), (Wrong, false)),
        (true, (Missing, false), fine(), (Missing, false)),
        (false, (good, false), silent(), (good, false)),
        // Only the next key is published.
        (false, (Wrong, false), bad(), (Wrong, true)),
        (false, (Wrong, true), fine(), (Wrong, true)),
    ] {
        let mut findings = [DnsFinding {
            required: before.1,
            found: vec!["3 1 1 AA".to_owned()],
            wanted: vec!["3 1 1 BB".to_owned()],
            ..finding("a", "TLSA", before.0)
        }];
        let name = "a".to_owned();
        Comparison { name, is_own, verdict }.apply(&mut findings);
        assert_eq!((findings[0].state, findings[0].required), after, "{is_own} {before:?}");
    }
}
