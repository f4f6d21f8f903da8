//! Answers and their proofs. Every signature is verified against the key of its zone.

use hickory_proto::dnssec::Verifier;
use hickory_proto::op::OpCode;

use super::*;
use crate::record::{Role, plain};
use crate::testing::{domain, entry, name, snapshot};

fn catalog() -> Catalog {
    let mut snapshot = snapshot(&["a.test", "child.a.test", "b.test"]);
    for local in snapshot.domains.values_mut() {
        local.settings.key = Some(Key::generate().unwrap());
    }
    snapshot.domains.get_mut(&domain("b.test")).unwrap().settings.sub_zone = Some("mail.b.test".to_owned());
    let ds = format!("child.a.test DS 1 13 2 {}", "AB".repeat(32));
    let lines = [
        "a.test NS ns.a.test",
        "a.test MX 20 a.a.test",
        "a.test MX 10 mail.a.test",
        "child.a.test NS ns.a.test",
        &ds,
        "loop.a.test CNAME loop.a.test",
        "mail.a.test A 192.0.2.2",
        "mail.a.test A 192.0.2.1",
        "mail.a.test A 192.0.2.1",
        "other.a.test NS ns.other.a.test",
        "ns.other.a.test A 192.0.2.3",
        "*.wild.a.test TXT any",
        "www.a.test CNAME mail.a.test",
        "b.test MX 10 mail.b.test",
        "mail.b.test A 192.0.2.4",
    ];
    let entries = lines.iter().map(|line| entry(line, Role::Other)).collect();
    Catalog::new(&snapshot, &Plan::from([(domain("a.test"), entries)]), 1_000_000_000)
}

/// The response code and the RRsets of all sections. A signed one has its signer in brackets.
fn ask(catalog: &Catalog, question: &str, wants_dnssec: bool) -> String {
    let (owner, kind) = question.split_once(' ').unwrap();
    let mut response = Message::response(1, OpCode::Query);
    let owner = Name::from_ascii(format!("{owner}.")).unwrap();
    catalog.answer(&owner, kind.parse().unwrap(), wants_dnssec, &mut response);
    let response = Message::from_vec(&response.to_vec().unwrap()).unwrap();
    let mut text = format!(
        "{:?}{}",
        response.response_code,
        if response.authoritative { " aa" } else { "" }
    );
    let mut last = None;
    for record in response.all_sections() {
        if let RData::DNSSEC(DNSSECRData::RRSIG(signature)) = &record.data {
            let signer = &signature.input().signer_name;
            let key = &catalog.zones[signer].keys[0].public;
            key.verify_rrsig(&record.name, DNSClass::IN, signature, response.all_sections())
                .unwrap();
            text += &format!(" [{}]", plain(signer));
        } else if last.replace((&record.name, record.record_type())) != last {
            text += &format!(", {} {}", plain(&record.name), record.record_type());
        }
    }
    text
}

#[test]
fn answers_are_signed_and_absence_is_proved() {
    let (catalog, soa) = (catalog(), "a.test SOA [a.test]");
    for (question, expected) in [
        ("A.tEsT MX", "NoError aa, a.test MX [a.test]".to_owned()),
        ("a.test DNSKEY", "NoError aa, a.test DNSKEY [a.test]".to_owned()),
        ("a.test ANY", "NoError aa, a.test NS [a.test]".to_owned()),
        (
            "www.a.test A",
            "NoError aa, www.a.test CNAME [a.test], mail.a.test A [a.test]".to_owned(),
        ),
        ("loop.a.test A", "NoError aa, loop.a.test CNAME [a.test]".to_owned()),
        (
            "mail.a.test AAAA",
            format!("NoError aa, {soa}, mail.a.test NSEC [a.test]"),
        ),
        (
            "n.a.test A",
            format!("NXDomain aa, mail.a.test NSEC [a.test], {soa}, a.test NSEC [a.test]"),
        ),
        (
            "x.mail.a.test A",
            format!("NXDomain aa, mail.a.test NSEC [a.test], {soa}"),
        ),
        // An empty non-terminal, which follows a delegation with glue.
        (
            "wild.a.test A",
            format!("NoError aa, {soa}, other.a.test NSEC [a.test]"),
        ),
        (
            "x.y.wild.a.test TXT",
            "NoError aa, x.y.wild.a.test TXT [a.test], *.wild.a.test NSEC [a.test]".to_owned(),
        ),
        (
            "x.wild.a.test A",
            format!("NoError aa, *.wild.a.test NSEC [a.test], {soa}"),
        ),
    ] {
        assert_eq!(ask(&catalog, question, true), expected, "{question}");
    }
    assert_eq!(ask(&catalog, "n.a.test A", false), "NXDomain aa, a.test SOA");
}

