//! ARC: validation and sealing.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::{Domain, UnixMillis};
use mail_auth::arc::{ArcSealer, Set};
use mail_auth::common::crypto::SigningKey;
use mail_auth::common::headers::{Header, HeaderWriter};
use mail_auth::dkim::Canonicalization;
use mail_auth::{ArcOutput, AuthenticatedMessage, AuthenticationResults, DkimResult};
use mailauth::testing::FakeDns;
use mailauth::{Keyring, Results, Sealer, Verdict};
use mailstore::testing::TestStore;
use ring::digest::{SHA256, digest};

use crate::dkim::check;
use crate::support::{MAIL, MESSAGE, Mail, key, key_record, signature};

/// The values of a set's fields without `bh=` and `b=`: results, message signature and seal.
const SET: [&str; 3] = [
    "i=1; mx.a.test; none",
    "i=1; a=ed25519-sha256; d=a.test; s=s; t=5; c=relaxed/relaxed; h=from",
    "i=1; a=ed25519-sha256; d=a.test; s=s; t=5; cv=none",
];

/// The results for [`MESSAGE`] with a set that is changed first and then signed, so that only its syntax can fail.
async fn check_set(index: usize, old: &str, new: &str) -> Results {
    let sign = |fields: &str| {
        let (text, mut input) = (format!("{fields}; b="), Vec::new());
        let fields = text.split_inclusive('\n').map(|line| line.split_once(':').unwrap());
        let fields = fields.map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        Canonicalization::Relaxed.canonicalize_headers(fields, &mut input);
        format!("; b={}\r\n", STANDARD.encode(key().sign(input.as_slice()).unwrap()))
    };
    let mut values = SET.map(str::to_owned);
    assert!(values[index].contains(old));
    values[index] = values[index].replacen(old, new, 1);
    let [results, signature, seal] = values;
    let hash = STANDARD.encode(digest(&SHA256, b"some text\r\n"));
    let mut signature = format!("ARC-Message-Signature: {signature}; bh={hash}");
    signature += &sign(&format!("From: ann@a.test\r\n{signature}"));
    let set = format!("ARC-Authentication-Results: {results}\r\n{signature}ARC-Seal: {seal}");
    let dns = FakeDns::with(&[&key_record("a.test"), &key_record("xn--bcher-kva.test")]);
    let text = &format!("{set}{}{MESSAGE}", sign(&set));
    Mail { text, ..MAIL }.check(&dns).await
}

#[tokio::test]
async fn arc_fields_follow_the_grammar() {
    let (all, signed) = (&[0, 1, 2][..], &[1, 2][..]);
    for (indexes, old, new, passes) in [
        (all, "i=1", "(a; (b\\))) i = (c) 01 (d)", true),
        (all, "i=1", "I=1", false),
        (all, "i=1", "i=001", false),
        (all, "i=1", "i=4294967297", false),
        (all, "i=1;", "i=1", false),
        (&[0], "i=1", "x=y; i=1", false),
        (&[0], "none", "=(\"\\", true),
        (signed, "i=1", "v=9; new_tag=; i=1", true),
        (signed, "d=a.test", "d = B\u{fc}cher.test ", true),
        (signed, "t=5; ", "", true),
        (signed, "t=5", "t=", false),
        (signed, "t=5", "t=+5", false),
        (signed, "t=5", "t=5;", false),
        (signed, "t=5", "t=5; t=5", false),
        (signed, "t=5", "i=1", false),
        (signed, "t=5", "1x=5", false),
        (signed, "s=s", "S=s", false),
        (signed, "a=ed25519-sha256;", "", false),
        (&[1], "h=from", "h=From : cc", true),
        (&[1], "h=from", "h=from:arc-seal", false),
        (&[1], "t=5", "x=1800000000", true),
        (&[1], "t=5", "x=6", false),
        (&[1], "t=5", "x=0", false),
        (&[1], "/relaxed", "", false),
        (&[2], "t=5", "h=from", false),
        (&[2], "cv=none", "cv= (first) None", true),
        (&[2], "cv=none", "cv=pass", false),
    ] {
        for index in indexes {
            let expected = if passes { Verdict::Pass } else { Verdict::Fail };
            assert_eq!(
                check_set(*index, old, new).await.arc,
                expected,
                "{index}: {old} to {new}"
            );
        }
    }
}

#[tokio::test]
async fn only_a_sealers_own_result_for_the_author_counts() {
    for (results, expected) in [
        ("spf=fail; dmarc=pass (p=REJECT sp=REJECT) header.from=a.test", true),
        ("DMARC = Pass action=none header.from=\"A.test\"", true),
        ("dkim=pass header.b=ab/c== header.i=@a.test", true),
        ("spf=pass smtp.mailfrom=x=y@a.test", true),
        ("dmarc=pass header.from=b.test", false),
        ("dkim=pass header.d=b.test; dkim=fail header.d=a.test", false),
        ("dkim=pass header.d=a.test; dmarc=fail header.from=a.test", false),
        ("dmarc=pass header.from=a.test; dmarc=fail header.from=a.test", false),
        ("arc=pass (i=1; dmarc=pass header.from=a.test )", false),
        (
            "spf=pass smtp.mailfrom=\"\\\"; dmarc=pass header.from=a.test \"@b.test",
            false,
        ),
        ("spf=none dmarc=pass header.from=a.test", false),
    ] {
        let sets = check_set(0, "none", results).await.arc_sets;
        assert_eq!(sets[0].authenticates_author, expected, "{results}");
    }
}

