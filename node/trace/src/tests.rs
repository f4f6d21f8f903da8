//! From log lines to the result of a search, on nodes with disks in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_types::tenants::Holdings;
use admin_types::trace::{Trace, TraceSearch, TracedMessage};
use async_trait::async_trait;
use bytes::Bytes;
use core_types::{Clock, Disk, NodeId, OpenMode, UnixMillis};
use platform::{FaultyDisk, InlinePool, ManualClock};
use tracing::{Dispatch, info};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{EnvFilter, Layer};
use transport::{CallError, Class, Protocol, Rpc, Service, ServiceId};

use crate::files::{self, DAY_MILLIS, REFUSAL_BYTES_MAX};
use crate::recorder::Stream;
use crate::store::{Request, Response, TraceProtocol};
use crate::{Member, Query, Recorder, Store, TenantView, search};

const QUEUE_ID: &str = "0123456789abcdef0123456789ab0001";

struct Node {
    log: Dispatch,
    store: Arc<Store>,
    disk: FaultyDisk,
    clock: Arc<ManualClock>,
}

impl Node {
    fn new() -> Self {
        let clock = ManualClock::new(UnixMillis(1_000_000_000_000));
        Self::on(FaultyDisk::new(), Arc::new(clock))
    }

    /// A node whose log is switched off.
    fn on(disk: FaultyDisk, clock: Arc<ManualClock>) -> Self {
        // With a single subscriber, a test in another thread that reaches a log line first would switch it off.
        let _second = Dispatch::new(tracing_subscriber::registry());
        let lines = tracing_subscriber::fmt::layer().with_filter(EnvFilter::new("off"));
        let layers = tracing_subscriber::registry().with(lines);
        let log = Dispatch::new(layers.with(Recorder::default().layer()));
        let recorder = tracing::dispatcher::with_default(&log, Recorder::installed).unwrap();
        let (pool, time) = (Arc::new(InlinePool), Arc::<ManualClock>::clone(&clock));
        let store = Arc::new(Store::new(recorder, Arc::new(disk.clone()), pool, time));
        Self {
            log,
            store,
            disk,
            clock,
        }
    }

    fn restart(&self) -> Self {
        self.disk.kill();
        Self::on(self.disk.clone(), Arc::clone(&self.clock))
    }

    /// Logs a second later.
    async fn logs(&self, lines: impl FnOnce()) {
        self.clock.advance(1000);
        tracing::dispatcher::with_default(&self.log, lines);
        self.store.flush().await;
    }

    async fn blobs(&self, search: TraceSearch) -> Vec<String> {
        let trace = Cluster(vec![Ok(self)]).search(search).await;
        let blob = |message: &TracedMessage| message.events[0].field("blob").unwrap_or("-").to_owned();
        trace.messages.iter().map(blob).collect()
    }

    fn dropped(&self) -> u64 {
        self.store.recorder().metrics().counts().dropped_events
    }
}

/// Searches run on the first node.
struct Cluster<'a>(Vec<Result<&'a Node, CallError>>);

impl Cluster<'_> {
    async fn search(&self, request: TraceSearch) -> Trace {
        let own = self.0[0].as_ref().unwrap();
        let stores = self
            .0
            .iter()
            .map(|node| node.clone().map(|node| Arc::clone(&node.store)));
        let network = Network((1..).map(NodeId).zip(stores).collect());
        let members = network.0.keys().map(|node| Member {
            node: *node,
            name: format!("mx{node}"),
            site: "berlin".to_owned(),
        });
        let query = Query::parse(&request, own.clock.now()).unwrap();
        search(&own.store, &network, members.collect(), query, request.limit).await
    }
}

struct Network(BTreeMap<NodeId, Result<Arc<Store>, CallError>>);

#[async_trait]
impl Rpc for Network {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    async fn call(&self, to: NodeId, _: Class, _: ServiceId, request: Bytes, _: Duration) -> Result<Bytes, CallError> {
        let store = self.0[&to].clone()?;
        Ok(store.serve(self.node(), request).await.unwrap())
    }

    fn is_reachable(&self, _: NodeId) -> bool {
        true
    }
}

