//! What all clients of a run share: the nodes, the judge's book, and which mailboxes there were ever.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use core_types::{AccountId, GroupId};
use oracle::flags::FlagLog;
use oracle::history::{Action, MailboxKey, OpRef, Outcome, Token};
use oracle::ledger::Ledger;
use oracle::numbering::MailboxView;
use oracle::renames::Renames;
use oracle::renewed::Renewed;
use oracle::schedule::During;
use oracle::schedule::{Event, FaultKind, Schedule};
use oracle::special_uses;
use oracle::time::Time;
use parking_lot::{Mutex, MutexGuard};

use crate::book::Book;
use crate::host::Host;
use crate::site::Site;
use crate::workload::MAILBOXES;
use crate::workload::resync::Cache;

/// See the module. Clones are the same.
#[derive(Clone)]
pub struct World {
    /// Where everything is written down.
    pub book: Book,
    /// The machines, those that are no members too.
    pub hosts: Arc<Vec<Host>>,
    /// Which of them are members.
    pub site: Site,
    /// Users, counted from 1.
    pub users: u32,
    /// The size of every new message, if the schedule sets one.
    pub message_bytes: Option<usize>,
    /// Whether the only faults are limits on bandwidth, which may slow clients down but not fail them (I43).
    pub is_only_slow: bool,
    facts: Arc<Mutex<Facts>>,
}

#[derive(Default)]
struct Facts {
    accounts: BTreeMap<u32, (AccountId, GroupId)>,
    /// Which mailbox a name means. A name is never used a second time, so it means one for ever; a renamed mailbox has
    /// several names.
    labels: BTreeMap<(u32, String), String>,
    /// The names that are worth a try.
    names: BTreeSet<(u32, String)>,
    /// By user: the name that a rename took away last.
    renamed: BTreeMap<u32, String>,
    sizes: BTreeMap<MailboxKey, usize>,
    sweeps: Vec<Sweep>,
    doomed: BTreeSet<(u32, During)>,
    shared: Vec<Shared>,
    /// By client: the name that it gives again and again.
    renewed: BTreeMap<u32, Renewed>,
    /// By client: what it put into mailboxes that may become others.
    ledgers: BTreeMap<u32, Ledger>,
    /// By client: its writes to the flags of its own messages.
    flags: BTreeMap<u32, FlagLog>,
    /// By user and mailbox: what the QRESYNC client knows.
    caches: BTreeMap<(u32, &'static str), Cache>,
    /// By client: the account that it renames, once that exists.
    renames: BTreeMap<u32, Renames>,
    special_uses: Vec<special_uses::Write>,
}

/// Bytes that several users get, each once: one blob, to which several groups refer, and which some let go before others get it.
struct Shared {
    token: Token,
    bytes: Vec<u8>,
    users: BTreeSet<u32>,
}

/// So many messages at most are there for others to get, too.
const SHARED_MAX: usize = 32;

/// An EXPUNGE or CLOSE takes what has `\Deleted` at the server, also what the client never heard of. What that was is found
/// out at the end.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// Who.
    pub client: u32,
    /// Where; from 1.
    pub node: u64,
    /// When it began.
    pub began: Time,
    /// Where.
    pub mailbox: MailboxKey,
    /// What the client did know of, and has recorded itself.
    pub known: BTreeSet<u32>,
    /// The first UID that it cannot have taken; `None` where that is not known.
    pub below: Option<u32>,
}

impl World {
    /// A run's.
    #[must_use]
    pub fn new(book: Book, hosts: &[Host], site: Site, users: u32) -> Self {
        Self {
            book,
            hosts: Arc::new(hosts.to_vec()),
            site,
            users: users.max(1),
            message_bytes: None,
            is_only_slow: false,
            facts: Arc::default(),
        }
    }

    /// Takes from a schedule what its clients send, and what they may expect.
    pub fn adapt_to(&mut self, schedule: &Schedule) {
        let bytes = usize::try_from(schedule.knob("message_kib", 0) << 10);
        self.message_bytes = bytes.ok().filter(|bytes| *bytes > 0);
        let is_limit = |event: &Event| event.fault.kind() == FaultKind::Bandwidth;
        self.is_only_slow = !schedule.events.is_empty() && schedule.events.iter().all(is_limit);
    }

    /// A client is to vanish in the middle of such a thing, the next time it does it.
    pub fn doom(&self, client: u32, during: During) {
        self.facts().doomed.insert((client, during));
    }

