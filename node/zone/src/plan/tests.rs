//! The records for given domains and addresses.

use admin_api::dns::OwnRecord;

use super::*;
use crate::addresses::State;
use crate::testing::{domain, snapshot, view};

fn values(plan: &Plan, of: &str, name: &str, kind: RecordType) -> Vec<String> {
    let entries = plan[&domain(of)].iter();
    let found = entries.filter(|entry| plain(&entry.name) == name && entry.kind() == kind);
    found.map(|entry| entry.value.clone()).collect()
}

#[test]
fn a_dead_uplink_leaves_the_mx_records_but_keeps_its_address_and_its_place_in_spf() {
    let (mut snapshot, mut view) = (snapshot(&["example.org"]), view("192.0.2.1 192.0.2.2"));
    for (address, name) in view.addresses.iter_mut().zip(["a.example.org", "b.example.org"]) {
        address.endpoint.hostname = Some(name.to_owned());
        snapshot.names.as_mut().unwrap().mx.push(domain(name));
    }
    view.addresses[0].state = State::Closed;
    let plan = plan(&snapshot, &view);
    let values = |name, kind| values(&plan, "example.org", name, kind);
    assert_eq!(
        values("example.org", RecordType::MX),
        ["10 mail.example.org.", "20 b.example.org."]
    );
    assert_eq!(values("mail.example.org", RecordType::A), ["192.0.2.2"]);
    assert_eq!(values("a.example.org", RecordType::A), ["192.0.2.1"]);
    assert_eq!(
        values("example.org", RecordType::TXT),
        ["v=spf1 ip4:192.0.2.1 ip4:192.0.2.2 mx ~all"]
    );
    assert_eq!(values("ns1.example.org", RecordType::A), ["192.0.2.1"]);
    assert_eq!(values("ns2.example.org", RecordType::A), ["192.0.2.2"]);
}

#[test]
fn a_split_domain_does_not_disown_its_other_server() {
    let mut snapshot = snapshot(&["example.org", "example.net"]);
    snapshot.split.insert(domain("example.org"));
    let plan = plan(&snapshot, &view("192.0.2.1"));
    for (of, ending, policy) in [("example.org", "?all", "none"), ("example.net", "~all", "quarantine")] {
        let text = |name: &str| values(&plan, of, name, RecordType::TXT);
        assert_eq!(text(of), [format!("v=spf1 ip4:192.0.2.1 mx {ending}")]);
        assert_eq!(text(&format!("_dmarc.{of}")), [format!("v=DMARC1; p={policy}")]);
    }
}

#[test]
fn a_second_domain_uses_the_hosts_of_the_first() {
    let mut snapshot = snapshot(&["example.org", "example.net"]);
    snapshot.reports_address = Some("re;ports@example.org".to_owned());
    let plan = plan(&snapshot, &view("192.0.2.1"));
    assert!(
        plan[&domain("example.net")]
            .iter()
            .all(|entry| plain(&entry.name).ends_with("example.net"))
    );
    let net = |name, kind| values(&plan, "example.net", name, kind);
    assert_eq!(
        net("example.net", RecordType::NS),
        ["ns1.example.org.", "ns2.example.org."]
    );
    assert_eq!(
        net("_imaps._tcp.example.net", RecordType::SRV),
        ["0 1 993 mail.example.org."]
    );
    let dmarc = "v=DMARC1; p=quarantine; rua=mailto:re%3Bports@example.org";
    assert_eq!(net("_dmarc.example.net", RecordType::TXT), [dmarc]);
    let org = |name, kind| values(&plan, "example.org", name, kind);
    assert_eq!(
        org("example.net._report._dmarc.example.org", RecordType::TXT),
        ["v=DMARC1"]
    );
    assert_eq!(org("ns2.example.org", RecordType::A), ["192.0.2.1"]);
}

#[test]
fn an_own_record_replaces_only_its_rivals() {
    let mut snapshot = snapshot(&["example.org"]);
    let own = |(name, kind, value): (&str, &str, &str)| OwnRecord {
        name: name.to_owned(),
        kind: kind.to_owned(),
        value: value.to_owned(),
        ttl: None,
    };
    snapshot.domains.get_mut(&domain("example.org")).unwrap().own = Vec::from(
        [
            ("example.org", "TXT", "verification=1"),
            ("_dmarc.example.org", "TXT", "v=DMARC1; p=reject"),
            ("autodiscover.example.org", "A", "192.0.2.9"),
        ]
        .map(own),
    );
    let plan = plan(&snapshot, &view("192.0.2.1"));
    let values = |name, kind| values(&plan, "example.org", name, kind);
    assert_eq!(
        values("example.org", RecordType::TXT),
        ["v=spf1 ip4:192.0.2.1 mx ~all", "verification=1"]
    );
    assert_eq!(values("_dmarc.example.org", RecordType::TXT), ["v=DMARC1; p=reject"]);
    assert!(values("autodiscover.example.org", RecordType::CNAME).is_empty());
}

