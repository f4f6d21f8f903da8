//! Which requests a command sends, seen by a stand-in for the admin socket.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::sync::mpsc;

use admin_api as api;
use admin_client::Exit;
use ctl::Cli;
use serde_json::{Value, json};

/// Runs a command against a cluster whose node 3 is named `mx3`. Returns its result and its requests.
async fn run(line: &str) -> (Result<(), Exit>, Vec<String>) {
    let dir = tempfile::tempdir().unwrap();
    let listener = UnixListener::bind(dir.path().join(admin_client::SOCKET)).unwrap();
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            if let Some(request) = head.first().and_then(|line| line.strip_suffix(" HTTP/1.1")) {
                let body = answer(request).to_string();
                sender.send(request.to_owned()).unwrap();
                write!(
                    stream,
                    "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
                    body.len()
                )
                .unwrap();
            }
        }
    });
    let mut cli = Cli::from_args(line.split(' ')).unwrap();
    cli.dir = dir.path().to_owned();
    let result = ctl::run(cli).await.map(|_| ()).map_err(|failure| failure.exit);
    (result, requests.try_iter().collect())
}

fn answer(request: &str) -> Value {
    match request {
        "GET /v1/status" => json!({
            "health": "ok", "node": 1, "cluster": "c", "version": "1", "groups": [], "queue": 0, "checks": [],
            "blobs": api::BlobStatus::default(), "disk": api::DiskStatus::default(),
            "nodes": [{"node": 3, "name": "mx3", "site": "s", "address": "", "state": "connected", "duty": "active"}],
        }),
        "GET /v1/nodes/3/departure" => json!(api::Departure::default()),
        _ => json!({"token": "t", "valid_seconds": 900}),
    }
}

#[tokio::test]
async fn a_dry_run_of_node_replace_creates_no_token() {
    let (result, requests) = run("everpost node replace 3 --dry-run").await;
    assert_eq!(result, Ok(()));
    assert_eq!(requests, ["GET /v1/nodes/3/departure"]);
    let (_, requests) = run("everpost node replace 3").await;
    assert_eq!(requests.last().unwrap(), "POST /v1/nodes");
}

#[tokio::test]
async fn a_node_is_found_by_its_name() {
    let (result, requests) = run("everpost node drain mx3 --dry-run").await;
    assert_eq!(result, Ok(()));
    assert_eq!(requests, ["GET /v1/status", "GET /v1/nodes/3/departure"]);
    assert_eq!(run("everpost node drain mx9").await.0, Err(Exit::NoSuchObject));
}
