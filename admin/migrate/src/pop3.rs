//! Asks the old server for its POP3 UIDLs (RFC 1939), which IMAP does not show. Messages are matched by their headers.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use admin_client::ImportTls;

use crate::connection::{Connection, Server};
use crate::imap::{Login, Servers};
use crate::mbox::PRIVATE_FIELDS;
use crate::source::{fields, identity, lines, split_header};

/// The UIDLs of the messages with each header, in the server's order.
pub(crate) struct Uidls(BTreeMap<[u8; 16], VecDeque<String>>);

impl Uidls {
    pub(crate) async fn fetch(server: &Server, servers: &Servers, login: &Login) -> io::Result<Self> {
        let mut connection = server.connect().await?;
        check("the greeting", &connection.greeting().await?)?;
        if server.tls == ImportTls::Starttls {
            ask(&mut connection, "STLS", "STLS").await?;
            connection = server.encrypt(connection).await?;
        }
        let steps = match servers.master_user {
            Some(_) => ["AUTH PLAIN".to_owned(), servers.plain(login)],
            None => [format!("USER {}", login.user), format!("PASS {}", login.password)],
        };
        for step in steps {
            ask(&mut connection, &format!("the login as {}", login.user), &step).await?;
        }
        ask(&mut connection, "UIDL", "UIDL").await?;
        let listing = read_lines(&mut connection).await?;
        let mut uidls = BTreeMap::<_, VecDeque<String>>::new();
        for line in lines(&listing) {
            let line = String::from_utf8_lossy(line);
            let Some((number, uidl)) = line.trim().split_once(' ') else {
                continue;
            };
            ask(&mut connection, "TOP", &format!("TOP {number} 0")).await?;
            let key = key(&read_lines(&mut connection).await?);
            uidls.entry(key).or_default().push_back(uidl.trim().to_owned());
        }
        ask(&mut connection, "QUIT", "QUIT").await?;
        Ok(Self(uidls))
    }

    /// The UIDL of a message. Each is given out once.
    pub(crate) fn take(&mut self, message: &[u8]) -> Option<String> {
        self.0.get_mut(&key(message))?.pop_front()
    }
}

/// A hash of a message's header without what servers show differently in POP3 and IMAP.
fn key(message: &[u8]) -> [u8; 16] {
    let mut text = Vec::new();
    for (name, field) in fields(split_header(message).0) {
        if name != "x-uidl" && !PRIVATE_FIELDS.contains(&name.as_str()) {
            text.extend(field.into_iter().filter(u8::is_ascii_graphic));
        }
    }
    identity(&[&text])
}

async fn ask(connection: &mut Connection, what: &str, command: &str) -> io::Result<()> {
    if command.contains(['\r', '\n']) {
        return Err(io::Error::other(format!("{what} cannot be sent: it has several lines")));
    }
    connection.send(command.as_bytes()).await?;
    check(what, &connection.line().await?)
}

fn check(what: &str, response: &[u8]) -> io::Result<()> {
    match response.starts_with(b"+") {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "{what} failed: {:.200}",
            String::from_utf8_lossy(response)
        ))),
    }
}

/// Reads the lines of a response up to its final dot.
async fn read_lines(connection: &mut Connection) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    while text.len() < RESPONSE_BYTES_MAX {
        let line = connection.line().await?;
        if line == b"." {
            return Ok(text);
        }
        text.extend_from_slice(line.strip_prefix(b".").unwrap_or(&line));
        text.push(b'\n');
    }
    Err(io::Error::other("the server's response is too long"))
}

/// Enough for the UIDLs of a million messages.
const RESPONSE_BYTES_MAX: usize = 80 * 1024 * 1024;
