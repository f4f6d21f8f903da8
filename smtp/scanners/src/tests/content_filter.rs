//! Content filters and their return path.

use super::*;

const RETURN: &str = "127.0.0.1:10025";
const NOT_RETURNED: &str =
    "the filter must send mail back to port 10025 before it replies, but it only replied: queued";
const BOTH: &[&str] = &["bob@b.example", "eve@b.example"];

async fn say(peer: &mut Peer, text: &str) {
    peer.write_all(format!("{text}\r\n").as_bytes()).await.unwrap();
}

/// A connection to the return path, after EHLO.
async fn connect(sockets: &FakeSockets) -> Option<Peer> {
    let (ours, theirs) = duplex(4096);
    sockets.listeners.lock()[&RETURN.parse().unwrap()].send(theirs).ok()?;
    let mut peer = BufReader::new(ours);
    read_through(&mut peer, "\n").await;
    say(&mut peer, "EHLO filter").await;
    while !read_through(&mut peer, "\n").await.starts_with("250 ") {}
    Some(peer)
}

/// Sends dot-stuffed data, and returns the code of the last reply.
async fn send(peer: &mut Peer, parameters: &str, recipients: &[&str], data: &str) -> String {
    let mut lines = vec![format!("MAIL FROM:<ann@a.example>{parameters}")];
    lines.extend(recipients.iter().map(|to| format!("RCPT TO:<{to}>")));
    lines.extend(["DATA".to_owned(), format!("{data}.")]);
    let mut reply = String::new();
    for line in lines {
        say(peer, &line).await;
        reply = read_through(peer, "\n").await;
    }
    reply[..3].to_owned()
}

