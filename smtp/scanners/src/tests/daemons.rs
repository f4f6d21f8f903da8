//! The protocols of clamd, spamd and rspamd.

use super::*;

#[tokio::test(start_paused = true)]
async fn clamd_gets_the_whole_message_in_chunks() {
    let world = World::with(Protocol::Clamd).await;
    world.serve("it", async |mut peer| {
        let mut command = Vec::new();
        peer.read_until(0, &mut command).await.unwrap();
        assert_eq!(command, b"zINSTREAM\0");
        let mut message = Vec::new();
        while let length @ 1.. = peer.read_u32().await.unwrap() {
            (&mut peer).take(length.into()).read_to_end(&mut message).await.unwrap();
        }
        assert!(message == format!("{TRACE}{}", large(1_100_000)).as_bytes());
        peer.write_all(b"stream: OK\0").await.unwrap();
    });
    assert_eq!(world.scan(&large(1_100_000)).await, (Verdict::Clean, None));
    world.reply("it", "stream: Bad\x1b.Thing FOUND\0");
    assert_eq!(world.verdict().await, Verdict::Virus("Bad?.Thing".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_message_over_the_limit_of_clamd_is_too_large_and_clamd_stays_healthy() {
    let world = World::with(Protocol::Clamd).await;
    world.serve("it", async |mut peer| {
        peer.write_all(b"INSTREAM size limit exceeded. ERROR\0").await.unwrap();
    });
    assert_eq!(world.scan(&large(200_000)).await.0, Verdict::TooLarge);
    assert_eq!(world.manager.scanners().checks().len(), 0);
    // It cannot know that of a message that it has not read.
    world.serve("it", async |mut peer| peer.write_all(b"stream: OK\0").await.unwrap());
    assert!(matches!(world.scan(&large(200_000)).await.0, Verdict::Defer(_)));
}

#[tokio::test(start_paused = true)]
async fn the_score_of_spamd_is_scaled_to_its_threshold() {
    let world = World::with(Protocol::Spamd).await;
    for (result, score) in [
        ("True ; 16.0 / 8.0", 10.0),
        ("False ; -2 / 10", -1.0),
        ("False ; 5.0 / 5.0", 4.9),
        ("True ; NaN / 5", 5.0),
        ("True ; 1 / 0", 5.0),
    ] {
        world.reply("it", format!("SPAMD/1.1 0 EX_OK\r\nSpam: {result}\r\n\r\n"));
        assert_eq!(world.verdict().await, Verdict::Score(score), "{result}");
    }
    world.reply("it", "SPAMD/1.0 76 Bad header line\r\n");
    assert!(matches!(world.verdict().await, Verdict::Unscanned(text) if text.contains("76 Bad header")));
}

#[tokio::test(start_paused = true)]
async fn the_actions_of_rspamd_become_verdicts() {
    let world = World::with(Protocol::Rspamd).await;
    let text = |text: &str| text.to_owned();
    for (json, verdict) in [
        (
            r#""action": "no action", "score": 3, "required_score": 15"#,
            Verdict::Score(2.5),
        ),
        (
            r#""action": "add header", "score": 8, "thresholds": {"add header": 4}"#,
            Verdict::Score(10.0),
        ),
        (
            r#""action": "rewrite subject", "score": 0, "required_score": null"#,
            Verdict::Score(5.0),
        ),
        (
            r#""action": "reject", "score": 15"#,
            Verdict::Reject(text("score 15.0")),
        ),
        (
            r#""action": "soft reject", "score": 5, "messages": {"smtp_message": "Later"}"#,
            Verdict::Defer(text("Later")),
        ),
        (
            r#""action": "reject", "score": 1, "milter": {"reject": "quarantine"}"#,
            Verdict::Hold(text("score 1.0")),
        ),
        (
            r#""action": "reject", "score": 0, "symbols": {"CLAM_VIRUS": {"options": ["X"]}}"#,
            Verdict::Virus(text("X")),
        ),
        (r#""is_skipped": true"#, Verdict::Clean),
        (
            r#""is_skipped": true, "action": "reject", "score": 15"#,
            Verdict::Reject(text("score 15.0")),
        ),
        (
            r#""error": "no""#,
            Verdict::Unscanned(text(r#"unexpected reply: {"error": "no"}"#)),
        ),
    ] {
        world.reply("it", format!("HTTP/1.1 200 OK\r\n\r\n{{{json}}}"));
        assert_eq!(world.scan(CONTENT).await, (verdict, None), "{json}");
    }
}

#[tokio::test(start_paused = true)]
async fn rspamd_gets_the_envelope_and_changes_the_header() {
    let world = World::with(Protocol::Rspamd).await;
    world.serve("it", async |mut peer| {
        let request = read_through(&mut peer, ".body\r\n").await;
        let envelope = "IP: 192.0.2.7\r\nHelo: a.example\r\nFrom: ann@a.example\r\nUser: ann@a.example\r\n\
            Rcpt: bob@b.example\r\nRcpt: eve@b.example\r\n\r\n";
        assert!(request.ends_with(&format!("{envelope}{TRACE}{CONTENT}")), "{request}");
        let json = r#"{"action": "no action", "score": 0, "milter": {"remove_headers": {"x-old": 0},
            "add_headers": {"A": {"value": "a", "order": 0}, "B": [{"value": "b", "order": -1}], "C": "c"}}}"#;
        let reply = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{json}", json.len());
        peer.write_all(reply.as_bytes()).await.unwrap();
        std::future::pending().await
    });
    let outcome = world.scan_as(CONTENT, true).await;
    let expected = format!("{TRACE}A: a\r\nSubject: one\r\n two\r\nB: b\r\nC: c\r\n\r\n.body\r\n");
    assert_eq!(world.replacement(&outcome).await, Some(expected));
}
