//! Reports from counting to the mailbox and back, and hostile attachments.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::Duration;

use admin_types::reports::{ReceivedReports, ReportKind, ReportSearch};
use async_trait::async_trait;
use core_types::{Clock, Domain, NodeId};
use dns::{Addresses, Answer, Dns, DnsError, MailExchanger, RData, RecordType};
use hickory_proto::rr::rdata::TXT;
use mailauth::{Dkim, Dmarc, DmarcRecord, Observer, Policy, Results, Spf, Verdict};
use mailstore::testing::TestStore;
use platform::{FaultyDisk, InlinePool};
use relay::policy::{FailureKind, SessionResult};
use relay::{ClientTls, Outbound};
use state::DirectoryOp;

use super::*;
use crate::counters::DAY_MILLIS;
use crate::received::parse;

const INBOX: &str = "user1@example.test";

/// TXT records, and no host. `silent.example` never answers.
struct Zone(BTreeMap<&'static str, &'static str>);

#[async_trait]
impl Dns for Zone {
    async fn mail_exchangers(&self, _: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        Err(DnsError::NoSuchName)
    }

    async fn addresses(&self, _: &str) -> Result<Addresses, DnsError> {
        Err(DnsError::NoSuchName)
    }

    async fn lookup(&self, name: &str, _: RecordType) -> Result<Answer, DnsError> {
        if name.ends_with("silent.example") {
            return std::future::pending().await;
        }
        let text = self.0.get(name).ok_or(DnsError::NoSuchName)?;
        let (records, ttl) = (
            vec![RData::TXT(TXT::try_new([text.as_bytes()].into_iter()).unwrap())],
            Duration::ZERO,
        );
        Ok(Answer { records, ttl })
    }
}

#[async_trait]
impl Outbound for Zone {
    async fn connect(&self, _: SocketAddr) -> io::Result<listener::BoxStream> {
        Err(io::ErrorKind::ConnectionRefused.into())
    }
}

fn zone() -> Arc<Zone> {
    Arc::new(Zone(BTreeMap::from([
        ("_smtp._tls.a.example", "v=TLSRPTv1; rua=mailto:user1@example.test"),
        ("a.example._report._dmarc.example.test", "v=DMARC1"),
        ("_dmarc.a.example", "v=DMARC1; p=none"),
        ("_dmarc.hosting.example", "v=DMARC1; p=none; psd=y"),
        (
            "a.example._report._dmarc.moved.example",
            "v=DMARC1; rua=mailto:new@moved.example",
        ),
        (
            "a.example._report._dmarc.evil.example",
            "v=DMARC1; rua=mailto:x@victim.example",
        ),
    ])))
}

/// A node that has just started.
fn node(test: &TestStore, disk: &FaultyDisk) -> Reports {
    Reports::new(Dependencies {
        store: test.store.clone(),
        counters: Arc::default(),
        https: outbound::https::Client {
            tls: ClientTls::new(None).unwrap(),
            dns: zone(),
            outbound: zone(),
            timeout: Duration::from_secs(1),
            body_bytes_max: 0,
            allow_private: false,
        },
        disk: Arc::new(disk.clone()),
        pool: Arc::new(InlinePool),
        node: NodeId(1),
    })
}

async fn configured(send: &str) -> TestStore {
    let test = TestStore::new(1).await;
    for (name, value) in [("reports.address", INBOX), ("reports.send", send)] {
        let (name, value) = (name.to_owned(), Some(value.to_owned()));
        test.directory_op(DirectoryOp::SetSetting { name, value }).await;
    }
    test
}

fn count_session(reports: &Reports, domain: &str, failure: Option<FailureKind>) {
    let result = SessionResult {
        domain: Domain::parse(domain).unwrap(),
        policy_type: "sts",
        policy: vec!["mode: testing".to_owned(), "mx: mx.a.example".to_owned()],
        host: "mx.a.example".to_owned(),
        address: Some([192, 0, 2, 1].into()),
        failure: failure.map(|kind| kind.because("why")),
    };
    let now = reports.parts.store.clock().now();
    reports.parts.counters.count_session(&result, now);
}

