//! A node that stops in order, of the real parts and on this machine's sockets.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use config::{Config, Listen, Log, PasswordHash, PlainLogin, Relay, Role};
use core_types::{Address, GroupId};
use mailstore::{DeliverTo, Delivered, EnvelopeFrom};
use node::{Node, commands};
use state::{DirectoryOp, Outcome};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// How long the other server looks at a message before it takes it.
const SCAN: Duration = Duration::from_millis(2500);

#[derive(Default)]
struct Other {
    /// Messages that it got whole.
    messages: AtomicU32,
    got: Notify,
}

impl Other {
    async fn serve(self: Arc<Self>, listener: TcpListener) {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let this = Arc::clone(&self);
            tokio::spawn(async move { this.session(stream).await });
        }
    }

    async fn session(&self, stream: TcpStream) -> Option<()> {
        let mut stream = BufReader::new(stream);
        stream.write_all(b"220 other.example\r\n").await.ok()?;
        let (mut line, mut is_data) = (String::new(), false);
        while stream.read_line(&mut line).await.ok()? > 0 {
            let reply: &[u8] = match line.trim_end() {
                "." if is_data => {
                    is_data = false;
                    self.messages.fetch_add(1, Ordering::SeqCst);
                    self.got.notify_one();
                    tokio::time::sleep(SCAN).await;
                    b"250 2.0.0 taken\r\n"
                }
                _ if is_data => b"",
                "DATA" => {
                    is_data = true;
                    b"354 go on\r\n"
                }
                _ => b"250 other.example\r\n",
            };
            stream.write_all(reply).await.ok()?;
            line.clear();
        }
        Some(())
    }
}

fn config(data_dir: &std::path::Path) -> Config {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    Config {
        data_dir: data_dir.to_owned(),
        hostname: "mx.example.test".to_owned(),
        roles: vec![Role::Store],
        failure_domain: None,
        listen: Listen {
            cluster: Some(any),
            ..Listen::default()
        },
        tls: None,
        plain_login: PlainLogin::Always,
        log: Log::default(),
        cache_mib: config::CACHE_MIB_DEFAULT,
        request_memory_mib: None,
        index_cache_mib: Some(1),
        index_engine: config::IndexEngine::default(),
        search_index: true,
        encryption_key_file: None,
        bootstrap: config::Bootstrap::default(),
        password: PasswordHash {
            memory_kib: 8,
            passes: 1,
        },
        uplinks: Vec::new(),
        relay: Relay {
            allow_private: true,
            ..Relay::default()
        },
    }
}

async fn send(node: &Node) {
    let store = node.store();
    let mut ingest = store.ingest();
    ingest.write(b"Subject: once\r\n\r\nbody\r\n").await.unwrap();
    let message = store.finish_ingest(ingest).await.unwrap();
    let address = Address::parse("a@one.example").unwrap();
    let to = DeliverTo {
        foreign: vec![address.clone()],
        address,
        accounts: Vec::new(),
        notify: 0,
        original: None,
    };
    let results = store.deliver(&message, &EnvelopeFrom::default(), &[to], false).await;
    assert!(matches!(&results[..], [Ok(Delivered::Queued(_))]), "{results:?}");
}

/// Runs in a process of its own. Other tests spawn children, and until its `exec` a child shares the file locks of this
/// process, so the node could find its data directory still locked when it starts again.
#[test]
fn what_another_server_takes_while_the_node_stops_is_not_sent_again() {
    const IS_CHILD: &str = "STOP_TEST_CHILD";
    if std::env::var_os(IS_CHILD).is_some() {
        return tokio::runtime::Runtime::new()
            .unwrap()
            .block_on(restart_during_a_delivery());
    }
    let name = "stop::what_another_server_takes_while_the_node_stops_is_not_sent_again";
    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", name]).env(IS_CHILD, "1").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && report.contains(" 1 passed"), "{output:?}");
}

async fn restart_during_a_delivery() {
    let directory = tempfile::tempdir().unwrap();
    let config = config(directory.path());
    commands::cluster_init(&config, "node-1", "site-1", 1).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let route = DirectoryOp::SetSetting {
        name: "route.*".to_owned(),
        value: Some(format!("smtp://{}", listener.local_addr().unwrap())),
    };
    let other = Arc::new(Other::default());
    tokio::spawn(Arc::clone(&other).serve(listener));

    let node = Node::start(config.clone()).await.unwrap();
    let set = node.store().directory().propose(route).await.unwrap();
    assert!(!matches!(set, Outcome::Refused(_)), "{set:?}");
    send(&node).await;
    tokio::time::timeout(Duration::from_secs(30), other.got.notified())
        .await
        .unwrap();
    node.stop().await;

    let node = Node::start(config).await.unwrap();
    let groups = node.store().groups().clone();
    groups.read_barrier(GroupId(1), Duration::from_secs(30)).await.unwrap();
    let queue = groups.query(GroupId(1), |view| state::mailbox::Reader::new(view).queue(None, 9));
    assert_eq!(queue.await.unwrap(), [], "its answer did not reach the group");
    assert_eq!(other.messages.load(Ordering::SeqCst), 1);
    node.stop().await;
}