#[test]
fn a_backup_mx_joins_that_of_the_cluster() {
    let mut snapshot = snapshot(&["example.org"]);
    for (added, expected) in [
        ("50 backup.test.", ["10 mail.example.org.", "50 backup.test."]),
        ("5 mail.example.org.", ["50 backup.test.", "5 mail.example.org."]),
    ] {
        snapshot
            .domains
            .get_mut(&domain("example.org"))
            .unwrap()
            .own
            .push(OwnRecord {
                name: "example.org".to_owned(),
                kind: "MX".to_owned(),
                value: added.to_owned(),
                ttl: None,
            });
        let plan = plan(&snapshot, &view("192.0.2.1"));
        assert_eq!(values(&plan, "example.org", "example.org", RecordType::MX), expected);
    }
}

#[test]
fn without_https_nothing_points_to_the_web_documents() {
    let (mut snapshot, mut view) = (snapshot(&["example.org"]), view("192.0.2.1"));
    snapshot.domains.get_mut(&domain("example.org")).unwrap().features = vec![dns::ZoneRecord {
        name: "_mta-sts.example.org".to_owned(),
        kind: RecordType::TXT,
        value: "v=STSv1; id=1".to_owned(),
        purpose: String::new(),
    }];
    let count = |view: &View| {
        let plan = plan(&snapshot, view);
        let is_web = |entry: &&Entry| entry.kind() == RecordType::CNAME || entry.value.contains("STSv1");
        plan[&domain("example.org")].iter().filter(is_web).count()
    };
    assert_eq!(count(&view), 4);
    view.ports.remove("https");
    assert_eq!(count(&view), 0);
}

#[test]
fn managesieve_has_its_srv_record_where_it_listens() {
    let (snapshot, mut view) = (snapshot(&["example.org"]), view("192.0.2.1"));
    let srv = |view: &View| {
        values(
            &plan(&snapshot, view),
            "example.org",
            "_sieve._tcp.example.org",
            RecordType::SRV,
        )
    };
    assert!(srv(&view).is_empty());
    view.ports.insert("managesieve".to_owned(), 4190);
    assert_eq!(srv(&view), ["0 1 4190 mail.example.org."]);
}

#[test]
fn each_name_leads_only_to_the_nodes_with_its_listener() {
    let nodes = [("192.0.2.1", "smtp"), ("192.0.2.2", "imaps"), ("192.0.2.3", "https")].map(|(address, service)| {
        let mut node = crate::testing::node(address);
        node.ports.retain(|key, _| key == service);
        node
    });
    let view = View::new(&nodes.each_ref().map(|node| (core_types::SiteId(1), node, None)));
    let mut snapshot = snapshot(&["example.org"]);
    snapshot.names.as_mut().unwrap().layers = [
        ("imaps", domain("imap.example.org")),
        ("https", domain("web.example.org")),
    ]
    .into();
    let plan = plan(&snapshot, &view);
    for (name, kind, value) in [
        ("mail", RecordType::A, "192.0.2.1"),
        ("imap", RecordType::A, "192.0.2.2"),
        ("web", RecordType::A, "192.0.2.3"),
        ("_imaps._tcp", RecordType::SRV, "0 1 993 imap.example.org."),
        ("autoconfig", RecordType::CNAME, "web.example.org."),
    ] {
        assert_eq!(
            values(&plan, "example.org", &format!("{name}.example.org"), kind),
            [value]
        );
    }
}

#[test]
fn an_edge_is_the_first_mx_and_an_address_of_the_client_name() {
    let (mut snapshot, mut view) = (snapshot(&["example.org"]), view("10.0.0.1"));
    for (name, host, state) in [("a.example.org", 1, State::Open), ("b.example.org", 2, State::Closed)] {
        view.add_edge(name, [192, 0, 2, host].into(), state);
        snapshot.names.as_mut().unwrap().mx.push(domain(name));
    }
    let plan = plan(&snapshot, &view);
    let values = |name, kind| values(&plan, "example.org", name, kind);
    assert_eq!(
        values("example.org", RecordType::MX),
        ["10 mail.example.org.", "5 a.example.org."]
    );
    assert_eq!(values("mail.example.org", RecordType::A), ["192.0.2.1"]);
    assert_eq!(values("b.example.org", RecordType::A), ["192.0.2.2"]);
    assert_eq!(
        values("example.org", RecordType::TXT),
        ["v=spf1 ip4:192.0.2.1 ip4:192.0.2.2 mx ~all"]
    );
}

#[test]
fn dmarc_starts_without_a_policy_unless_an_older_release_has_published_one() {
    let policy = |setting: Option<&str>, keeps_senders| {
        let mut snapshot = snapshot(&["a.test"]);
        snapshot.dmarc_policy = setting.map(str::to_owned);
        snapshot
            .domains
            .get_mut(&domain("a.test"))
            .unwrap()
            .settings
            .keeps_senders = keeps_senders;
        values(
            &plan(&snapshot, &view("192.0.2.1")),
            "a.test",
            "_dmarc.a.test",
            RecordType::TXT,
        )
        .concat()
    };
    assert_eq!(policy(Some("none"), false), "v=DMARC1; p=none");
    assert_eq!(policy(Some("reject"), true), "v=DMARC1; p=reject");
    assert_eq!(policy(None, true), "v=DMARC1; p=none");
    assert_eq!(policy(None, false), "v=DMARC1; p=quarantine");
}