fn count_message(reports: &Reports, is_aligned: bool) {
    let record = DmarcRecord {
        domain: "a.example".to_owned(),
        policy: Policy::Reject,
        subdomain_policy: Policy::Reject,
        nonexistent_policy: Policy::Reject,
        is_dkim_strict: false,
        is_spf_strict: false,
        is_testing: false,
        report_to: vec![format!("{INBOX}!10m")],
    };
    reports.parts.counters.observe(&Results {
        time: reports.parts.store.clock().now(),
        client: [192, 0, 2, 7].into(),
        iprev: Verdict::None,
        client_name: None,
        spf: Spf {
            verdict: Verdict::Fail,
            domain: "</record>&\0".to_owned(),
            is_helo: true,
        },
        dkim: vec![Dkim {
            verdict: Verdict::Pass,
            domain: "a.example".to_owned(),
            selector: "s".to_owned(),
            reason: None,
        }],
        arc: Verdict::None,
        arc_sets: Vec::new(),
        dmarc: Dmarc {
            verdict: if is_aligned { Verdict::Pass } else { Verdict::Fail },
            header_from: "a.example".to_owned(),
            record: Some(record),
            is_spf_aligned: false,
            is_dkim_aligned: is_aligned,
            requested: if is_aligned { Policy::None } else { Policy::Reject },
            applied: Policy::None,
            overridden: None,
        },
    });
}

#[test]
fn an_override_is_reported_with_its_reason() {
    use mailauth::{ArcSet, Override};
    let sets = [1, 2].map(|number| ArcSet {
        domain: format!("hop{number}.example"),
        selector: format!("key{number}"),
        client: Some([192, 0, 2, number].into()),
        authenticates_author: true,
        is_unchanged: true,
    });
    for (overridden, expected) in [
        (None, "<type>local_policy</type>"),
        (Some(Override::Allowed), "<type>trusted_forwarder</type>"),
        (Some(Override::MailingList), "<type>mailing_list</type>"),
        (
            Some(Override::TrustedSealer("hop2.example".to_owned())),
            "<type>local_policy</type>\n<comment>arc=pass as[2].d=hop2.example as[2].s=key2 \
             as[1].d=hop1.example as[1].s=key1 remote-ip[1]=192.0.2.1</comment>",
        ),
    ] {
        let reason = dmarc::reason(overridden.as_ref(), &sets);
        assert_eq!(reason, format!("<reason>\n{expected}\n</reason>\n"));
    }
}

