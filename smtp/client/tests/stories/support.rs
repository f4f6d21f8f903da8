//! A world of mail servers and DNS records in tables.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use core_types::{Address, Domain};
use listener::{BoxStream, ServerTls};
use parking_lot::Mutex;
use platform::SeededEntropy;
use relay::{
    Addresses, Body, ClientTls, Dns, DnsError, Envelope, Fate, MailExchanger, Outbound, Outcome, Permission, Recipient,
    Relay, RelayClient, Route, Settings, Status, Task,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio::time::{Instant, Sleep};

/// What a server does in place of answering.
pub(crate) const CLOSE: &str = "<close>";
/// Never answers; behind a reply: reads and says nothing more.
pub(crate) const HANG: &str = "<hang>";

/// A mail server. It answers each command with the first reply of the table whose beginning fits; each reply is given once, the
/// last one for a beginning for ever.
#[derive(Clone, Default)]
pub(crate) struct Server {
    replies: Vec<(&'static str, String)>,
    tls: Option<Arc<ServerTls>>,
    implicit_tls: bool,
    /// It closes TLS as a broken network does: without a word of TLS.
    cuts: bool,
    /// Its replies are there before the client is done with sending.
    is_quick: bool,
}

impl Server {
    /// `what` is the beginning of a command, `connect` for the greeting, or `.` for the end of data.
    pub(crate) fn says(mut self, what: &'static str, reply: impl Into<String>) -> Self {
        self.replies.push((what, reply.into()));
        self
    }

    /// With these extensions.
    pub(crate) fn offers(self, extensions: &str) -> Self {
        let lines = extensions.split(", ").map(|keyword| format!("250-{keyword}\r\n"));
        let reply = format!("250-mx.example\r\n{}250 HELP", lines.collect::<String>());
        self.says("EHLO", reply)
    }

    pub(crate) fn with_tls(mut self, tls: Arc<ServerTls>, implicit: bool) -> Self {
        (self.tls, self.implicit_tls) = (Some(tls), implicit);
        self
    }

    pub(crate) fn cuts(mut self) -> Self {
        self.cuts = true;
        self
    }

    pub(crate) fn quick(mut self) -> Self {
        self.is_quick = true;
        self
    }

    fn reply(&mut self, line: &str) -> String {
        let fits = |what: &str| line.starts_with(what);
        if let Some(at) = self.replies.iter().position(|(what, _)| fits(what)) {
            let is_last = self
                .replies
                .iter()
                .filter(|(what, _)| *what == self.replies[at].0)
                .count()
                == 1;
            return if is_last {
                self.replies[at].1.clone()
            } else {
                self.replies.remove(at).1
            };
        }
        let reply = match line.split(' ').next().unwrap() {
            "connect" => "220 mx.example ESMTP",
            "EHLO" => "250-mx.example\r\n250-PIPELINING\r\n250-8BITMIME\r\n250-SIZE 100000\r\n250 ENHANCEDSTATUSCODES",
            "DATA" => "354 go",
            "STARTTLS" => "220 go",
            "QUIT" => "221 bye",
            "." => "250 2.0.0 taken",
            _ => "250 2.0.0 ok",
        };
        reply.to_owned()
    }
}

#[derive(Default)]
struct Tables {
    servers: BTreeMap<SocketAddr, Server>,
    exchangers: BTreeMap<String, Result<Vec<MailExchanger>, DnsError>>,
    addresses: BTreeMap<String, Result<Vec<IpAddr>, DnsError>>,
    half_known: BTreeSet<String>,
    /// Addresses that were connected to.
    connected: Vec<SocketAddr>,
    /// What the servers were told, line by line.
    told: Vec<String>,
    /// Messages that were received to their end.
    messages: Vec<Vec<u8>>,
}

#[derive(Clone, Default)]
pub(crate) struct World(Arc<Mutex<Tables>>);

impl World {
    /// One server, `mx.x.example` at 192.0.2.1, for the domain `x.example`.
    pub(crate) fn with(server: Server) -> Self {
        let world = Self::default();
        world.exchanger("x.example", 10, "mx.x.example");
        world.server("mx.x.example", "192.0.2.1", server);
        world
    }

    pub(crate) fn exchanger(&self, domain: &str, preference: u16, host: &str) {
        let mut tables = self.0.lock();
        let records = tables
            .exchangers
            .entry(domain.to_owned())
            .or_insert_with(|| Ok(Vec::new()));
        records.as_mut().unwrap().push(MailExchanger {
            preference,
            host: host.to_owned(),
        });
    }

    pub(crate) fn exchangers(&self, domain: &str, answer: Result<Vec<MailExchanger>, DnsError>) {
        self.0.lock().exchangers.insert(domain.to_owned(), answer);
    }

    pub(crate) fn addresses(&self, host: &str, answer: Result<Vec<IpAddr>, DnsError>) {
        self.0.lock().addresses.insert(host.to_owned(), answer);
    }

    /// From now on DNS has no answer for one kind of a host's addresses.
    pub(crate) fn is_half_known(&self, host: &str) {
        self.0.lock().half_known.insert(host.to_owned());
    }

    /// A server on port 25, whose name leads to it.
    pub(crate) fn server(&self, host: &str, address: &str, server: Server) {
        self.server_at(SocketAddr::new(address.parse().unwrap(), 25), server);
        let mut tables = self.0.lock();
        let addresses = tables
            .addresses
            .entry(host.to_owned())
            .or_insert_with(|| Ok(Vec::new()));
        addresses.as_mut().unwrap().push(address.parse().unwrap());
    }

    pub(crate) fn server_at(&self, address: SocketAddr, server: Server) {
        self.0.lock().servers.insert(address, server);
    }

    pub(crate) fn connected(&self) -> Vec<String> {
        let tables = self.0.lock();
        tables
            .connected
            .iter()
            .map(|address| address.ip().to_string())
            .collect()
    }

    pub(crate) fn told(&self) -> Vec<String> {
        self.0.lock().told.clone()
    }

    pub(crate) fn was_told(&self, beginning: &str) -> usize {
        self.told().iter().filter(|line| line.starts_with(beginning)).count()
    }

    pub(crate) fn messages(&self) -> Vec<Vec<u8>> {
        self.0.lock().messages.clone()
    }

    pub(crate) fn client(&self) -> RelayClient {
        self.client_with(settings(), ClientTls::new(None).unwrap())
    }

    pub(crate) fn client_with(&self, settings: Settings, tls: ClientTls) -> RelayClient {
        let world = Arc::new(self.clone());
        RelayClient::new(
            settings,
            tls,
            Arc::clone(&world) as _,
            world,
            Arc::new(SeededEntropy::new(1)),
        )
    }

    async fn serve(self, mut server: Server, mut stream: BoxStream) {
        if server.implicit_tls {
            let Ok(secure) = server.tls.as_ref().unwrap().accept(stream).await else {
                return;
            };
            stream = secure;
        }
        let mut line = "connect".to_owned();
        loop {
            let reply = server.reply(&line);
            if reply == CLOSE {
                return;
            }
            if let Some(last) = reply.strip_suffix(HANG) {
                let _ = stream.write_all(last.as_bytes()).await;
                std::future::pending::<()>().await;
            }
            if stream.write_all(format!("{reply}\r\n").as_bytes()).await.is_err() || reply.starts_with("421") {
                return;
            }
            if line == "." && server.cuts {
                // The other end of the pipe sees an end of the octets that is none of TLS.
                return;
            }
            if line.starts_with("STARTTLS") && reply.starts_with("220") {
                let Some(tls) = &server.tls else { return };
                let Ok(secure) = tls.accept(stream).await else { return };
                stream = secure;
            }
            let in_data = line == "DATA" && reply.starts_with("354");
            let takes_chunks = !server.replies.iter().any(|(what, _)| *what == "BDAT");
            let Some(next) = self.next_command(&mut stream, in_data, takes_chunks).await else {
                return;
            };
            line = next;
        }
    }

    /// The next line; `.` behind a whole message.
    async fn next_command(&self, stream: &mut BoxStream, in_data: bool, takes_chunks: bool) -> Option<String> {
        let mut message = Vec::new();
        if in_data {
            while !message.ends_with(b"\r\n.\r\n") && message != b".\r\n" {
                message.push(stream.read_u8().await.ok()?);
            }
        } else {
            let mut line = Vec::new();
            while !line.ends_with(b"\r\n") {
                line.push(stream.read_u8().await.ok()?);
            }
            let line = String::from_utf8(line).unwrap().trim_end().to_owned();
            self.0.lock().told.push(line.clone());
            let Some(size) = line.strip_prefix("BDAT ").and_then(|rest| rest.strip_suffix(" LAST")) else {
                return Some(line);
            };
            if !takes_chunks {
                return Some(line);
            }
            message.resize(size.parse().unwrap(), 0);
            stream.read_exact(&mut message).await.ok()?;
        }
        self.0.lock().messages.push(message);
        Some(".".to_owned())
    }
}

#[async_trait]
impl Outbound for World {
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream> {
        let server = {
            let mut tables = self.0.lock();
            tables.connected.push(address);
            tables.servers.get(&address).cloned()
        };
        let Some(server) = server else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        if server
            .replies
            .iter()
            .any(|(what, reply)| *what == "connect" && reply == "<nobody>")
        {
            std::future::pending::<()>().await;
        }
        let (ours, theirs) = tokio::io::duplex(8 * 1024);
        let is_quick = server.is_quick;
        tokio::spawn(self.clone().serve(server, Box::new(theirs)));
        if is_quick {
            return Ok(Box::new(SlowToFlush { ours, pause: None }));
        }
        Ok(Box::new(ours))
    }
}

/// The client's end of a connection, where sending is done only a moment after the other side has everything.
struct SlowToFlush {
    ours: DuplexStream,
    pause: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for SlowToFlush {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.ours).poll_read(cx, buffer)
    }
}

impl AsyncWrite for SlowToFlush {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, octets: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.ours).poll_write(cx, octets)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let pause = self
            .pause
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(Duration::from_millis(1))));
        ready!(pause.as_mut().poll(cx));
        self.pause = None;
        Pin::new(&mut self.ours).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.ours).poll_shutdown(cx)
    }
}