#[tokio::test(start_paused = true)]
async fn our_seal_begins_extends_or_ends_a_chain() {
    let (test, dns) = (TestStore::new(1).await, FakeDns::with(&[&key_record("a.test")]));
    let keyring = Keyring {
        store: test.store.clone(),
        dns: dns.clone(),
        pool: Arc::new(platform::InlinePool),
    };
    let domain = Domain::parse("example.test").unwrap();
    keyring.maintain(&domain).await.unwrap();
    for key in keyring.list(&domain).await.unwrap() {
        dns.add(&format!("{} TXT {}", key.name, key.value));
    }
    let check = async |text: &str| Mail { text, ..MAIL }.check(&dns).await;
    let sealer = async |stored: &str| {
        Sealer::for_message(test.store.directory(), "mx.example.test", stored.as_bytes())
            .await
            .unwrap()
    };
    let received = "Received: from a\r\n\tby mx.example.test with ESMTP\r\n";
    let forward = async |text: &str, footer: &str| {
        let sent = check(text).await.to_field("mx.example.test") + received + text + footer;
        let sealer = sealer(&sent).await.unwrap();
        let mut scan = sealer.scan();
        scan.push(sent.as_bytes());
        String::from_utf8(sealer.seal(&mut scan, UnixMillis(1000)).unwrap()).unwrap() + &sent
    };

    dns.add("_dmarc.a.test TXT v=DMARC1; p=reject");
    let first = forward(&(signature("a.test", |_| {}) + MESSAGE), "").await;
    let [set] = check(&first).await.arc_sets.try_into().unwrap();
    assert_eq!(
        (set.domain.as_str(), set.client),
        ("example.test", MAIL.client.parse().ok())
    );
    assert!(set.authenticates_author && first.contains("arc=none smtp.remote-ip=192.0.2.1;"));
    assert_eq!(check(&first.replace("DKIM-Signature:", "X:")).await.arc, Verdict::Fail);
    for (text, footer, oldest) in [(&first, "", 0), (&sealed(2), "footer\r\n", 3)] {
        let field = check(&forward(text, footer).await).await.to_field("mx");
        assert!(
            field.contains(&format!("arc=pass header.oldest-pass={oldest} ")),
            "{field}"
        );
    }

    let ended = forward(&format!("{first}changed\r\n"), "").await;
    assert!(
        ended.starts_with("ARC-Seal: i=2; a=rsa-sha256; t=1; cv=fail;"),
        "{ended}"
    );
    for text in [ended, sealed(1).replace("i=1;", "i=50;")] {
        assert!(forward(&text, "").await.starts_with("Authentication-Results:"));
    }
    // Results below our Received field are the sender's.
    assert!(sealer(&format!("{received}{first}")).await.is_none());
}

/// [`MESSAGE`] with so many ARC sets, made by the library's own sealer.
fn sealed(sets: usize) -> String {
    fn borrowed<'a, T>(field: &'a Header<'a, T>) -> Header<'a, &'a T> {
        let (name, value, header) = (field.name, field.value, &field.header);
        Header { name, value, header }
    }
    let sealer = ArcSealer::from_key(key()).domain("a.test").selector("s");
    let sealer = sealer.headers(["From", "Subject"]);
    (0..sets).fold(MESSAGE.to_owned(), |text, _| {
        let message = AuthenticatedMessage::parse(text.as_bytes()).unwrap();
        let mut chain = ArcOutput::default().with_result(DkimResult::Pass);
        for index in 0..message.as_headers.len() {
            chain = chain.with_set(Set {
                signature: borrowed(&message.ams_headers[index]),
                seal: borrowed(&message.as_headers[index]),
                results: borrowed(&message.aar_headers[index]),
            });
        }
        let results = AuthenticationResults::new("mx.a.test");
        sealer.seal(&message, &results, &chain).unwrap().to_header() + &text
    })
}

#[tokio::test]
async fn an_arc_chain_passes_until_something_in_it_changes() {
    let (text, record) = (sealed(3), key_record("a.test"));
    assert_eq!(check(MESSAGE, &record).await.arc, Verdict::None);
    assert_eq!(check(&text, &record).await.arc, Verdict::Pass);
    assert_eq!(check(&text, &key_record("b.test")).await.arc, Verdict::Fail);
    for (old, new) in [("some", "other"), ("two", "three"), ("i=1; mx.a", "i=1; mx.b")] {
        assert_eq!(
            check(&text.replace(old, new), &record).await.arc,
            Verdict::Fail,
            "{old}"
        );
    }
}

#[tokio::test]
async fn dnsauth_arc_51_sets() {
    let (longest, record) = (sealed(50), key_record("a.test"));
    assert_eq!(check(&longest, &record).await.arc, Verdict::Pass);
    let one_more = sealed(1).replace(MESSAGE, "").replace("i=1;", "i=51;") + &longest;
    for text in [one_more, sealed(2).replace("i=2;", "i=3;")] {
        let dns = FakeDns::with(&[&record]);
        assert_eq!(Mail { text: &text, ..MAIL }.check(&dns).await.arc, Verdict::Fail);
        assert!(!dns.asked().iter().any(|name| name.contains("_domainkey")));
    }
}