async fn list(reports: &Reports) -> ReceivedReports {
    reports.received(&ReportSearch::default()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_day_is_reported_once_after_its_end_and_across_a_restart() {
    let (test, disk) = (configured("on").await, FaultyDisk::new());
    let reports = node(&test, &disk);
    [true, true, false]
        .into_iter()
        .for_each(|is_aligned| count_message(&reports, is_aligned));
    for failure in [None, None, Some(FailureKind::CertificateExpired)] {
        count_session(&reports, "a.example", failure);
    }
    count_session(&reports, "unasked.example", None);
    reports.pass().await.unwrap();
    assert_eq!(list(&reports).await, ReceivedReports::default());

    let day = test.clock.now().0 / DAY_MILLIS * DAY_MILLIS;
    test.clock.set(test.clock.now().saturating_add(DAY_MILLIS));
    for _ in 0..2 {
        node(&test, &disk).pass().await.unwrap();
    }
    let mail = test.store.account(&test.accounts[0]);
    assert_eq!(mail.quota().await.unwrap().message_count, 2);
    let found = list(&reports).await.reports;
    assert_eq!(found.len(), 2);
    for report in found {
        assert_eq!(
            (report.domain.as_str(), report.passed, report.failed),
            ("a.example", 2, 1)
        );
        assert_eq!((report.begin, report.end), (day, day + DAY_MILLIS - 1000));
        let search = ReportSearch {
            id: Some(report.id),
            ..ReportSearch::default()
        };
        let row = reports
            .received(&search)
            .await
            .unwrap()
            .reports
            .remove(0)
            .rows
            .remove(0);
        let expected = match report.kind {
            ReportKind::Dmarc => ("192.0.2.7", "dkim=fail spf=fail", 1),
            ReportKind::Tls => ("mx.a.example", "certificate-expired", 1),
        };
        assert_eq!((row.source.as_str(), row.result.as_str(), row.count), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_kept_or_sent_while_sending_is_off() {
    let (test, disk) = (configured("off").await, FaultyDisk::new());
    let reports = node(&test, &disk);
    count_message(&reports, true);
    test.clock.set(test.clock.now().saturating_add(DAY_MILLIS));
    reports.pass().await.unwrap();
    assert!(matches!(reports.send_now().await, Err(Error::NotConfigured(_))));
    assert!(reports.parts.counters.keys().is_empty() && disk.paths().is_empty());
    assert_eq!(list(&reports).await, ReceivedReports::default());
}

#[tokio::test(start_paused = true)]
async fn a_report_waits_for_dns_and_is_given_up_in_the_end() {
    let test = configured("on").await;
    let reports = node(&test, &FaultyDisk::new());
    count_session(&reports, "silent.example", None);
    count_session(&reports, "a.example", None);
    let sent = reports.send_now().await.unwrap();
    assert_eq!(
        (sent.sent, sent.waiting, reports.parts.counters.keys().len()),
        (1, 1, 1)
    );
    test.clock.set(test.clock.now().saturating_add(3 * DAY_MILLIS));
    reports.pass().await.unwrap();
    assert!(reports.parts.counters.keys().is_empty());
}

#[tokio::test]
async fn another_organisation_must_agree_to_get_dmarc_reports() {
    for (domain, to, expected) in [
        ("a.example", "r@a.example", Some("r@a.example")),
        ("a.example", "r@sub.a.example", Some("r@sub.a.example")),
        ("sub.a.example", "r@a.example", Some("r@a.example")),
        ("a.example", INBOX, Some(INBOX)),
        ("a.example", "old@moved.example", Some("new@moved.example")),
        ("a.example", "r@victim.example", None),
        ("a.example", "r@evil.example", None),
        ("a.example", "r@[192.0.2.1]", None),
        ("evil.hosting.example", "r@victim.hosting.example", None),
        ("evil.co.example", "r@victim.co.example", None),
    ] {
        let domain = Domain::parse(domain).unwrap();
        let found = destinations::for_dmarc(zone().as_ref(), &domain, &[to.to_owned()]).await;
        let found = found.unwrap().addresses.first().map(Address::to_string);
        assert_eq!(found.as_deref(), expected, "{domain} {to}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lame_destination_does_not_keep_a_dmarc_report_from_the_others() {
    let (zone, domain) = (zone(), Domain::parse("a.example").unwrap());
    let to = ["r@silent.example".to_owned(), "r@a.example".to_owned()];
    let found = destinations::for_dmarc(zone.as_ref(), &domain, &to).await.unwrap();
    assert_eq!(found.addresses, [Address::parse("r@a.example").unwrap()]);
    assert!(destinations::for_dmarc(zone.as_ref(), &domain, &to[..1]).await.is_err());
}

/// A zip file as a streaming writer begins it: without sizes.
fn zip(content: &[u8]) -> Vec<u8> {
    let mut header = [b"PK\x03\x04\x14\0\x08\0\x08\0".as_slice(), &[0; 16], b"\x05\0\0\0"].concat();
    header.extend(b"r.xml");
    let mut encoder = flate2::write::DeflateEncoder::new(header, flate2::Compression::fast());
    encoder.write_all(content).unwrap();
    [
        encoder.finish().unwrap().as_slice(),
        b"PK\x07\x08 and the central directory",
    ]
    .concat()
}

const XML: &str = "\u{feff}<?xml version='1.0'?><d:feedback xmlns:d='urn:ietf:params:xml:ns:dmarc-2.0'>
    <report_metadata><org_name>A &amp; B&#33;</org_name><extra/></report_metadata>
    <policy_published><domain> Example.ORG. </domain></policy_published>
    <record><row><source_ip>192.0.2.1</source_ip><count>18446744073709551615</count>
      <policy_evaluated><dkim>fail</dkim><spf><![CDATA[Pass]]></spf></policy_evaluated></row></record>
    <record><row><count>1</count><policy_evaluated><dkim>pass</dkim></policy_evaluated></row></record>
    <record><row><count>3</count></row><auth_results><dkim><result>pass</result></dkim></auth_results></record>
    </d:feedback>";

#[test]
fn reports_are_read_as_providers_send_them() {
    for bytes in [XML.into(), zip(XML.as_bytes()), archive::gzip(XML.as_bytes()).unwrap()] {
        let report = parse(&bytes).unwrap();
        assert_eq!(
            (report.organization.as_str(), report.domain.as_str()),
            ("A & B!", "example.org")
        );
        assert_eq!((report.passed, report.failed), (u64::MAX, 3));
    }
    let json = r#"{"date-range": {"start-datetime": "1970-01-02T00:00:00.000Z", "end-datetime": "?"}, "x": [[1]],
        "policies": [{"policy": {"policy-type": "sts", "policy-domain": "example.org", "mx-host": "*.example.org"},
                      "summary": {"total-successful-session-count": 5}, "failure-details": null}]}"#;
    let report = parse(json.as_bytes()).unwrap();
    assert_eq!(
        (report.kind, report.begin, report.passed),
        (ReportKind::Tls, DAY_MILLIS, 5)
    );
}

#[test]
fn bombs_are_refused() {
    let (blanks, many) = (vec![b' '; archive::EXPANDED_BYTES_MAX + 1], 100_000);
    let gzip = |bytes: &[u8]| archive::gzip(bytes).unwrap();
    let range = r#"{"date-range": {"start-datetime": "", "end-datetime": ""}"#;
    let laughs = "<!DOCTYPE feedback [<!ENTITY a 'ha'><!ENTITY b '&a;&a;'>]><feedback>&b;</feedback>";
    for (bytes, reason) in [
        (gzip(&blanks), "expands to more than 10 MiB"),
        (zip(&blanks), "expands to more than 10 MiB"),
        (gzip(&gzip(XML.as_bytes())), "neither XML nor JSON"),
        (gzip(XML.as_bytes())[..40].to_vec(), "cannot be decompressed"),
        (zip(b"")[..29].to_vec(), "zip file is corrupt"),
        (laughs.into(), "document type"),
        ("<feedback>".repeat(many).into(), "nested too deeply"),
        ("<feedback><record>".into(), "ends early"),
        ("<html><p>a</p></html>".into(), "not a DMARC report"),
        (format!("{{\"x\": {}", "[".repeat(many)).into(), "not a TLS report"),
        (
            format!("{range}, \"policies\": [{}{{}}]}}", "{},".repeat(many)).into(),
            "missing field",
        ),
    ] {
        let error = parse(&bytes).unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
    }
    let record = |number| format!("<record><row><source_ip>{number}</source_ip><count>1</count></row></record>");
    let records: String = (0..3000).map(record).collect();
    let report = parse(
        XML.replace("</d:feedback>", &format!("{records}</d:feedback>"))
            .as_bytes(),
    )
    .unwrap();
    assert_eq!((report.rows.len(), report.failed), (1000, 3003));
}

#[tokio::test(start_paused = true)]
async fn other_mail_is_skipped_a_repeat_is_listed_once_and_a_bad_report_is_named() {
    let test = configured("off").await;
    for (number, media_type, body) in [
        (1, "text/plain", XML),
        (2, "text/xml", XML),
        (3, "text/xml", XML),
        (4, "application/zip", "?"),
    ] {
        let body = body.replace('\n', "\r\n");
        let message = format!("Subject: {number}\r\nContent-Type: {media_type}\r\n\r\n{body}\r\n");
        test.deliver(&test.accounts[0], message.as_bytes()).await;
    }
    let found = list(&node(&test, &FaultyDisk::new())).await;
    assert_eq!(
        (found.reports.len(), found.unreadable.len(), found.truncated),
        (1, 1, false)
    );
}
