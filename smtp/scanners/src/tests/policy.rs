//! What holds for all protocols: limits, failure policies, health and management.

use admin_types::scanners::{Direction, OnFailure, TestResult};
use core_types::SiteId;
use mailstore::HeaderEdit;
use state::DirectoryOp;
use tokio::time::{Instant, sleep};

use super::*;
use crate::definition::Definition;

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn definition(protocol: Protocol) -> Definition {
    Definition::new(scanner(protocol, "it")).unwrap()
}

async fn add_nodes(test: &TestStore, count: u8) {
    for number in 1..=count {
        let (token_key, name) = ([number; 32], format!("mx{number}"));
        let join = DirectoryOp::JoinNode {
            token_key,
            node_key: token_key,
            address: format!("{name}:1"),
        };
        let (site, expires) = (SiteId(1), test.store.clock().now().saturating_add(60_000));
        test.directory_op(DirectoryOp::AddJoinToken {
            token_key,
            site,
            name,
            expires,
        })
        .await;
        test.directory_op(join).await;
    }
}

/// The scanner sends `start`, and then `more` after each pause, for ever.
fn babble(world: &World, start: &'static str, more: &'static str, pause: Duration) {
    world.serve("it", move |mut peer| async move {
        let mut text = start.to_owned();
        while peer.write_all(text.as_bytes()).await.is_ok() {
            text = more.repeat(if pause.is_zero() { 1000 } else { 1 });
            sleep(pause).await;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_scanner_that_is_down_silent_slow_or_endless_fails_in_time() {
    for (protocol, start, more) in [
        (Protocol::Clamd, "stream: ", "x"),
        (Protocol::Spamd, "SPAMD/1.1 0 EX_OK\r\n", "A: b\r\n"),
        (Protocol::Rspamd, "HTTP/1.1 200 OK\r\n\r\n", "        "),
        (Protocol::Milter, "", "\x7f"),
        (Protocol::Smtp, "", "220-more\r\n"),
        (Protocol::Lmtp, "220 ", "x"),
    ] {
        let world = World::new().await;
        let on_failure = OnFailure::Defer;
        world
            .add(
                Scanner {
                    on_failure,
                    ..scanner(protocol, "it")
                },
                true,
            )
            .await
            .unwrap();
        let fails = async |seconds: u64| {
            let began = Instant::now();
            let verdict = world.verdict().await;
            assert!(
                matches!(&verdict, Verdict::Defer(text) if text.len() <= 200),
                "{protocol:?}: {verdict:?}"
            );
            assert_eq!(began.elapsed().as_secs(), seconds, "{protocol:?}: {verdict:?}");
        };
        fails(0).await;
        for garbage in [b"".as_slice(), b"\xff\x1b\0\r\n\r\n\0<html>"] {
            world.reply("it", garbage);
            fails(0).await;
        }
        babble(&world, start, more, Duration::ZERO);
        fails(0).await;
        babble(&world, start, more, 20 * SECOND);
        fails(30).await;
    }
}

#[tokio::test(start_paused = true)]
async fn scanners_run_by_name_for_their_direction_and_mark_what_they_miss() {
    let world = World::new().await;
    for (name, direction, max_size_bytes) in [
        ("c", Direction::Both, Some(10)),
        ("b", Direction::Outbound, None),
        ("a", Direction::Inbound, None),
    ] {
        let scanner = Scanner {
            direction,
            max_size_bytes,
            ..scanner(Protocol::Spamd, name)
        };
        world.add(scanner, true).await.unwrap();
    }
    for name in ["b", "c"] {
        world.reply(name, "SPAMD/1.1 0 EX_OK\r\nSpam: False ; 1 / 5\r\n\r\n");
    }
    let mark = |name: &str| HeaderEdit::Prepend {
        name: "X-Everpost-Unscanned".to_owned(),
        value: name.to_owned(),
    };
    assert_eq!(world.scan_as(CONTENT, false).await.header_edits, [mark("a"), mark("c")]);
    let outcome = world.scan_as(CONTENT, true).await;
    assert_eq!(outcome.verdicts[0], ("b".to_owned(), Verdict::Score(1.0)));
    assert_eq!((outcome.verdicts.len(), outcome.header_edits), (2, vec![mark("c")]));
}

#[tokio::test(start_paused = true)]
async fn a_scanner_sees_the_changes_of_those_before_it() {
    let world = World::new().await;
    for (name, changes) in [("a", r#"{"A": "1"}"#), ("b", r#"{"B": "2"}"#), ("c", "{}")] {
        world.add(scanner(Protocol::Rspamd, name), true).await.unwrap();
        let json = format!(r#"{{"action": "no action", "score": 0, "milter": {{"add_headers": {changes}}}}}"#);
        world.reply(name, format!("HTTP/1.1 200 OK\r\n\r\n{json}"));
    }
    let outcome = world.scan_as("\r\nbody\r\n", false).await;
    assert_eq!(
        world.replacement(&outcome).await,
        Some(format!("{TRACE}A: 1\r\nB: 2\r\n\r\nbody\r\n"))
    );
}

#[tokio::test(start_paused = true)]
async fn messages_wait_for_a_connection_within_the_timeout() {
    let world = World::new().await;
    world
        .add(
            Scanner {
                connections: 2,
                ..scanner(Protocol::Clamd, "it")
            },
            true,
        )
        .await
        .unwrap();
    world.serve("it", async |mut peer| {
        sleep(20 * SECOND).await;
        let _ = peer.write_all(b"stream: OK\0").await;
    });
    let verdicts = futures_util::future::join_all((0..3).map(|_| world.verdict())).await;
    assert_eq!(verdicts.iter().filter(|it| **it == Verdict::Clean).count(), 2);
    assert!(verdicts.contains(&Verdict::Defer("no result within 30 s".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn health_follows_the_scanner_without_mail() {
    let world = World::with(Protocol::Clamd).await;
    let scanners = world.manager.scanners();
    tokio::spawn(scanners.clone().watch(worker::Workers::default().register("scanners")));
    let after = async |seconds: u32| {
        sleep(seconds * SECOND).await;
        scanners
            .checks()
            .into_iter()
            .map(|check| check.message)
            .collect::<String>()
    };
    let down = "scanner it at /it fails on this node, so mail is deferred: cannot connect";
    assert!(after(1).await.starts_with(down));
    world.verdict().await;
    world.reply("it", "PONG\0");
    assert_eq!(after(15).await, "");
    // It answers probes, but does not scan.
    world.verdict().await;
    assert!(after(60).await.ends_with("unexpected reply: PONG."));
    assert_eq!(after(300).await, "");
    babble(&world, "", "", 100 * SECOND);
    assert!(after(45).await.ends_with("no result within 30 s."));
    world.manager.remove("IT").await.unwrap();
    assert_eq!(after(0).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_scanner_is_added_only_if_it_works_on_every_node_that_answers() {
    let (mut world, other) = (World::new().await, World::new().await);
    world.manager = Manager::new(
        world.manager.scanners(),
        Arc::new(FakeRpc(Some(other.manager.clone()))),
        true,
    );
    add_nodes(&world.test, 3).await;
    let add = async || {
        let tested = world.add(scanner(Protocol::Clamd, "it"), false).await?;
        Ok::<_, ManageError>((
            tested.in_use,
            tested.nodes.iter().map(|node| node.result).collect::<Vec<_>>(),
        ))
    };
    world.reply("it", "stream: OK\0");
    let results = vec![TestResult::Ok, TestResult::Failed, TestResult::Untested];
    assert_eq!(add().await.unwrap(), (false, results));
    assert_eq!(world.manager.list().await.unwrap(), []);
    other.reply("it", "stream: OK\0");
    assert!(add().await.unwrap().0);
    assert!(matches!(add().await, Err(ManageError::Exists(_))));
    let tested = world.manager.test("it").await.unwrap();
    assert_eq!(
        tested.nodes[1].detail,
        "accepts the test message, and does NOT detect the EICAR test virus"
    );
    assert!(matches!(
        world.manager.remove("no").await,
        Err(ManageError::NoSuchScanner(_))
    ));
}

#[test]
fn addresses_are_taken_as_postfix_and_sendmail_write_them() {
    for (text, expected) in [
        ("unix:/run/a.sock", Some("/run/a.sock")),
        ("inet:localhost:8891", Some("localhost:8891")),
        ("inet:8891@127.0.0.1", Some("127.0.0.1:8891")),
        (" [::1]:783", Some("[::1]:783")),
        ("local:3310", Some("local:3310")),
        ("run/a.sock", None),
        ("a b:1", None),
        ("localhost:0", None),
        ("", None),
    ] {
        assert_eq!(Endpoint::parse(text).map(|it| it.to_string()).as_deref(), expected);
    }
}

#[test]
fn a_definition_is_checked() {
    let valid = || scanner(Protocol::Smtp, "it");
    let returning = |text: &str| Scanner {
        return_address: Some(text.to_owned()),
        ..valid()
    };
    for invalid in [
        Scanner {
            name: "a b".to_owned(),
            ..valid()
        },
        Scanner {
            timeout_seconds: 121,
            ..valid()
        },
        Scanner {
            connections: 0,
            ..valid()
        },
        Scanner {
            protocol: Protocol::Clamd,
            ..returning("1")
        },
        returning("localhost:1"),
    ] {
        assert!(Definition::new(invalid.clone()).is_err(), "{invalid:?}");
    }
    for (scanner, expected) in [
        (Scanner::new(Protocol::Smtp), "192.0.2.1:10025"),
        (returning("26"), "192.0.2.1:26"),
        (returning("[::1]:26"), "[::1]:26"),
    ] {
        let address = Definition::new(scanner)
            .unwrap()
            .return_address("192.0.2.1".parse().ok());
        assert_eq!(address.to_string(), expected);
    }
}
