//! Availability probes (I42): deliver through a node, and read the result at the same node before a deadline.
//!
//! Probes have accounts that no other client uses, at least one in each mailbox group of the first site.

mod accounts;
mod calendar;
mod outbound;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use core_types::GroupId;
use futures_util::future::join_all;
use oracle::availability::{Place, ProbeLog};
use oracle::history::Token;
use oracle::message::{compose, compose_spam, read};
use oracle::rng::Rng;
use oracle::time::Time;
use tokio::time::{Instant, sleep, timeout};

use super::PASSWORD;
use super::world::World;
use crate::book::Book;
use crate::client::imap::{Fetched, Imap};
use crate::client::smtp::Smtp;
use crate::client::{Answer, Failure};
use crate::host::Host;
use crate::trace::Trace;

const INBOX: &str = "INBOX";
const JUNK: &str = "Junk";
/// Where the Sieve script files mail.
const FILED: &str = "Archive";
/// The shortest pause before a probe repeats a step. It grows to a twentieth of the time spent.
const RETRY_MIN: Duration = Duration::from_millis(100);

/// What a round of probes covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Round {
    /// A message for each account at each healthy node.
    Plain,
    /// Also Sieve, the filter, an expunge and a calendar write, each at one healthy node.
    Full,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Inbox,
    Sieve,
    Expunge,
    Calendar,
    Tag,
    Junk,
    Hold,
    Discard,
    Refuse,
}

impl Kind {
    /// For a filter action, also the key of the policy.
    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn place(self) -> Place {
        match self {
            Self::Inbox | Self::Expunge | Self::Tag => Place::Mailbox(INBOX),
            Self::Sieve => Place::Mailbox(FILED),
            Self::Junk => Place::Mailbox(JUNK),
            Self::Hold => Place::Held,
            Self::Calendar => Place::Calendar,
            Self::Discard | Self::Refuse => Place::Nowhere,
        }
    }

    fn message(self, token: Token) -> Vec<u8> {
        match self {
            Self::Inbox | Self::Expunge | Self::Calendar => compose(token, 100),
            Self::Sieve => [b"X-File: yes\r\n".to_vec(), compose(token, 100)].concat(),
            Self::Tag | Self::Junk | Self::Hold | Self::Discard | Self::Refuse => compose_spam(token),
        }
    }
}

#[derive(Clone)]
struct Account {
    number: usize,
    address: String,
    group: GroupId,
    /// What the filter does with its spam.
    action: Kind,
}

/// The probes of a run. Clones share them.
#[derive(Clone)]
pub(crate) struct Probes(Rc<Shared>);

struct Shared {
    world: World,
    trace: Trace,
    /// The lifetime of junk and of expunged mail in seconds; 0 keeps the defaults.
    expire_after: u64,
    rng: RefCell<Rng>,
    accounts: RefCell<Vec<Account>>,
    log: RefCell<ProbeLog>,
    is_line_down: Cell<bool>,
}

impl Probes {
    pub(crate) fn new(world: World, trace: Trace, seed: u64, expire_after: u64) -> Self {
        Self(Rc::new(Shared {
            world,
            trace,
            expire_after,
            rng: RefCell::new(Rng::named(seed, "probes")),
            accounts: RefCell::default(),
            log: RefCell::default(),
            is_line_down: Cell::new(false),
        }))
    }

    /// See [`ProbeLog::roll_back`].
    pub(crate) fn roll_back(&self, to: Time) {
        self.0.log.borrow_mut().roll_back(to);
    }

    /// Says whether the sites are cut off from each other.
    pub(crate) fn set_line_down(&self, is_down: bool) {
        self.0.is_line_down.set(is_down);
    }