#[async_trait]
impl Dns for World {
    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        let answer = self.0.lock().exchangers.get(domain.as_str()).cloned();
        answer.unwrap_or(Err(DnsError::NoSuchName))
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        let tables = self.0.lock();
        let known = tables
            .addresses
            .get(host)
            .cloned()
            .unwrap_or(Err(DnsError::NoSuchName))?;
        let missing = tables.half_known.contains(host).then(|| "timed out".to_owned());
        Ok(Addresses { known, missing })
    }
}

pub(crate) fn settings() -> Settings {
    Settings {
        hostname: "us.example".to_owned(),
        port: 25,
        allow_private: false,
        ipv4: true,
        ipv6: true,
    }
}

/// A message in memory, read in small pieces.
pub(crate) struct Text(pub(crate) Vec<u8>);

#[async_trait]
impl Body for Text {
    fn size(&self) -> u64 {
        self.0.len() as u64
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes, String> {
        let start = usize::try_from(range.start).unwrap();
        let end = usize::try_from(range.end).unwrap().min(start + 3000);
        Ok(Bytes::copy_from_slice(&self.0[start..end]))
    }
}

/// Permission that is given, or not.
pub(crate) struct Allowed(pub(crate) bool);

#[async_trait]
impl Permission for Allowed {
    async fn may_finish(&self) -> bool {
        self.0
    }
}

pub(crate) const MESSAGE: &[u8] = b"Subject: x\r\n\r\n.hello\r\n";

pub(crate) fn envelope(recipients: &[&str]) -> Envelope {
    let recipients = recipients.iter().map(|address| Recipient {
        address: Address::parse(address).unwrap(),
        notify: 6,
        original: None,
    });
    Envelope {
        queue_id: "1".to_owned(),
        reverse_path: Some(Address::parse("ann@us.example").unwrap()),
        smtputf8: false,
        eight_bit: false,
        long_lines: false,
        require_tls: false,
        return_full: false,
        return_headers: false,
        envelope_id: None,
        recipients: recipients.collect(),
    }
}

/// Hands the small message over, with an hour to do it.
pub(crate) async fn send_by(client: &RelayClient, route: &Route, envelope: &Envelope) -> Vec<Outcome> {
    let destination = envelope.recipients[0].address.domain.clone();
    let task = Task {
        destination: &destination,
        route,
        envelope,
        body: &Text(MESSAGE.to_vec()),
        permission: &Allowed(true),
        deadline: Instant::now() + Duration::from_secs(3600),
        has_further_try: false,
    };
    let outcomes = client.hand_over(task).await;
    assert_eq!(outcomes.len(), envelope.recipients.len());
    for outcome in &outcomes {
        let is_printable = outcome.reply.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        assert!(is_printable && outcome.reply.len() <= 1000, "{outcome:?}");
    }
    outcomes
}

pub(crate) async fn send(world: &World, envelope: &Envelope) -> Vec<Outcome> {
    send_by(&world.client(), &Route::Mx, envelope).await
}

/// The outcome of a message to one recipient, `b@x.example`.
pub(crate) async fn send_one(world: &World) -> Outcome {
    send(world, &envelope(&["b@x.example"])).await.remove(0)
}

pub(crate) const SENT: Fate = Fate::Sent { reports: false };

#[track_caller]
pub(crate) fn expect(outcome: &Outcome, fate: Fate, status: Status, text: &str) {
    assert_eq!((outcome.fate, outcome.status), (fate, status), "{outcome:?}");
    assert!(outcome.reply.contains(text), "{outcome:?}");
}
