//! Reads an account on another IMAP server. Only EXAMINE and BODY.PEEK are used, so nothing changes there.

mod session;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;

use admin_api::transfer::MailboxNumbers;
use base64::Engine;
use core_types::limits::{MAILBOXES_PER_ACCOUNT_MAX, MESSAGE_BYTES_MAX};
use ctl::cli::ImportServer;

use self::session::{Command, Session, Token};
use crate::connection::Server;
use crate::names::decode;
use crate::pop3::Uidls;
use crate::report::AccountReport;
use crate::source::{
    Content, DOVECOT_UIDL_FORMAT, Entry, Folder, Folders, Listing, Source, format_uidl, identity, parse_date,
};

/// What all accounts of an import share.
pub(crate) struct Servers {
    pub(crate) imap: Server,
    pub(crate) pop3: Option<Server>,
    pub(crate) master_user: Option<String>,
}

pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
}

impl Servers {
    pub(crate) fn new(options: &ImportServer) -> Result<Self, String> {
        let connector = ctl::tls::connector(options.ca_file.as_deref(), None)?;
        let imap = Server::new(&options.server, options.tls, [143, 993], connector.clone())?;
        let pop3 = options
            .pop3_server
            .as_ref()
            .map(|text| Server::new(text, options.tls, [110, 995], connector));
        Ok(Self {
            imap,
            pop3: pop3.transpose()?,
            master_user: options.master_user.clone(),
        })
    }

    /// The response of SASL PLAIN (RFC 4616), in base64.
    pub(crate) fn plain(&self, Login { user, password }: &Login) -> String {
        base64::engine::general_purpose::STANDARD.encode(match &self.master_user {
            Some(master) => format!("{user}\0{master}\0{password}"),
            None => format!("\0{user}\0{password}"),
        })
    }
}

pub(crate) struct Imap<'a> {
    servers: &'a Servers,
    login: Login,
    session: Session,
    uidl_format: Option<String>,
    uidls: Option<Uidls>,
    /// That of the current folder.
    uid_validity: u32,
}

/// The prefixes of RFC 2342.
#[derive(Default)]
struct Namespaces {
    personal: Vec<u8>,
    /// Those of other users' and shared mailboxes.
    others: Vec<Vec<u8>>,
}

impl<'a> Imap<'a> {
    pub(crate) async fn open(servers: &'a Servers, login: Login, uidl_format: Option<String>) -> Result<Self, String> {
        // POP3 comes first, because its server may lock the INBOX.
        let uidls = match &servers.pop3 {
            Some(server) => Some(
                Uidls::fetch(server, servers, &login)
                    .await
                    .map_err(|error| server.failed(error))?,
            ),
            None => None,
        };
        let session = Session::open(servers, &login)
            .await
            .map_err(|error| servers.imap.failed(error))?;
        let default = (session.is_dovecot && uidls.is_none()).then(|| DOVECOT_UIDL_FORMAT.to_owned());
        Ok(Self {
            servers,
            login,
            session,
            uidl_format: uidl_format.or(default),
            uidls,
            uid_validity: 0,
        })
    }

    async fn namespaces(&mut self) -> io::Result<Namespaces> {
        let mut found = Namespaces::default();
        let mut take = |tokens: Vec<Token>| {
            let Some((_, tokens)) = tokens.split_first().filter(|(first, _)| first.is("NAMESPACE")) else {
                return;
            };
            // Three lists or NILs. A prefix is the first token of a list within them.
            let (mut depth, mut class, mut is_first) = (0, 0, true);
            for (token, next) in tokens.iter().zip(tokens.iter().skip(1)) {
                depth += i32::from(*token == Token::Open) - i32::from(*token == Token::Close);
                if *token == Token::Open && depth == 2 {
                    if class == 0 && is_first {
                        found.personal = next.bytes().to_vec();
                    } else if class > 0 && !next.bytes().is_empty() {
                        found.others.push(next.bytes().to_vec());
                    }
                    is_first = false;
                }
                class += i32::from(depth == 0);
            }
        };
        if self.session.has("NAMESPACE") {
            self.session
                .run("NAMESPACE", Command::new("NAMESPACE"), &mut take)
                .await?;
        }
        Ok(found)
    }