    /// Runs one round concurrently at these nodes, and fails if a probe misses its node's bound.
    pub(crate) async fn run(&self, bounds: &BTreeMap<u64, Duration>, round: Round) -> Result<(), String> {
        let accounts = self.0.accounts.borrow().clone();
        let nodes: Vec<u64> = bounds.keys().copied().collect();
        let mut plan = Vec::new();
        for account in &accounts {
            plan.extend(nodes.iter().map(|node| (node, account, Kind::Inbox)));
        }
        if round == Round::Full {
            let mut rng = self.0.rng.borrow_mut();
            for account in &accounts {
                plan.extend(rng.pick(&nodes).map(|node| (node, account, account.action)));
            }
            for kind in [Kind::Sieve, Kind::Expunge, Kind::Calendar] {
                plan.extend(
                    rng.pick(&nodes)
                        .zip(rng.pick(&accounts))
                        .map(|(node, account)| (node, account, kind)),
                );
            }
        }
        let probes = plan.into_iter().map(|(node, account, kind)| Probe {
            shared: &self.0,
            host: &self.0.world.hosts[*node as usize - 1],
            account,
            kind,
            bound: bounds[node],
            accepted: None,
            is_read: false,
            session: None,
        });
        join_all(probes.map(Probe::run)).await.into_iter().collect()
    }
}

impl Shared {
    async fn login(&self, host: &Host, account: &Account) -> Answer<Imap> {
        Imap::login(host.address(), &account.address, PASSWORD, &self.world.book, "a probe").await
    }

    /// Fetches intact probes from the selected mailbox, and checks that their UIDs are not reused.
    async fn fetch(
        &self,
        imap: &mut Imap,
        account: &Account,
        mailbox: &'static str,
        uids: &str,
    ) -> Answer<Vec<(Token, Fetched)>> {
        let validity = imap.selected().map_or(0, |selected| selected.uid_validity);
        let mut probes = Vec::new();
        for message in imap.fetch(&format!("UID FETCH {uids} (UID BODY.PEEK[])")).await? {
            if let Some(token) = read(&message.body).token {
                let location = (account.number, Place::Mailbox(mailbox));
                self.world
                    .book
                    .found(self.log.borrow_mut().observe(location, (validity, message.uid), token));
                probes.push((token, message));
            }
        }
        Ok(probes)
    }
}

struct Probe<'a> {
    shared: &'a Shared,
    host: &'a Host,
    account: &'a Account,
    kind: Kind,
    bound: Duration,
    /// Once the node has accepted a message, only that message can satisfy the probe.
    accepted: Option<Token>,
    is_read: bool,
    session: Option<Imap>,
}