#[test]
fn each_side_of_a_zone_cut_answers_for_its_own_records() {
    let catalog = catalog();
    for (question, expected) in [
        ("child.a.test DS", "NoError aa, child.a.test DS [a.test]"),
        ("child.a.test NS", "NoError aa, child.a.test NS [child.a.test]"),
        (
            "x.other.a.test A",
            "NoError, other.a.test NS, other.a.test NSEC [a.test], ns.other.a.test A",
        ),
        (
            "other.a.test DS",
            "NoError aa, a.test SOA [a.test], other.a.test NSEC [a.test]",
        ),
        ("mail.b.test A", "NoError aa, mail.b.test A [mail.b.test]"),
        ("b.test MX", "Refused"),
        ("example.com A", "Refused"),
    ] {
        assert_eq!(ask(&catalog, question, true), expected, "{question}");
    }
}

#[test]
fn the_nsec_chain_is_closed_and_skips_glue() {
    let catalog = catalog();
    let zone = &catalog.zones[&name("a.test")];
    let (mut owner, mut chain) = (zone.apex.clone(), Vec::new());
    while chain.is_empty() || owner != zone.apex {
        let data = &zone.set(&owner, RecordType::NSEC).unwrap().records[0].data;
        let RData::DNSSEC(DNSSECRData::NSEC(nsec)) = data else {
            panic!("{data}")
        };
        owner = nsec.next_domain_name().clone();
        chain.push(plain(&owner).replace(".a.test", ""));
    }
    assert_eq!(chain, ["child", "loop", "mail", "other", "*.wild", "www", "a.test"]);
    assert_eq!(zone.set(&name("mail.a.test"), RecordType::A).unwrap().records.len(), 2);
}

#[test]
fn the_internet_gets_no_private_address_and_the_office_a_signed_lan_address() {
    let mut snapshot = snapshot(&["a.test"]);
    let local = snapshot.domains.get_mut(&domain("a.test")).unwrap();
    local.settings.key = Some(Key::generate().unwrap());
    let answer = |published: &str, audience, question: &str, kind| {
        let plan = crate::plan::plan(&snapshot, &crate::testing::view(published));
        let catalog = Catalog::new(&snapshot, &plan, 1_000_000_000).with_office_names([name("mail.a.test")].into());
        let mut response = Message::response(1, OpCode::Query);
        catalog.answer(&name(question), kind, true, &mut response);
        catalog.adapt(audience, true, &mut response);

        let key = &catalog.zones[&name("a.test")].keys[0].public;
        let mut addresses = Vec::new();
        for record in &response.answers {
            if let RData::DNSSEC(DNSSECRData::RRSIG(signature)) = &record.data {
                key.verify_rrsig(&record.name, DNSClass::IN, signature, response.answers.iter())
                    .unwrap();
                addresses.push("signed".to_owned());
            }
            addresses.extend(record.data.ip_addr().map(|address| address.to_string()));
        }
        format!("{:?} {}", response.response_code, addresses.join(" "))
    };

    let (office, a) = (Audience::Office([10, 0, 0, 9].into()), RecordType::A);
    for (published, audience, question, kind, expected) in [
        (
            "192.0.2.1",
            Audience::Internet,
            "mail.a.test",
            a,
            "NoError 192.0.2.1 signed",
        ),
        ("192.0.2.1", office, "mail.a.test", a, "NoError 10.0.0.9 signed"),
        (
            "192.0.2.1",
            office,
            "autoconfig.a.test",
            a,
            "NoError signed 10.0.0.9 signed",
        ),
        ("192.0.2.1", office, "ns1.a.test", a, "NoError 192.0.2.1 signed"),
        (
            "10.0.0.1",
            Audience::Private,
            "mail.a.test",
            a,
            "NoError 10.0.0.1 signed",
        ),
        ("10.0.0.1", Audience::Internet, "mail.a.test", a, "ServFail "),
        ("10.0.0.1", Audience::Internet, "autoconfig.a.test", a, "ServFail "),
        ("10.0.0.1", Audience::Internet, "a.test", RecordType::TXT, "ServFail "),
        (
            "10.0.0.1",
            Audience::Internet,
            "a.test",
            RecordType::MX,
            "NoError signed",
        ),
    ] {
        assert_eq!(
            answer(published, audience, question, kind),
            expected,
            "{audience:?} {question}"
        );
    }
}
