//! A node in a process of its own, and raw requests to its HTTPS listeners.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(crate) const ADMIN: &str = "admin = 'HOST:8443'\n";

pub(crate) struct Server {
    folder: TempDir,
    /// A loopback address of its own, so that tests do not compete for ports.
    pub(crate) host: Ipv4Addr,
    process: Option<Child>,
    pub(crate) token: String,
}

impl Server {
    pub(crate) fn new() -> Self {
        Self::with(ADMIN)
    }

    /// A cluster of one node with these lines in `[listen]`, and an owner's token.
    pub(crate) fn with(listen: &str) -> Self {
        let mut server = Self::start(listen, &["cluster", "init", "--mailbox-groups", "1"]);
        server.command(&["admin", "add", "anna"]);
        let issued = server.command(&["token", "add", "test", "--admin", "anna"]);
        server.token = issued["secret"].as_str().unwrap().to_owned();
        server
    }

    /// Adds a second voter, and kills it.
    pub(crate) fn lose_quorum(&self) {
        let added = self.command(&["node", "add", "node-2"]);
        let _second = Self::start(ADMIN, &["node", "join", "--token", added["token"].as_str().unwrap()]);
        self.wait_for(|group| group["voters"][1].is_u64());
        // The change of membership is committed before this is.
        self.command(&["domain", "add", "both.test"]);
    }

    fn start(listen: &str, initialize: &[&str]) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(2);
        let number = (std::process::id() & 0xffff) << 8 | COUNT.fetch_add(1, Ordering::Relaxed);
        let mut server = Self {
            folder: tempfile::tempdir().unwrap(),
            host: Ipv4Addr::from(127 << 24 | number),
            process: None,
            token: String::new(),
        };
        let sections = format!("[listen]\ncluster = 'HOST:8433'\n{listen}\n[relay]\ndns = 'HOST:8053'");
        let (data, sections) = (server.path("data"), sections.replace("HOST", &server.host.to_string()));
        let config = format!("data_dir = {data:?}\nhostname = 'mx1.example.test'\n{sections}");
        fs::write(server.path("node.toml"), config).unwrap();
        server.command(initialize);
        let mut run = server.program(&["run"]);
        run.env(
            "EVERPOST_LOG__FILTER",
            "info,web=debug,admin=debug,login=debug,audit=debug",
        );
        server.process = Some(run.stderr(File::create(server.path("log")).unwrap()).spawn().unwrap());
        server.wait_for(|group| group["leader"].is_u64());
        server
    }

    /// Waits until a condition holds for the directory and the mailbox group.
    fn wait_for(&self, condition: impl Fn(&Value) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let output = self.program(&["status"]).output().unwrap();
            let status: Value = serde_json::from_slice(&output.stdout).unwrap();
            if condition(&status["groups"][0]) && condition(&status["groups"][1]) {
                return;
            }
            assert!(Instant::now() < deadline, "{status}\n{}", self.log());
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    fn program(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_everpost"));
        command
            .args(arguments)
            .args(["--json", "--config"])
            .arg(self.path("node.toml"));
        command
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Value {
        let output = self.program(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    /// The start of a request, without a length or the blank line.
    pub(crate) fn head(&self, line: &str) -> String {
        format!(
            "{line} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n",
            self.token
        )
    }

    #[track_caller]
    pub(crate) fn expect(&self, status: u16, line: &str, fields: &str, body: &str) -> String {
        let (head, length) = (self.head(line), body.len());
        let request = format!("{head}{fields}Connection: close\r\nContent-Length: {length}\r\n\r\n{body}");
        self.expect_raw(status, 8443, &request)
    }

    /// Returns all that the node sends until it closes the connection.
    #[track_caller]
    pub(crate) fn expect_raw(&self, status: u16, port: u16, request: &str) -> String {
        let mut response = Vec::new();
        let exchange = async {
            let connector = admin_client::tls::connector(Some(&self.path("data/mail.pem")), None).unwrap();
            let stream = TcpStream::connect((self.host, port)).await.unwrap();
            let mut stream = connector
                .connect("localhost".try_into().unwrap(), stream)
                .await
                .unwrap();
            // A node that refuses a request early resets the connection.
            let _ = stream.write_all(request.as_bytes()).await;
            let _ = stream.flush().await;
            let _ = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut response))
                .await
                .unwrap();
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.unwrap().block_on(exchange);
        let response = String::from_utf8_lossy(&response).into_owned();
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status} ")),
            "{request:.500}\n\n{response:.1000}"
        );
        response
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

const TIMEOUT: Duration = Duration::from_secs(120);
