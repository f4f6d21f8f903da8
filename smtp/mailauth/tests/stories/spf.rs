//! SPF and iprev.

use mailauth::Verdict;
use mailauth::testing::FakeDns;

use crate::support::{MAIL, Mail};

/// The result for a record of `a.test`.
async fn spf(terms: &str, others: &[&str]) -> Verdict {
    let dns = FakeDns::with(others);
    dns.add(&format!("a.test TXT v=spf1 {terms}"));
    MAIL.check(&dns).await.spf.verdict
}

#[tokio::test(start_paused = true)]
async fn each_mechanism_matches_as_the_rfc_says() {
    let zone = [
        "a.test TXT v=spf10 +all",
        "a.test A 192.0.2.9",
        "a.test MX mx.a.test",
        "mx.a.test A 192.0.2.1",
        "1.2.0.192.in-addr.arpa PTR mx.a.test",
        "1.2.0.192.ann.list.a.test A 127.0.0.2",
        "mx.a.test.named.a.test A 127.0.0.2",
        "yes.test TXT v=spf1 ip4:192.0.2.1 -all",
        "no.test TXT v=spf1 -include:yes.test +all",
    ];
    for (terms, expected) in [
        ("ip4:192.0.2.0/24 -all", Verdict::Pass),
        ("ip4:192.0.3.0/24 ip6:::/0 -all", Verdict::Fail),
        ("a ~all", Verdict::SoftFail),
        ("a/28 -all", Verdict::Pass),
        ("mx -all", Verdict::Pass),
        ("ptr -all", Verdict::Pass),
        ("ptr:x.a.test", Verdict::Neutral),
        ("exists:%{ir}.%{l}.list.%{d} -all", Verdict::Pass),
        ("exists:%{i}.list.%{d} -all", Verdict::Fail),
        ("exists:%{p}.named.%{d} -all", Verdict::Pass),
        ("include:yes.test -all", Verdict::Pass),
        ("include:no.test ~all", Verdict::SoftFail),
        ("redirect=no.test", Verdict::Fail),
        ("include:missing.test +all", Verdict::PermError),
        ("ip4:1.2.3 +all", Verdict::PermError),
        ("a/33 a//129 ip6:::1/255 a:%{d999999999999r} %", Verdict::PermError),
        ("include:broken.test +all", Verdict::TempError),
        ("a:silent.test +all", Verdict::TempError),
        (&"ip4:10.0.0.1 ".repeat(5000), Verdict::PermError),
    ] {
        assert_eq!(spf(terms, &zone).await, expected, "{terms:.60}");
    }
}

#[tokio::test]
async fn a_null_sender_is_checked_by_its_hello() {
    let dns = FakeDns::with(&["mx.a.test TXT v=spf1 a -all", "mx.a.test AAAA 2001:db8::1"]);
    let (client, sender) = ("2001:db8::1", "");
    let results = Mail { client, sender, ..MAIL }.check(&dns).await;
    assert_eq!(
        results.to_field("mx.b.test"),
        "Authentication-Results: mx.b.test;\r\n\tiprev=permerror policy.iprev=\"2001:db8::1\";\r\n\t\
         spf=pass smtp.helo=mx.a.test;\r\n\tdkim=none;\r\n\tarc=none;\r\n\tdmarc=none header.from=a.test\r\n"
    );
}

#[tokio::test]
async fn dnsauth_spf_11_lookups() {
    for (count, expected) in [(10, Verdict::Pass), (11, Verdict::PermError)] {
        let terms: Vec<_> = (1..=count).map(|number| format!("a:h{number}.test")).collect();
        let dns = FakeDns::with(&[&format!("a.test TXT v=spf1 {} +all", terms.join(" "))]);
        (1..=count).for_each(|number| dns.add(&format!("h{number}.test A 10.0.0.1")));
        assert_eq!(MAIL.check(&dns).await.spf.verdict, expected);
        assert_eq!(dns.asked().iter().filter(|name| name.starts_with('h')).count(), 10);
    }
}

#[tokio::test]
async fn dnsauth_spf_void_3() {
    assert_eq!(spf("a:x.test mx +all", &[]).await, Verdict::Pass);
    assert_eq!(spf("a:x.test mx exists:y.test +all", &[]).await, Verdict::PermError);
}

#[tokio::test]
async fn dnsauth_spf_include_loop() {
    for terms in ["include:a.test +all", "redirect=a.test"] {
        let dns = FakeDns::with(&[&format!("a.test TXT v=spf1 {terms}")]);
        assert_eq!(MAIL.check(&dns).await.spf.verdict, Verdict::PermError);
        assert_eq!(dns.asked().iter().filter(|name| *name == "a.test").count(), 11);
    }
}

#[tokio::test]
async fn dnsauth_spf_two_records() {
    assert_eq!(spf("+all", &["a.test TXT V=SPF1 +all"]).await, Verdict::PermError);
}

#[tokio::test]
async fn huge_answers_cause_a_bounded_number_of_lookups() {
    let dns = FakeDns::with(&["a.test TXT v=spf1 mx +all"]);
    for number in 0..1000 {
        dns.add(&format!("a.test MX h{number}.test"));
        dns.add(&format!("1.2.0.192.in-addr.arpa PTR h{number}.test"));
    }
    let results = MAIL.check(&dns).await;
    assert_eq!(
        (results.spf.verdict, results.iprev),
        (Verdict::PermError, Verdict::Fail)
    );
    assert_eq!(dns.asked().iter().filter(|name| name.starts_with('h')).count(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_reverse_name_counts_only_if_it_leads_back() {
    for (name, expected) in [
        ("mx.a.test", Verdict::Pass),
        ("bank.test", Verdict::Fail),
        ("silent.test", Verdict::TempError),
    ] {
        let pointer = format!("1.2.0.192.in-addr.arpa PTR {name}.");
        let dns = FakeDns::with(&[&pointer, "mx.a.test A 192.0.2.1", "bank.test A 192.0.2.2"]);
        let client = "::ffff:192.0.2.1";
        let results = Mail { client, ..MAIL }.check(&dns).await;
        assert_eq!(results.iprev, expected);
        assert_eq!(results.client_name.is_some(), expected == Verdict::Pass);
    }
}