/// The other node runs version 0.12, and takes this long for each request.
struct OldNetwork(Network, Duration);

#[async_trait]
impl Rpc for OldNetwork {
    fn node(&self) -> NodeId {
        self.0.node()
    }

    async fn call(
        &self,
        to: NodeId,
        class: Class,
        id: ServiceId,
        request: Bytes,
        time: Duration,
    ) -> Result<Bytes, CallError> {
        tokio::time::sleep(self.1).await;
        match TraceProtocol::decode_request(&request).unwrap() {
            Request::FindWithin { .. } => Err(CallError::Refused("malformed: unknown variant".to_owned())),
            _ => self.0.call(to, class, id, request, time).await,
        }
    }

    fn is_reachable(&self, _: NodeId) -> bool {
        true
    }
}

fn by(key: &str, value: &str) -> TraceSearch {
    serde_json::from_value(serde_json::json!({ key: value })).unwrap()
}

fn accepted(blob: &str, sender: &str, recipient: &str) {
    let message_id = format!("<{blob}@Client.example>");
    info!(event = "accepted", blob, sender, recipient, message_id, "message taken");
}

fn refused(recipient: &str, reply: &str) {
    let (client, sender) = ("192.0.2.1", "spam@x.example");
    info!(
        protocol = "smtp",
        client,
        command = "RCPT",
        sender,
        recipient,
        code = 550,
        reply,
        "refused"
    );
}

fn steps(message: &TracedMessage) -> Vec<String> {
    let events = message.events.iter();
    events.map(|event| format!("{} {}", event.node, event.event)).collect()
}

