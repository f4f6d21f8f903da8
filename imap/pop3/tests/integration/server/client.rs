//! A POP3 client on an in-memory connection to a session.

use std::sync::Arc;

use listener::{BoxStream, Connection, Limiter, ServerTls, Shutdown};
use pop3::{Context, serve};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;

/// A connection's server side, as one test wants it.
pub(crate) struct Setup {
    pub(crate) plain_login: bool,
    /// TLS has begun with the first octet.
    pub(crate) secure: bool,
    pub(crate) tls: Option<Arc<ServerTls>>,
    pub(crate) shutdown: Shutdown,
    /// Octets that fit between client and server.
    pub(crate) room: usize,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            plain_login: true,
            secure: false,
            tls: None,
            shutdown: Shutdown::never(),
            room: 4096,
        }
    }
}

pub(crate) struct Client {
    pub(crate) stream: BoxStream,
    pub(crate) pending: Vec<u8>,
    pub(crate) server: JoinHandle<()>,
}

pub(crate) fn connection(setup: Setup, stream: BoxStream) -> Connection {
    let peer = "192.0.2.1:4711".parse().unwrap();
    Connection {
        stream,
        peer,
        secure: setup.secure,
        tls: setup.tls,
        plain_login: setup.plain_login,
        shutdown: setup.shutdown,
        permit: Limiter::new(1000, 1000).admit(peer.ip()).unwrap(),
    }
}

impl Client {
    pub(crate) fn connect(context: &Context, setup: Setup) -> Self {
        let (client, server) = tokio::io::duplex(setup.room);
        let connection = connection(setup, Box::new(server));
        Self {
            stream: Box::new(client),
            pending: Vec::new(),
            server: tokio::spawn(serve(connection, context.clone())),
        }
    }

    pub(crate) async fn greeted(context: &Context, setup: Setup) -> Self {
        let mut client = Self::connect(context, setup);
        assert_eq!(client.line().await, "+OK mail.example.test POP3 ready");
        client
    }

    pub(crate) async fn logged_in(context: &Context, user: u32) -> Self {
        let mut client = Self::greeted(context, Setup::default()).await;
        client.log_in(user).await;
        client
    }

    pub(crate) async fn log_in(&mut self, user: u32) {
        assert_eq!(self.ask(&format!("USER user{user}@example.test")).await, "+OK");
        let reply = self.ask("PASS secret").await;
        assert!(reply.starts_with("+OK "), "{reply}");
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    /// Sends a command and reads the first line of its answer.
    pub(crate) async fn ask(&mut self, command: &str) -> String {
        self.send(format!("{command}\r\n").as_bytes()).await;
        self.line().await
    }

    /// The octets up to and with `end`.
    pub(crate) async fn until(&mut self, end: &[u8]) -> Vec<u8> {
        let mut searched = 0_usize;
        loop {
            let from = searched.saturating_sub(end.len());
            if let Some(at) = self.pending[from..].windows(end.len()).position(|window| window == end) {
                let rest = self.pending.split_off(from + at + end.len());
                return std::mem::replace(&mut self.pending, rest);
            }
            searched = self.pending.len();
            let count = self.stream.read_buf(&mut self.pending).await.unwrap();
            assert!(count > 0, "closed after {:?}", String::from_utf8_lossy(&self.pending));
        }
    }

    pub(crate) async fn line(&mut self) -> String {
        let line = String::from_utf8(self.until(b"\r\n").await).unwrap();
        line.trim_end().to_owned()
    }

    /// The lines of a listing, behind its first line.
    pub(crate) async fn listing(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        loop {
            match self.line().await.as_str() {
                "." => return lines,
                line => lines.push(line.to_owned()),
            }
        }
    }

    /// A message as the client has it in the end, behind the first line of the answer.
    pub(crate) async fn message(&mut self) -> Vec<u8> {
        // An empty message ends with the answer's own line end in front.
        let sent = self.until(b"\r\n.\r\n").await;
        let body = sent.strip_suffix(b".\r\n").unwrap();
        let lines = body.split_inclusive(|byte| *byte == b'\n');
        lines
            .flat_map(|line| line.strip_prefix(b".").unwrap_or(line))
            .copied()
            .collect()
    }

    /// What comes until the server closes.
    pub(crate) async fn rest(mut self) -> String {
        let _ = self.stream.read_to_end(&mut self.pending).await;
        self.server.await.unwrap();
        String::from_utf8(self.pending).unwrap()
    }

    /// Goes away without a word.
    pub(crate) async fn drop_connection(self) {
        drop(self.stream);
        self.server.await.unwrap();
    }

    pub(crate) async fn quit(mut self) -> String {
        self.send(b"QUIT\r\n").await;
        self.rest().await
    }
}