impl Probe<'_> {
    async fn run(mut self) -> Result<(), String> {
        let (begin, bound, kind) = (Instant::now(), self.bound, self.kind.name());
        let name = format!(
            "{kind} probe for {} (group {}) at {}",
            self.account.address,
            self.account.group.0,
            self.host.name()
        );
        let mut last = "no answer".to_owned();
        let attempts = async {
            while let Err(failure) = self.attempt().await {
                if let Failure::Protocol(text) = &failure {
                    self.shared.world.book.violation("S00", format!("{name}: {text}"));
                }
                if last != failure.to_string() {
                    last = failure.to_string();
                    self.shared
                        .trace
                        .note("prober", "retries", &format!("{name}: {last}"), &[]);
                }
                sleep(RETRY_MIN.max(begin.elapsed() / 20)).await;
            }
        };
        if timeout(bound, attempts).await.is_err() {
            let state = if self.accepted.is_some() {
                "readable"
            } else {
                "accepted"
            };
            let what = format!("the {name} is not {state} within {bound:?}: {last}");
            self.shared.trace.note("prober", "late", &what, &[]);
            return Err(format!("I42: {what}"));
        }
        let what = format!("{name}: {:?} in {:?}", self.accepted, begin.elapsed());
        self.shared.trace.note("prober", "done", &what, &[]);
        self.shared.world.book.count(&format!("probe.{kind}"));
        Ok(())
    }

    async fn attempt(&mut self) -> Answer<()> {
        let token = match self.accepted {
            Some(token) => token,
            None if self.kind == Kind::Calendar && self.is_cut_off_mirror() => return self.read_old_mail().await,
            None => self.send().await?,
        };
        self.accepted = Some(token);
        if !self.is_read && self.is_cut_off_mirror() {
            return self.read_old_mail().await;
        }
        match self.kind.place() {
            Place::Mailbox(mailbox) => self.read_back(mailbox, token).await,
            Place::Calendar if !calendar::list(self.host, &self.account.address).await?.contains(&token) => {
                Err(missing(token))
            }
            _ => Ok(()),
        }
    }

    async fn send(&self) -> Answer<Token> {
        let token = self
            .shared
            .log
            .borrow_mut()
            .issue((self.account.number, self.kind.place()));
        if self.kind == Kind::Calendar {
            calendar::put(self.host, &self.account.address, token).await?;
        } else {
            let mut smtp = Smtp::connect(self.host.address(), false).await?;
            // A node spools only after the usual timeout.
            smtp.set_reply_timeout(self.bound);
            let to = std::slice::from_ref(&self.account.address);
            for outcome in smtp.deliver("a@example.org", to, &self.kind.message(token)).await? {
                match (self.kind, outcome) {
                    (Kind::Refuse, Err(Failure::Refused(reply))) if reply.starts_with("550 5.7.1") => {}
                    (Kind::Refuse, Ok(_)) => return Err(Failure::Protocol("spam was not refused".to_owned())),
                    (_, Err(Failure::Refused(reply))) if reply.starts_with('5') => {
                        return Err(Failure::Protocol(reply));
                    }
                    (_, outcome) => _ = outcome?,
                }
            }
        }
        self.shared.log.borrow_mut().acknowledge(token, Book::now());
        Ok(token)
    }

    async fn read_back(&mut self, mailbox: &'static str, token: Token) -> Answer<()> {
        let (mut imap, found) = self.find(mailbox, token).await?;
        if let Some(message) = found {
            self.is_read = true;
            if self.kind == Kind::Tag && !String::from_utf8_lossy(&message.body).contains("X-Spam-Flag: YES") {
                return Err(Failure::Protocol(format!("{token} is not tagged")));
            }
            if self.kind == Kind::Expunge {
                imap.command(&format!("UID STORE {} +FLAGS.SILENT (\\Deleted)", message.uid))
                    .await?;
                imap.command(&format!("UID EXPUNGE {}", message.uid)).await?;
                self.session = Some(imap);
                // A merge may have given it another UID meanwhile.
                if self.find(mailbox, token).await?.1.is_some() {
                    return Err(Failure::Unknown(format!("{token} is not expunged")));
                }
            }
        } else if !self.is_read {
            self.session = Some(imap);
            return Err(missing(token));
        }
        if self.kind == Kind::Expunge {
            self.shared
                .log
                .borrow_mut()
                .relocate(token, (self.account.number, Place::Retained));
        }
        Ok(())
    }

    /// Takes the session, so that an error ends it.
    async fn find(&mut self, mailbox: &'static str, token: Token) -> Answer<(Imap, Option<Fetched>)> {
        let mut imap = match self.session.take() {
            Some(imap) => imap,
            None => self.shared.login(self.host, self.account).await?,
        };
        imap.select(mailbox).await?;
        // The subject of probe 1 is also a part of that of probe 10.
        for uid in imap.search(&format!("UID SEARCH SUBJECT \"message {token}\"")).await? {
            let fetched = self
                .shared
                .fetch(&mut imap, self.account, mailbox, &uid.to_string())
                .await?;
            match fetched.into_iter().next() {
                Some((other, message)) if other == token => return Ok((imap, Some(message))),
                Some(_) => {}
                None => return Err(Failure::Unknown(format!("UID {uid} cannot be read"))),
            }
        }
        Ok((imap, None))
    }

    /// Such a node accepts mail and shows what it has, but cannot write until the line returns or it fails over.
    fn is_cut_off_mirror(&self) -> bool {
        let site = &self.shared.world.site;
        let replica = self
            .host
            .running()
            .and_then(|running| running.groups.group(self.account.group));
        let voters = replica.map(|replica| replica.membership().voters).unwrap_or_default();
        let is_local = voters
            .iter()
            .any(|voter| site.place_of(voter.0) == site.place_of(self.host.number()));
        self.shared.is_line_down.get() && !voters.is_empty() && !is_local
    }

    async fn read_old_mail(&mut self) -> Answer<()> {
        let oldest = self
            .shared
            .log
            .borrow()
            .oldest((self.account.number, Place::Mailbox(INBOX)));
        let token = oldest.ok_or_else(|| Failure::Unknown("the account has no mail".to_owned()))?;
        self.find(INBOX, token).await?.1.ok_or_else(|| missing(token))?;
        self.shared.world.book.count("probe.cut_off_mirror");
        Ok(())
    }
}

fn missing(token: Token) -> Failure {
    Failure::Unknown(format!("{token} is not there"))
}