#[tokio::test(start_paused = true)]
async fn any_key_finds_the_whole_way_and_the_report() {
    let [one, two, three] = [(); 3].map(|()| Node::new());
    // The clock of the accepting node is ahead.
    one.clock.advance(60_000);
    one.logs(|| {
        accepted("other", "bob@b.example", "eve@a.example");
        accepted("m", "ann@a.example", "all@a.example");
        info!(event = "expanded", blob = "m", targets = "x@a.example, cid@c.example");
    })
    .await;
    for attempt in 1..=3 {
        two.logs(|| info!(event = "deferred", blob = "m", queue_id = QUEUE_ID, attempt))
            .await;
    }
    two.logs(|| {
        info!(event = "created", blob = "dsn", parent = "m", sender = "");
        info!(event = "bounced", blob = "m", queue_id = QUEUE_ID);
    })
    .await;
    three
        .logs(|| info!(event = "delivered", blob = "dsn", recipient = "owner@a.example"))
        .await;
    let cluster = Cluster(vec![Ok(&one), Ok(&two), Ok(&three)]);
    for (key, value) in [
        ("from", "ann@a.example"),
        ("from", "<>"),
        ("to", "cid@c.example"),
        ("to", "owner@a.example"),
        ("message_id", "m@client.example"),
        ("queue_id", "250 2.0.0 queued as 0123456789ABCDEF0123456789AB0000"),
        ("queue_id", "01234567"),
    ] {
        let trace = cluster.search(by(key, value)).await;
        let [message] = trace.messages.as_slice() else {
            panic!("{key} {value}: {trace:?}");
        };
        let expected = ["mx1 accepted", "mx1 expanded", "mx2 deferred", "mx2 bounced"];
        assert_eq!(steps(message), expected, "{key} {value}");
        assert_eq!(message.events[2].field("attempt"), Some("3"));
        assert_eq!(message.sender.as_deref(), Some("ann@a.example"));
        let reports: Vec<_> = message.derived.iter().map(steps).collect();
        assert_eq!(reports, [["mx2 created", "mx3 delivered"]], "{key} {value}");
        assert!(!trace.truncated && trace.incomplete.is_empty(), "{trace:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn keys_are_read_as_people_type_them() {
    let node = Node::new();
    node.logs(|| accepted("a", "Ann.Lee@xn--bcher-kva.example", "J\u{d6}RG@b.example"))
        .await;
    node.logs(|| accepted("b", "joann.lee@sub.b.example", "\"ken..ji.\"@c.example"))
        .await;
    node.logs(|| refused("No Body@B\u{fc}cher", "501 5.1.3")).await;
    for (key, value, expected) in [
        ("from", "ANN.LEE@B\u{fc}cher.example", "a"),
        ("from", "\u{feff}Ann Lee <ann.lee@xn--bcher-kva.example>\r", "a"),
        ("from", "b\u{fc}cher.example", "a"),
        ("from", "ann.lee", "a"),
        ("from", "ann.lee@", "a"),
        ("from", "*@SUB.b.example", "b"),
        ("from", "@b.example", ""),
        ("from", "<>", ""),
        ("to", "mailto:j\u{f6}rg@b.example", "a"),
        ("to", "\"ken..ji.\"@c.example", "b"),
        ("to", "no body@b\u{fc}cher", "-"),
        ("message_id", "Message-Id: <A@CLIENT.example>", "a"),
        ("message_id", "b@client.example", "b"),
        ("message_id", "client.example", ""),
        ("since", "1s", "-b"),
        ("since", "2001-09-09", "-ba"),
    ] {
        assert_eq!(node.blobs(by(key, value)).await.concat(), expected, "{key} {value}");
    }
    let both = TraceSearch {
        to: Some("c.example".to_owned()),
        ..by("from", "ann.lee")
    };
    assert!(node.blobs(both).await.is_empty());
}

#[test]
fn a_bad_key_is_named() {
    let long = "x".repeat(999);
    for (key, value) in [
        ("from", ""),
        ("from", "ann*"),
        ("to", "@"),
        ("to", long.as_str()),
        ("message_id", "<>"),
        ("queue_id", "0123456"),
        ("queue_id", "4XyZ1234abcd"),
        ("since", "soon"),
        ("since", "2001-09-10"),
    ] {
        let error = Query::parse(&by(key, value), UnixMillis(1_000_000_000_000)).unwrap_err();
        assert!(error.starts_with(&format!("--{}", key.replace('_', "-"))), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_result_is_cut_at_its_limit_and_names_missing_nodes() {
    let node = Node::new();
    for blob in ["a", "b", "c"] {
        node.logs(|| accepted(blob, "ann@a.example", "bob@b.example")).await;
    }
    let old = CallError::Refused("unsupported by node 2".to_owned());
    let cluster = Cluster(vec![Ok(&node), Err(old), Err(CallError::TooLarge(1))]);
    for (limit, expected, truncated) in [(1, "c", true), (2, "cb", true), (3, "cba", false)] {
        let search = TraceSearch {
            limit: Some(limit),
            ..TraceSearch::default()
        };
        assert_eq!(node.blobs(search.clone()).await.concat(), expected);
        let trace = cluster.search(search).await;
        assert_eq!((trace.messages.len(), trace.truncated), (limit, truncated));
        let [old, down] = trace.incomplete.as_slice() else {
            panic!("{trace:?}");
        };
        assert!(old.node == "mx2" && old.reason.contains("too old"), "{old:?}");
        assert!(
            down.node == "mx3" && down.reason.contains("does not answer"),
            "{down:?}"
        );
    }
}

/// What a tenant with forty domains finds on node 2, as blobs, and the reasons why that may not be all.
async fn tenant_search(rpc: &dyn Rpc, search: TraceSearch) -> (String, Vec<String>) {
    let names = (0..40).map(|number| format!("d{number}.example"));
    let own = Holdings(
        names
            .chain(["xn--bcher-kva.example".to_owned()])
            .map(|name| (name, 0))
            .collect(),
    );
    let (asked, local) = (Node::new(), std::collections::BTreeSet::new());
    let member = Member {
        node: NodeId(2),
        name: "mx2".to_owned(),
        site: "berlin".to_owned(),
    };
    let query = Query::parse(&search, asked.clock.now()).unwrap();
    let view = TenantView { own, local };
    let trace = view.search(&asked.store, rpc, vec![member], query, None).await;
    let blobs = trace.messages.iter().map(|it| it.events[0].field("blob").unwrap());
    (
        blobs.collect(),
        trace.incomplete.into_iter().map(|it| it.reason).collect(),
    )
}

#[tokio::test(start_paused = true)]
async fn busy_neighbours_hide_no_message_of_a_tenant() {
    let node = Node::new();
    let (user, news, friend) = ("ann@d9.example", "news@big.example", "friend@far.example");
    node.logs(|| accepted("a", news, "Bob@D39.example")).await;
    node.logs(|| accepted("b", news, "eve@b\u{fc}cher.example")).await;
    node.logs(|| info!(event = "accepted", blob = "c", user, sender = user, recipient = friend))
        .await;
    for batch in 0..21 {
        let blob = |number| format!("other-{batch}-{number}");
        node.logs(|| (0..100).for_each(|number| accepted(&blob(number), news, friend)))
            .await;
    }
    let network = || Network(BTreeMap::from([(NodeId(2), Ok(Arc::clone(&node.store)))]));
    let networks: [&dyn Rpc; 2] = [&network(), &OldNetwork(network(), Duration::ZERO)];
    for rpc in networks {
        for (search, expected) in [
            (TraceSearch::default(), "cba"),
            (by("from", news), "ba"),
            (by("to", friend), "c"),
            (by("to", "bob"), "a"),
            (by("message_id", "a@client.example"), "a"),
        ] {
            assert_eq!(tenant_search(rpc, search).await, (expected.to_owned(), Vec::new()));
        }
    }
    let slow = OldNetwork(network(), Duration::from_secs(1));
    let (_, reasons) = tenant_search(&slow, TraceSearch::default()).await;
    assert!(reasons.concat().contains("so many domains"), "{reasons:?}");

    // Nor does a flood to others that forges the tenant's address.
    node.logs(|| (0..200).for_each(|number| accepted(&format!("forged-{number}"), user, friend)))
        .await;
    assert_eq!(tenant_search(&network(), TraceSearch::default()).await.0, "cba");
}

#[tokio::test(start_paused = true)]
async fn a_torn_write_costs_one_event_and_deleted_files_are_replaced() {
    let node = Node::new();
    node.logs(|| accepted("a", "", "")).await;
    node.logs(|| accepted("b", "", "")).await;
    let path = node.disk.paths().remove(0);
    let file = node.disk.open(&path, OpenMode::Write).unwrap();
    file.set_len(file.len().unwrap() - 10).unwrap();
    let node = node.restart();
    node.logs(|| accepted("c", "", "")).await;
    assert_eq!(node.blobs(TraceSearch::default()).await, ["c", "a"]);
    node.disk.remove_dir_all("trace").unwrap();
    node.logs(|| accepted("d", "", "")).await;
    assert_eq!(node.blobs(TraceSearch::default()).await, ["d"]);
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_file_is_reported_and_the_others_are_searched() {
    let node = Node::new();
    node.logs(|| accepted("a", "", "")).await;
    node.clock.advance(DAY_MILLIS);
    node.logs(|| accepted("b", "", "")).await;
    node.disk.make_unreadable(&node.disk.paths()[1]);
    node.logs(|| accepted("c", "", "")).await;
    assert_eq!(node.blobs(TraceSearch::default()).await, ["c", "a"]);
    let trace = Cluster(vec![Ok(&node)]).search(TraceSearch::default()).await;
    assert!(trace.incomplete[0].reason.contains("cannot read"), "{trace:?}");
}

#[tokio::test(start_paused = true)]
async fn the_worker_writes_events_and_removes_them_after_thirty_days() {
    let node = Node::new();
    let workers = worker::Workers::default();
    tokio::spawn(Arc::clone(&node.store).run(workers.register("trace")));
    tokio::time::sleep(Duration::from_secs(1)).await;
    tracing::dispatcher::with_default(&node.log, || accepted("a", "", ""));
    tokio::time::sleep(Duration::from_secs(1)).await;
    for (days, files) in [(0, 1), (30, 1), (2, 0)] {
        assert_eq!(node.disk.paths().len(), 1);
        node.clock.advance(days * DAY_MILLIS);
        tokio::time::sleep(Duration::from_secs(3601)).await;
        assert_eq!(node.disk.paths().len(), files, "after {days} more days");
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_refusals_displaces_only_refusals() {
    let node = Node::new();
    node.logs(|| {
        let reply = "x".repeat(8000);
        (0..2100).for_each(|_| refused("nobody@a.example", &reply));
        accepted("a", "ann@a.example", "");
        assert!(node.dropped() > 0, "the buffer is bounded");
        assert_eq!(node.store.recorder().take()[&Stream::Mail].events.len(), 1);
        accepted("a", "ann@a.example", "");
    })
    .await;
    let junk = [vec![b' '; 1 << 20], vec![b'\n']].concat();
    for _ in 0..40 {
        files::append(&node.disk, Stream::Refusals, &junk, node.clock.now()).unwrap();
    }
    let used = node.disk.used_bytes();
    assert!((REFUSAL_BYTES_MAX / 2..=REFUSAL_BYTES_MAX).contains(&used), "{used}");
    let fetch = Request::Fetch {
        blobs: vec!["a".to_owned()],
    };
    assert_eq!(node.store.answer(fetch).await.lines.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_nearly_full_disk_is_left_to_mail() {
    let node = Node::new();
    node.disk.set_capacity(Some(100 << 20));
    node.logs(|| accepted("a", "", "")).await;
    assert_eq!((node.dropped(), node.disk.used_bytes()), (1, 0));
    let trace = Cluster(vec![Ok(&node)]).search(TraceSearch::default()).await;
    assert!(trace.incomplete[0].reason.contains("nearly full"), "{trace:?}");
    node.disk.set_capacity(None);
    node.logs(|| accepted("b", "", "")).await;
    assert_eq!(node.blobs(TraceSearch::default()).await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn log_lines_are_counted() {
    let node = Node::new();
    node.logs(|| {
        let (protocol, client, blob) = ("lmtp", "192.0.2.1", "a");
        for recipient_number in [1, 2] {
            info!(
                event = "accepted",
                blob,
                protocol,
                client,
                recipient_number,
                size = 700,
                duration_ms = 250
            );
        }
        info!(event = "delivered", blob);
        info!(event = "relayed", blob, delay_ms = 90_000);
        info!(protocol = "imap", client, outcome = "throttled", "login failed");
        info!(protocol = "imap", client, outcome = "ok", "mailbox deleted");
        info!(protocol, client, command = "other", code = 421, "refused");
    })
    .await;
    let metrics = node.store.recorder().metrics();
    let counts = metrics.counts();
    let labels = |first: &str, second: &str| (first.to_owned(), second.to_owned());
    assert_eq!(counts.accepted["lmtp"], (1, 700));
    assert_eq!((counts.recipients["delivered"], counts.recipients["relayed"]), (1, 1));
    assert_eq!(counts.logins[&labels("imap", "throttled")], 1);
    assert_eq!(counts.logins[&labels("imap", "ok")], 0);
    assert_eq!(counts.refusals[&labels("lmtp", "temporary")], 1);
    let (mut registry, mut text) = (prometheus_client::registry::Registry::default(), String::new());
    registry.register("accept", "", metrics.accept_duration.clone());
    registry.register("local", "", metrics.local_delay.clone());
    registry.register("relay", "", metrics.relay_delay.clone());
    prometheus_client::encoding::prometheus_text::encode(&mut text, &registry).unwrap();
    for sample in ["accept_sum 0.25", "accept_count 1", "local_count 0", "relay_sum 90"] {
        assert!(text.contains(sample), "{sample}: {text}");
    }
    assert_eq!(node.blobs(TraceSearch::default()).await, ["a"]);
}

#[test]
fn formats_do_not_change() {
    let fixtures = fixtures::v3!();
    fixtures.check::<Request>("request", 1);
    fixtures.check::<Response>("response", 1);
    let line = r#"{"time":7,"event":"relayed","blob":"a","sender":""}"#;
    let event = crate::store::decode(line).unwrap();
    assert_eq!((event.time, event.field("sender")), (7, Some("")));
    assert_eq!(serde_json::to_string(&event).unwrap(), line);
}
