//! SPF and iprev.

use core_types::Entropy;
use mailauth::testing::FakeDns;
use mailauth::{Verdict, fuzz_spf, spf_allows};
use platform::SeededEntropy;

use crate::support::{MAIL, Mail};

/// The result for a record of `a.test`.
async fn spf(terms: &str, others: &[&str]) -> Verdict {
    let dns = FakeDns::with(others);
    dns.add(&format!("a.test TXT v=spf1 {terms}"));
    MAIL.check(&dns).await.spf.verdict
}

#[tokio::test(start_paused = true)]
async fn an_evaluation_may_take_twenty_seconds() {
    for (lookups, expected) in [(6, Verdict::Pass), (7, Verdict::TempError)] {
        let terms = "a:slow.test ".repeat(lookups) + "+all";
        assert_eq!(spf(&terms, &["slow.test A 192.0.2.9"]).await, expected);
    }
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
    assert_eq!(spf("a:x.test mx ptr +all", &[]).await, Verdict::PermError);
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

#[tokio::test]
async fn any_way_to_list_an_address_passes() {
    for (terms, expected) in [
        ("IP4:192.0.2.0/24 -all", Some(true)),
        ("ip6:2001:db8::/32 mx -all", Some(true)),
        ("a:near.test/30//64", Some(true)),
        ("include:other.test -all", Some(true)),
        ("redirect=other.test", Some(true)),
        ("a:near.test exists:%{i}.a.test ~all", Some(false)),
        ("-ip4:192.0.2.1 mx", Some(false)),
        ("include:a.test mx", None),
        ("include:missing.test mx", None),
        ("ip4:192.0.2.0/33", None),
        ("ipv4:192.0.2.1", None),
        ("mx -all ipv4:192.0.2.1", None),
        ("include:%{l}.a.test mx", Some(true)),
    ] {
        let dns = FakeDns::with(&[
            &format!("a.test TXT v=spf1 {terms}"),
            "a.test MX mx.a.test",
            "mx.a.test A 192.0.2.1",
            "near.test A 192.0.2.2",
            "other.test TXT v=spf1 ip4:192.0.2.1 -all",
        ]);
        assert_eq!(
            spf_allows(dns.as_ref(), "a.test", [192, 0, 2, 1].into()).await.ok(),
            expected,
            "{terms}"
        );
    }
}

const VALID: &str = "ALL a/0 a//0 a/32//128 mx:b.test./8 a:b:c/d.test//64 a:b=c.test ptr ptr:b.1-2 a:b.xn--p1ai \
    ip4:0.0.0.0/0 ip6:::ffff:1.2.3.4/96 x.y-z_w=a:b/c x= all=%{d} v=spf1 exists:%{L2R+-/=} exists:%{d}. exists:a%% \
    ?include:%{d99999999999999999999999}";
const INVALID: &str = "all. all:b.test all/8 +-all - a: a/ a/33 a//129 a/032 a/+8 a/24/64 a//64/24 a///64 a:test a:test. \
    a:b.123 a:b.-c a:b.c- a:b.test.. a:b.test:25 a:%{d}x ptr/0 ptr: include include: include:b.test/24 exists ip4 ip4:1.2.3 \
    ip4:1.2.3.04 ip4:1.2.3.4/33 ip4:1.2.3.4//32 ip4:::1 ip6:1.2.3.4 ip6:::1/129 ip6:::1//64 redirect= redirect:b.test \
    -redirect=b.test exp= exp=-all =x 1x=y x/y=z x=% x=%a a:%{d0} a:%{x} a:%{c} exp=%{r} a:%{t} a:%{d a:%{} a:%{dr2} \
    a:%{d:} a:%(d).test a:ä.test ä a\tmx a\r x=\0 moo";

#[tokio::test]
async fn a_syntax_error_anywhere_is_a_permerror() {
    for term in VALID.split(' ') {
        assert_eq!(spf(&format!("+all  {term} "), &[]).await, Verdict::Pass, "{term}");
    }
    for term in INVALID
        .split(' ')
        .chain(["exp=b.test EXP=b.test", "redirect=b.test redirect=b.test"])
    {
        assert_eq!(spf(&format!("+all {term}"), &[]).await, Verdict::PermError, "{term}");
    }
}

#[tokio::test]
async fn macros_expand_to_the_name_that_is_looked_up() {
    let long = "x".repeat(60);
    for (local_part, target, name) in [
        ("bounces+41", "%{l}._spf.%{d}", "bounces+41._spf.a.test"),
        ("-a=b/c", "%{s}", "-a=b/c@a.test"),
        ("a+b~", "%{S}", "a%2bb~%40a.test"),
        ("a-b+c.d", "%{l2r+-}.%{o1}", "b.a.test"),
        ("a-b.c", "%{lr-}.%{h2}", "b.c.a.a.test"),
        ("\"a@b\"", "%{l}.%{o}", "a@b.a.test"),
        ("\"\"", "%{l}.test", "postmaster.test"),
        ("ann", "a%%b%_c%-d:e/f.test.", "a%b c%20d:e/f.test"),
        ("ann", "%{i2r}.%{v}.%{p}.%{d128}", "0.192.in-addr.unknown.a.test"),
        (
            &long,
            "a.%{l}.%{l}.%{l}.%{l}.%{l}.test",
            &(format!("{long}.").repeat(4) + "test"),
        ),
    ] {
        let dns = FakeDns::with(&[&format!("a.test TXT v=spf1 exists:{target}")]);
        let sender = &format!("{local_part}@a.test");
        Mail { sender, ..MAIL }.check(&dns).await;
        assert!(
            dns.asked().iter().any(|asked| asked == name),
            "{target}: {:?}",
            dns.asked()
        );
    }
}

#[tokio::test]
async fn a_local_part_outside_ascii_matches_nothing() {
    let dns = FakeDns::with(&["a.test TXT v=spf1 include:%{l}.a.test ~all"]);
    let sender = "jörg@a.test";
    assert_eq!(Mail { sender, ..MAIL }.check(&dns).await.spf.verdict, Verdict::SoftFail);
}

#[tokio::test]
async fn the_validated_name_is_the_nearest_to_the_domain() {
    let dns = FakeDns::with(&["a.test TXT v=spf1 exists:%{p}.list.test"]);
    for name in ["b.test", "mx.a.test", "a.test"] {
        dns.add(&format!("1.2.0.192.in-addr.arpa PTR {name}"));
        dns.add(&format!("{name} A 192.0.2.1"));
        MAIL.check(&dns).await;
        assert!(dns.asked().contains(&format!("{name}.list.test")), "{name}");
    }
}

#[tokio::test]
async fn generated_records_are_valid_if_their_terms_are_and_cost_few_lookups() {
    for seed in 0..2000 {
        let entropy: &dyn Entropy = &SeededEntropy::new(seed);
        let below = |bound: usize| usize::try_from(entropy.below(bound as u64)).unwrap();
        let pick = |words: &'static str| words.split(' ').nth(below(words.split(' ').count())).unwrap();
        let lists: Vec<_> = (0..=below(12))
            .map(|_| if below(12) == 0 { INVALID } else { VALID })
            .collect();
        let terms = Vec::from_iter(lists.iter().map(|list| pick(list))).join(" ");
        assert_eq!(fuzz_spf(terms.as_bytes()), !lists.contains(&INVALID), "{seed}: {terms}");

        let mut damaged = terms.into_bytes();
        let at = below(damaged.len());
        damaged.splice(at..at + below(2), pick("% { } . / : = 0 r ä  %{s} %{Ir} %{p}").bytes());
        let terms = String::from_utf8_lossy(&damaged);
        let is_valid = fuzz_spf(format!("{terms}\n{}", pick("a. ä + .").repeat(below(300))).as_bytes());
        let dns = FakeDns::with(&[&format!("a.test TXT v=spf1 {terms}"), "a.test A 10.0.0.1"]);
        let result = spf_allows(dns.as_ref(), "a.test", [192, 0, 2, 1].into()).await;
        assert!(is_valid || result.is_err(), "{seed}: {terms}");
        // The record, ten terms and the client's name.
        assert!(dns.asked().len() <= if is_valid { 12 } else { 1 }, "{seed}: {terms}");
    }
}