    /// The account's own mailboxes in the response to LIST or LSUB.
    async fn names(&mut self, verb: &str, namespaces: &Namespaces) -> io::Result<Vec<Folder>> {
        let mut folders = Vec::new();
        let mut take = |tokens: Vec<Token>| {
            if tokens.first().is_some_and(|token| token.is(verb)) && folders.len() <= MAILBOXES_PER_ACCOUNT_MAX {
                folders.extend(parse_folder(&tokens, namespaces, verb == "LSUB"));
            }
        };
        self.session
            .run(verb, Command::new(verb).atom("\"\" \"*\""), &mut take)
            .await?;
        if folders.len() > MAILBOXES_PER_ACCOUNT_MAX {
            return Err(io::Error::other(format!(
                "there are more than {MAILBOXES_PER_ACCOUNT_MAX} mailboxes"
            )));
        }
        Ok(folders)
    }

    /// Opens a folder, in a new session if need be. Returns its numbers, and how many messages it has.
    async fn examine(&mut self, folder: &Folder) -> io::Result<(MailboxNumbers, Option<usize>)> {
        if self.session.is_broken {
            self.session = Session::open(self.servers, &self.login).await?;
        }
        let mut command = Command::new("EXAMINE").string(folder.place.as_os_str().as_bytes());
        if self.session.has("CONDSTORE") {
            command = command.atom("(CONDSTORE)");
        }
        let (mut numbers, mut exists) = (MailboxNumbers::default(), None);
        let mut take = |tokens: Vec<Token>| match tokens.as_slice() {
            [name, value] if name.is("UIDVALIDITY") => numbers.uid_validity = value.number().unwrap_or(0),
            [name, value] if name.is("UIDNEXT") => numbers.uid_next = value.number().unwrap_or(0),
            [name, value] if name.is("HIGHESTMODSEQ") => numbers.highest_modseq = value.number().unwrap_or(0),
            [count, name] if name.is("EXISTS") => exists = count.number(),
            _ => {}
        };
        self.session.run("EXAMINE", command, &mut take).await?;
        Ok((numbers, exists))
    }

    async fn scan(&mut self, folder: &Folder, report: &mut AccountReport) -> io::Result<Listing> {
        // A server may have ended a session that waited for the node.
        let (numbers, exists) = match self.examine(folder).await {
            Err(_) if self.session.is_broken => self.examine(folder).await?,
            result => result?,
        };
        self.uid_validity = numbers.uid_validity;
        let (mut entries, mut expunged) = (BTreeMap::<u32, Entry>::new(), 0);
        let mut take = |tokens: Vec<Token>| {
            expunged += usize::from(tokens.get(1).is_some_and(|token| token.is("EXPUNGE")));
            if let Some((uid, items)) = parse_fetch(&tokens) {
                read_items(entries.entry(uid).or_default(), &items);
            }
        };
        if exists != Some(0) {
            let command = Command::new("UID FETCH 1:* (UID FLAGS INTERNALDATE RFC822.SIZE)");
            self.session.run("FETCH", command, &mut take).await?;
        }
        if let Some(exists) = exists.filter(|exists| *exists > entries.len() + expunged) {
            report.skip(
                format!("part of mailbox {}", folder.place.display()),
                format!("the server has {exists} messages, and listed only {}", entries.len()),
            );
        }
        let format = self.uidl_format.as_deref().filter(|_| folder.is_inbox());
        let entries = entries.into_iter().map(|(uid, entry)| Entry {
            uid: Some(uid),
            // Servers of different accounts can have the same UIDVALIDITY, so the date counts too.
            identity: identity(&[
                &numbers.uid_validity.to_le_bytes(),
                &uid.to_le_bytes(),
                &entry.date.to_le_bytes(),
            ]),
            uidl: format.and_then(|format| format_uidl(format, uid, numbers.uid_validity, None)),
            position: uid.into(),
            ..entry
        });
        Ok(Listing {
            numbers: Some(numbers),
            entries: entries.collect(),
        })
    }

