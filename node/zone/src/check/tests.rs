//! Which published records are accepted.

use super::*;
use crate::plan::plan;
use crate::testing::{FakeDns, domain, entry, snapshot, view};

/// The problems when `changed` replaces the wanted records of its names and types. A required one ends in `!`.
async fn problems(features: &[&str], changed: &[&str], removed: &str) -> Vec<String> {
    let (snapshot, view) = (snapshot(&["a.test"]), view("192.0.2.1 192.0.2.2"));
    let mut wanted = plan(&snapshot, &view).remove(&domain("a.test")).unwrap();
    wanted.extend(features.iter().map(|line| entry(line, Role::Feature)));
    let mut dns = FakeDns::new(changed);
    let is_changed = |one: &Entry| {
        dns.0
            .iter()
            .any(|other| other.name == one.name && other.kind() == one.kind())
    };
    let kept = wanted
        .iter()
        .filter(|one| !is_changed(one) && plain(&one.name) != removed);
    let kept: Vec<Entry> = kept.cloned().collect();
    dns.0.extend(kept);
    let checker = Checker {
        dns: &dns,
        names: snapshot.names.as_ref().unwrap(),
        view: &view,
        has_smart_host: false,
        wanted: &wanted,
    };
    let findings = checker
        .run()
        .await
        .into_iter()
        .filter(|one| one.state != FindingState::Ok);
    let shown = |one: DnsFinding| format!("{} {:?}{}", one.kind, one.state, if one.required { "!" } else { "" });
    findings.map(shown).collect()
}

const KEY: &str = "s._domainkey.a.test TXT v=DKIM1; k=rsa; p=AbCd";

#[tokio::test(start_paused = true)]
async fn equivalent_records_are_accepted() {
    let changed = [
        "a.test MX 5 MX1.a.test",
        "a.test MX 50 backup.other.test",
        "mx1.a.test A 192.0.2.1",
        "a.test TXT v=spf1 ip4:192.0.2.0/24 include:other.test -all",
        "a.test TXT verification=1",
        "_dmarc.a.test TXT v=DMARC1;p=REJECT;adkim=s",
        "_smtp._tls.a.test TXT v=TLSRPTv1;rua=https://other.test/",
        "_imaps._tcp.a.test SRV 5 5 993 mx1.a.test",
        "s._domainkey.a.test TXT p=Ab Cd",
        "autoconfig.a.test A 192.0.2.2",
    ];
    assert_eq!(problems(&[KEY], &changed, "autoconfig.a.test").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn only_what_harms_mail_is_required() {
    let features = [
        KEY,
        "_25._tcp.mail.a.test TLSA 3 1 1 AA",
        "_mta-sts.a.test TXT v=STSv1; id=2",
    ];
    let cases: [(&[&str], &str, &str); 15] = [
        (&["a.test MX 10 mx.other.test"], "", "MX Wrong!"),
        (&["a.test MX 0 ."], "", "MX Wrong!"),
        (&["a.test MX 10 mx1.a.test", "mx1.a.test A 192.0.2.1"], "", "MX Wrong!"),
        (&["a.test TXT v=spf1 ip4:192.0.2.1 -all"], "", "TXT Wrong!"),
        (&["a.test TXT v=spf1 mx", "a.test TXT v=spf1 mx -all"], "", "TXT Wrong!"),
        (&["mail.a.test A 192.0.2.1", "mail.a.test A 192.0.2.9"], "", "A Wrong!"),
        (&["mail.a.test A 192.0.2.1"], "", "A Wrong"),
        (&[], "mail.a.test", "A Missing!"),
        (&[], "_dmarc.a.test", "TXT Missing!"),
        (&["_dmarc.a.test TXT v=DMARC1; p=none"], "", "TXT Wrong"),
        (&["s._domainkey.a.test TXT v=DKIM1; p=abcd"], "", "TXT Wrong!"),
        (&["_25._tcp.mail.a.test TLSA 3 1 1 BB"], "", "TLSA Wrong!"),
        (&[], "_25._tcp.mail.a.test", "TLSA Missing"),
        (&["_mta-sts.a.test TXT v=STSv1; id=1"], "", "TXT Wrong"),
        (&[], "_imaps._tcp.a.test", "SRV Missing"),
    ];
    for (changed, removed, expected) in cases {
        assert_eq!(
            problems(&features, changed, removed).await,
            [expected],
            "{changed:?} {removed}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_set_is_explained_by_each_purpose_once() {
    let wanted = [("AA", "Next key."), ("BB", "Current key."), ("CC", "Next key.")].map(|(hash, purpose)| Entry {
        purpose: purpose.to_owned(),
        ..entry(&format!("_25._tcp.mail.a.test TLSA 3 1 1 {hash}"), Role::Feature)
    });
    let checker = Checker {
        dns: &FakeDns::new(&[]),
        names: &snapshot(&["a.test"]).names.unwrap(),
        view: &view("192.0.2.1"),
        has_smart_host: false,
        wanted: &wanted,
    };
    assert_eq!(checker.run().await[0].why, "Current key. Next key.");
}

#[tokio::test(start_paused = true)]
async fn the_records_of_caldav_are_optional() {
    assert_eq!(
        problems(&[], &[], "_caldavs._tcp.a.test").await,
        ["TXT Missing", "SRV Missing"]
    );
    let elsewhere = ["_carddavs._tcp.a.test SRV 0 1 443 cloud.other.test"];
    assert_eq!(problems(&[], &elsewhere, "").await, ["SRV Wrong"]);
}

#[tokio::test(start_paused = true)]
async fn records_of_the_previous_server_are_found() {
    let old = ["mail.a.test AAAA 2001:db8::9", "_25._tcp.mail.a.test TLSA 3 1 1 BB"];
    assert_eq!(problems(&[], &old, "").await, ["AAAA Wrong!", "TLSA Wrong!"]);
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_never_comes_is_not_a_missing_record() {
    assert_eq!(
        problems(&["silent._domainkey.a.test TXT p=a"], &[], "").await,
        ["TXT Unknown"]
    );
}

#[tokio::test(start_paused = true)]
async fn the_address_of_a_node_is_required_once_a_ptr_record_names_it() {
    let wanted = [entry("mx1.a.test A 192.0.2.1", Role::NodeAddress)];
    for (target, has_smart_host, expected) in [
        ("mx1.a.test", false, true),
        ("mx1.a.test", true, false),
        ("mail.a.test", false, false),
    ] {
        let record = format!("1.2.0.192.in-addr.arpa PTR {target}.");
        let checker = Checker {
            dns: &FakeDns::new(&[&record]),
            names: &snapshot(&["a.test"]).names.unwrap(),
            view: &view("192.0.2.1"),
            has_smart_host,
            wanted: &wanted,
        };
        assert_eq!(checker.run().await[0].required, expected, "{target} {has_smart_host}");
    }
}