    /// Whether a client is to vanish now: it does, and that is counted.
    #[must_use]
    pub fn is_doomed(&self, client: u32, during: During) -> bool {
        let is_doomed = self.facts().doomed.remove(&(client, during));
        self.book.add("fault.client_dies", u64::from(is_doomed));
        is_doomed
    }

    fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock()
    }

    /// The places of the machines that are members.
    #[must_use]
    pub fn members(&self) -> Vec<usize> {
        let members = self.site.members();
        let places = self.hosts.iter().enumerate();
        places
            .filter(|(_, host)| members.contains(&host.address()))
            .map(|(place, _)| place)
            .collect()
    }

    /// The places of the machines at the site at which a user's account was made.
    #[must_use]
    pub fn home(&self, user: u32) -> Vec<usize> {
        let mut members = self.members();
        members.retain(|place| self.site.place_of(*place as u64 + 1) == (user as usize - 1) % self.site.places());
        members
    }

    /// Something begins at a node.
    pub fn invoke(&self, client: u32, node: usize, action: Action) -> OpRef {
        self.book
            .judge(|judge| judge.history.invoke(client, node as u64 + 1, Book::now(), action))
    }

    /// It ended. What succeeded is counted.
    pub fn end(&self, op: OpRef, outcome: Outcome, fill: impl FnOnce(&mut Action)) {
        let mut name = "";
        let filled = |action: &mut Action| {
            fill(action);
            name = kind(action);
        };
        self.book
            .judge(|judge| judge.history.end(op, Book::now(), outcome, filled));
        match outcome {
            Outcome::Ok | Outcome::Later => self.book.count(&format!("op.{name}")),
            Outcome::Unknown => self.book.count("unknown.ops"),
            Outcome::Failed => {}
        }
    }

    /// Where a user's mail is.
    #[must_use]
    pub fn account(&self, user: u32) -> Option<(AccountId, GroupId)> {
        self.facts().accounts.get(&user).copied()
    }

    /// Where a user's mail is, for all time.
    pub fn set_account(&self, user: u32, account: AccountId, group: GroupId) {
        self.facts().accounts.insert(user, (account, group));
    }

    /// A group goes on without its majority: there may be several sides of the mail in it.
    pub fn part(&self, group: GroupId) {
        let accounts = self.facts().accounts.clone();
        let parted = accounts.into_iter().filter(|(_, (_, of))| *of == group);
        self.book.judge(|judge| parted.for_each(|(user, _)| judge.parted(user)));
    }

    /// Tells the judge of a look.
    pub fn look(&self, node: usize, began: Time, mut view: MailboxView) {
        let is_passing = !MAILBOXES.iter().any(|name| view.mailbox.label.starts_with(name));
        self.book.judge(|judge| {
            if is_passing && judge.has_sides() {
                // A merge may put another one in the place of one that was deleted.
                view.mailbox.label.push_str(&format!(" {}", view.uid_validity));
            }
            judge.look(node as u64 + 1, began, Book::now(), &view);
        });
    }

    /// A name that may come to be from now on, of a new mailbox or of one that there is.
    pub fn name(&self, user: u32, name: &str, label: &str) {
        self.facts().labels.insert((user, name.to_owned()), label.to_owned());
    }

    /// The mailbox of a name.
    #[must_use]
    pub fn label(&self, user: u32, name: &str) -> String {
        let known = self.facts().labels.get(&(user, name.to_owned())).cloned();
        known.unwrap_or_else(|| name.to_owned())
    }

    /// Whether a name is worth a try from now on.
    pub fn set_there(&self, user: u32, name: &str, there: bool) {
        let name = (user, name.to_owned());
        if there {
            self.facts().names.insert(name);
        } else {
            self.facts().names.remove(&name);
        }
    }

    /// A rename took this name away.
    pub fn set_renamed(&self, user: u32, name: &str) {
        self.facts().renamed.insert(user, name.to_owned());
    }

    /// The name that a rename took away last.
    #[must_use]
    pub fn renamed(&self, user: u32) -> Option<String> {
        self.facts().renamed.get(&user).cloned()
    }

    /// The names that are worth a try.
    #[must_use]
    pub fn names(&self, user: u32) -> Vec<String> {
        let facts = self.facts();
        let own = facts.names.iter().filter(|(owner, _)| *owner == user);
        own.map(|(_, name)| name.clone()).collect()
    }

    /// The names at and below one that were ever given.
    #[must_use]
    pub fn names_at(&self, user: u32, name: &str) -> Vec<String> {
        let below = format!("{name}/");
        let facts = self.facts();
        let own = facts.labels.keys().filter(|(owner, _)| *owner == user);
        own.filter(|(_, known)| known == name || known.starts_with(&below))
            .map(|(_, name)| name.clone())
            .collect()
    }

    /// A user is about to get these bytes, and others may.
    pub fn share(&self, user: u32, token: Token, bytes: &[u8]) {
        let mut facts = self.facts();
        if facts.shared.len() < SHARED_MAX {
            facts.shared.push(Shared {
                token,
                bytes: bytes.to_vec(),
                users: BTreeSet::from([user]),
            });
        }
    }

    /// Bytes that others were given and this user never was; he is now. `choose` takes one of so many.
    pub fn take_shared(&self, user: u32, choose: impl FnOnce(usize) -> usize) -> Option<(Token, Vec<u8>)> {
        let mut facts = self.facts();
        let mut new: Vec<&mut Shared> = facts
            .shared
            .iter_mut()
            .filter(|one| !one.users.contains(&user))
            .collect();
        let chosen = choose(new.len());
        let one = new.get_mut(chosen)?;
        one.users.insert(user);
        Some((one.token, one.bytes.clone()))
    }

    /// Tells what is known of a client's own name, or asks it.
    pub fn renewed<T>(&self, client: u32, tell: impl FnOnce(&mut Renewed) -> T) -> T {
        tell(self.facts().renewed.entry(client).or_default())
    }

    /// The clients that have such a name.
    #[must_use]
    pub fn renewers(&self) -> Vec<u32> {
        self.facts().renewed.keys().copied().collect()
    }

    /// Tells the ledger of a client something.
    pub fn ledger(&self, client: u32, tell: impl FnOnce(&mut Ledger)) {
        tell(self.facts().ledgers.entry(client).or_default());
    }

    /// The ledgers that there are.
    #[must_use]
    pub fn ledgers(&self) -> Vec<Ledger> {
        self.facts().ledgers.values().cloned().collect()
    }

    /// Reads or extends the flag log of a client.
    pub fn flags<T>(&self, client: u32, with: impl FnOnce(&mut FlagLog) -> T) -> T {
        with(self.facts().flags.entry(client).or_default())
    }

    /// All flag logs, by client.
    #[must_use]
    pub fn flag_logs(&self) -> BTreeMap<u32, FlagLog> {
        self.facts().flags.clone()
    }

    /// Reads or changes what is known of the renamed accounts, by client.
    pub(crate) fn renames<T>(&self, with: impl FnOnce(&mut BTreeMap<u32, Renames>) -> T) -> T {
        with(&mut self.facts().renames)
    }

    /// Reads or extends the writes of special uses.
    pub(crate) fn special_uses<T>(&self, with: impl FnOnce(&mut Vec<special_uses::Write>) -> T) -> T {
        with(&mut self.facts().special_uses)
    }

    /// What the QRESYNC client knows of a mailbox.
    pub(crate) fn cache(&self, user: u32, name: &'static str) -> Option<Cache> {
        self.facts().caches.get(&(user, name)).cloned()
    }

    pub(crate) fn set_cache(&self, user: u32, name: &'static str, cache: Cache) {
        self.facts().caches.insert((user, name), cache);
    }

    /// The users and mailboxes that have a cache.
    pub(crate) fn cached(&self) -> Vec<(u32, &'static str)> {
        self.facts().caches.keys().copied().collect()
    }

    /// So many messages were last seen in a mailbox.
    pub fn set_size(&self, mailbox: &MailboxKey, messages: usize) {
        self.facts().sizes.insert(mailbox.clone(), messages);
    }

    /// How many were last seen.
    #[must_use]
    pub fn size(&self, mailbox: &MailboxKey) -> usize {
        self.facts().sizes.get(mailbox).copied().unwrap_or(0)
    }

    /// An EXPUNGE or CLOSE that was not refused.
    pub fn swept(&self, sweep: Sweep) {
        self.facts().sweeps.push(sweep);
    }

    /// All of them.
    #[must_use]
    pub fn sweeps(&self) -> Vec<Sweep> {
        self.facts().sweeps.clone()
    }
}

/// What an action is called among the counters.
fn kind(action: &Action) -> &'static str {
    match action {
        Action::Deliver { .. } => "deliver",
        Action::Append { .. } => "append",
        Action::Store { .. } => "store",
        Action::Copy { .. } => "copy",
        Action::Move { .. } => "move",
        Action::Expunge { .. } => "expunge",
        Action::Create { .. } => "create",
        Action::Delete { .. } => "delete",
        Action::Rename { .. } => "rename",
        Action::List { .. } => "list",
        Action::Read { .. } => "read",
        Action::Glance { .. } => "glance",
        Action::Fetch { .. } => "fetch",
    }
}