    /// Adds the messages with these UIDs to `found`, as far as the server sends them.
    async fn fetch(&mut self, uids: &[u64], found: &mut BTreeMap<u64, Content>) -> io::Result<()> {
        let mut held: u64 = found.values().flatten().map(|bytes| bytes.len() as u64).sum();
        let mut take = |tokens: Vec<Token>| {
            if let Some((uid, items)) = parse_fetch(&tokens)
                && uids.contains(&uid.into())
                && let Some([Token::Text(bytes)]) = items.get("BODY[]").copied()
            {
                held += bytes.len() as u64;
                let content = match held > 2 * MESSAGE_BYTES_MAX {
                    true => Err("the server had listed a wrong size: run the command again".to_owned()),
                    false => Ok(bytes.clone()),
                };
                found.insert(uid.into(), content);
            }
        };
        let set: Vec<String> = uids.iter().map(u64::to_string).collect();
        let command = Command::new("UID FETCH").atom(&set.join(",")).atom("(UID BODY.PEEK[])");
        self.session.run("FETCH", command, &mut take).await
    }
}

impl Source for Imap<'_> {
    async fn folders(&mut self, report: &mut AccountReport) -> Result<Folders, String> {
        let server = &self.servers.imap;
        let namespaces = self.namespaces().await.map_err(|error| server.failed(error))?;
        let mut folders = self
            .names("LIST", &namespaces)
            .await
            .map_err(|error| server.failed(error))?;
        folders.sort_by(|a, b| a.place.as_os_str().cmp(b.place.as_os_str()));
        folders.dedup_by(|a, b| a.place.as_os_str() == b.place.as_os_str());
        if !folders.iter().any(Folder::is_inbox) {
            folders.push(Folder {
                levels: vec!["INBOX".to_owned()],
                special_use: None,
                place: "INBOX".into(),
            });
        }
        let subscribed = self.names("LSUB", &namespaces).await.unwrap_or_else(|error| {
            report.warn(format!("subscriptions are left out: {}", server.failed(error)));
            Vec::new()
        });
        let subscriptions = subscribed.into_iter().map(|folder| folder.levels).collect();
        Ok(Folders { folders, subscriptions })
    }

    async fn list(&mut self, folder: &Folder, report: &mut AccountReport) -> Result<Listing, String> {
        self.scan(folder, report)
            .await
            .map_err(|error| self.servers.imap.failed(error))
    }

    async fn read(&mut self, folder: &Folder, entries: &mut [Entry]) -> Result<Vec<Content>, String> {
        let server = &self.servers.imap;
        let uids: Vec<u64> = entries.iter().map(|entry| entry.position).collect();
        let mut found = BTreeMap::new();
        // One corrupt message can fail the command or end the session, so the rest are asked for one by one.
        if self.fetch(&uids, &mut found).await.is_err() {
            let missing: Vec<u64> = uids.into_iter().filter(|uid| !found.contains_key(uid)).collect();
            for uid in missing {
                if self.session.is_broken {
                    let (numbers, _) = self.examine(folder).await.map_err(|error| server.failed(error))?;
                    if numbers.uid_validity != self.uid_validity {
                        return Err(format!("the UIDVALIDITY of {} changed", folder.place.display()));
                    }
                }
                if let Err(error) = self.fetch(&[uid], &mut found).await {
                    found.insert(uid, Err(server.failed(error)));
                }
            }
        }
        let mut contents = Vec::new();
        for entry in entries {
            // RFC 2180 4.1.3: a server may send an empty string for an expunged message.
            let is_stub = |content: &Content| entry.size > 0 && content.as_ref().is_ok_and(|bytes| bytes.is_empty());
            let content = found.remove(&entry.position).filter(|content| !is_stub(content));
            let content =
                content.unwrap_or_else(|| Err("the server did not send it, and may have expunged it".to_owned()));
            if let (Some(uidls), Ok(bytes), true) = (&mut self.uidls, &content, folder.is_inbox()) {
                entry.uidl = uidls.take(bytes);
            }
            contents.push(content);
        }
        Ok(contents)
    }

    fn describe(&self, folder: &Folder, entry: &Entry) -> String {
        format!("{}, UID {}", folder.place.display(), entry.position)
    }
}