/// A filter that gives its commands and data to `act`, which returns the reply to the end of data.
fn filter<F>(world: &World, act: impl Fn(Peer, String, String) -> F + Clone + Send + Sync + 'static)
where
    F: Future<Output = &'static str> + Send,
{
    let sockets = Arc::clone(&world.sockets);
    world.serve("it", move |mut peer| {
        let (sockets, act) = (Arc::clone(&sockets), act.clone());
        async move {
            say(&mut peer, "220 filter").await;
            let mut commands = read_through(&mut peer, "\n").await;
            let mut reply = "250-filter\r\n250-DSN\r\n250 XFORWARD ADDR SOURCE";
            while !commands.ends_with("DATA\r\n") {
                say(&mut peer, reply).await;
                commands += &read_through(&mut peer, "\n").await;
                reply = "250 ok";
            }
            say(&mut peer, "354 go").await;
            let data = read_through(&mut peer, "\r\n.\r\n").await;
            let data = data.strip_suffix(".\r\n").unwrap().to_owned();
            let reply = act(connect(&sockets).await.unwrap(), commands, data).await;
            say(&mut peer, reply).await;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn the_returned_message_replaces_ours_below_our_trace_fields() {
    const ADDED: &str = "X-Spam-Status: Yes, score=12 required=6\r\nReceived: by filter\r\n";
    let world = World::with(Protocol::Smtp).await;
    filter(&world, async |mut back, commands, data| {
        assert!(commands.starts_with("EHLO mx.example\r\nXFORWARD ADDR=192.0.2.7 SOURCE=REMOTE\r\nMAIL FROM:<ann@"));
        assert!(
            commands.ends_with("RCPT TO:<eve@b.example> NOTIFY=NEVER\r\nDATA\r\n") && !data.contains("Return-Path")
        );
        for to in BOTH {
            assert_eq!(send(&mut back, "", &[to], &format!("{ADDED}{data}")).await, "250");
        }
        "250 ok"
    });
    let content = large(100_000);
    let expected = (Verdict::Score(10.0), Some(format!("{TRACE}{ADDED}{content}")));
    let (first, second) = tokio::join!(world.scan(&content), world.scan(CONTENT));
    assert!(first == expected);
    assert_eq!(second.1, Some(format!("{TRACE}{ADDED}{CONTENT}")));
    assert!(connect(&world.sockets).await.is_none(), "it listens only during scans");
}

#[tokio::test(start_paused = true)]
async fn a_filter_may_replace_the_header_if_it_keeps_the_envelope_id() {
    let world = World::with(Protocol::Lmtp).await;
    filter(&world, async |mut back, commands, _| {
        assert!(commands.starts_with("LHLO "));
        let id = &commands[commands.find(" ENVID=").unwrap()..][..39];
        send(&mut back, id, BOTH, "Subject: defanged\r\n").await;
        "250 ok\r\n250 ok"
    });
    let expected = format!("{TRACE}Subject: defanged\r\n");
    assert_eq!(world.scan(CONTENT).await, (Verdict::Clean, Some(expected)));
}

#[tokio::test(start_paused = true)]
async fn the_return_path_takes_nothing_but_a_message_that_is_being_scanned() {
    let world = World::with(Protocol::Smtp).await;
    let (sender, mut kept) = mpsc::unbounded_channel();
    filter(&world, move |mut back, _, data| {
        let sender = sender.clone();
        async move {
            let wrong = data.replacen("Scan: ", "Scan: 0", 1);
            assert_eq!(
                send(&mut back, "", &["x@c.example"], "Subject: relay\r\n\r\n").await,
                "550"
            );
            assert_eq!(send(&mut back, " ENVID=1", BOTH, &wrong).await, "451");
            sender.send((back, data)).unwrap();
            "250 queued"
        }
    });
    assert_eq!(
        world.scan(CONTENT).await,
        (Verdict::Defer(NOT_RETURNED.to_owned()), None)
    );
    assert_eq!(world.manager.scanners().checks().len(), 1);
    let (mut back, data) = kept.recv().await.unwrap();
    assert_eq!(send(&mut back, "", BOTH, &data).await, "451");
}

#[tokio::test(start_paused = true)]
async fn the_replies_of_a_filter_become_verdicts() {
    let world = World::with(Protocol::Smtp).await;
    let text = |text: &str| text.to_owned();
    let some = "the filter passed the message for only some recipients";
    for (returned, reply, verdict) in [
        (
            0,
            "250 2.7.0 Ok, discarded, id=1 - INFECTED: Eicar",
            Verdict::Virus(text("Eicar")),
        ),
        (0, "554 5.7.0 BANNED: a.exe", Verdict::Reject(text("BANNED: a.exe"))),
        (0, "552 5.3.4 too big", Verdict::TooLarge),
        (
            0,
            "250 2.7.0 Ok, discarded",
            Verdict::Discard(text("the filter did not return the message: Ok, discarded")),
        ),
        (1, "250 ok", Verdict::Hold(text(some))),
        (
            2,
            "451 4.5.0 broken",
            Verdict::Defer(text("the scanner reports an error: 451 broken")),
        ),
    ] {
        filter(&world, move |mut back, _, data| async move {
            if returned > 0 {
                send(&mut back, "", &BOTH[..returned], &data).await;
            }
            reply
        });
        assert_eq!(world.scan(CONTENT).await, (verdict, None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_scan_waits_a_while_for_a_return_address_that_is_in_use() {
    let world = World::with(Protocol::Smtp).await;
    filter(&world, async |mut back, _, data| {
        send(&mut back, "", BOTH, &data).await;
        "250 ok"
    });
    let other = world.sockets.listen(RETURN.parse().unwrap()).await.unwrap();
    assert!(matches!(world.verdict().await, Verdict::Defer(text) if text.starts_with("cannot listen on port 10025")));
    let release = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        drop(other);
    };
    assert_eq!(tokio::join!(world.verdict(), release).0, Verdict::Clean);
}

#[tokio::test(start_paused = true)]
async fn a_filter_that_returns_nothing_fails_the_test() {
    let world = World::new().await;
    filter(&world, async |_, _, _| "250 queued");
    let error = world.manager.scanners().test(&policy::definition(Protocol::Smtp)).await;
    assert_eq!(error.unwrap_err(), NOT_RETURNED);
}

#[tokio::test(start_paused = true)]
async fn idle_connections_to_the_return_path_do_not_lock_the_filter_out() {
    let world = World::with(Protocol::Smtp).await;
    let sockets = Arc::clone(&world.sockets);
    filter(&world, move |mut oldest, _, data| {
        let sockets = Arc::clone(&sockets);
        async move {
            let mut idle = Vec::new();
            for _ in 0..130 {
                idle.push(connect(&sockets).await.unwrap());
            }
            assert_eq!(read_through(&mut oldest, "\n").await, "");
            send(idle.last_mut().unwrap(), "", BOTH, &data).await;
            "250 ok"
        }
    });
    assert_eq!(world.verdict().await, Verdict::Clean);
}