/// Parses `LIST (attributes) separator name`. `None` for what cannot be opened or is not the account's own.
fn parse_folder(tokens: &[Token], namespaces: &Namespaces, is_subscription: bool) -> Option<Folder> {
    let (attributes, rest) = tokens.split_at(tokens.iter().position(|token| *token == Token::Close)?);
    let [_, separator, name, ..] = rest else {
        return None;
    };
    let has = |attribute: &str| attributes.iter().any(|token| token.is(attribute));
    let is_foreign = namespaces.others.iter().any(|prefix| name.bytes().starts_with(prefix));
    if is_foreign || (!is_subscription && (has("\\Noselect") || has("\\NonExistent"))) {
        return None;
    }
    // Courier and Cyrus keep all mailboxes below `INBOX.`.
    let own = name
        .bytes()
        .strip_prefix(namespaces.personal.as_slice())
        .filter(|rest| !rest.is_empty());
    let is_separator = |byte: &u8| !separator.is("NIL") && separator.bytes().first() == Some(byte);
    let uses = ["\\Sent", "\\Drafts", "\\Trash", "\\Junk", "\\Archive"];
    Some(Folder {
        levels: own
            .unwrap_or_else(|| name.bytes())
            .split(is_separator)
            .map(decode)
            .collect(),
        special_use: uses.into_iter().find(|attribute| has(attribute)).map(str::to_owned),
        place: OsStr::from_bytes(name.bytes()).into(),
    })
}

/// The UID of a FETCH response, and its items by their names in upper case. A list loses its parentheses.
fn parse_fetch(tokens: &[Token]) -> Option<(u32, BTreeMap<String, &[Token]>)> {
    let [_, verb, Token::Open, rest @ ..] = tokens else {
        return None;
    };
    let (mut items, mut rest) = (BTreeMap::new(), rest);
    while let [Token::Atom(name), first, after @ ..] = rest {
        let mut value = std::slice::from_ref(first);
        rest = after;
        if *first == Token::Open {
            let mut depth = 1;
            let end = after.iter().position(|token| {
                depth += i32::from(*token == Token::Open) - i32::from(*token == Token::Close);
                depth == 0
            })?;
            (value, rest) = (after.get(..end)?, after.get(end + 1..)?);
        }
        items.insert(name.to_ascii_uppercase(), value);
    }
    let uid = items.get("UID")?.first()?.number()?;
    verb.is("FETCH").then_some((uid, items))
}

fn read_items(entry: &mut Entry, items: &BTreeMap<String, &[Token]>) {
    let text = |token: &Token| String::from_utf8_lossy(token.bytes()).into_owned();
    for (name, value) in items {
        match (name.as_str(), *value) {
            ("FLAGS", flags) => entry.flags = flags.iter().map(text).collect(),
            ("RFC822.SIZE", [size]) => entry.size = size.number().unwrap_or(0),
            ("INTERNALDATE", [date]) => entry.date = parse_date(&text(date).replacen('-', " ", 2)).unwrap_or(0),
            _ => {}
        }
    }
}
