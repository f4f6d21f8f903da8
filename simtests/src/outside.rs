//! The world outside: a host with the mail server of all domains that end in [`DOMAINS`], and the way there from the nodes.
//!
//! It writes down what it decides about each recipient, and how much of what it said each node has read, so that in the end it
//! can be told what the queue can have known ([`Outside::answers`]). Not here: what the server says (`session`); whether that
//! was right (`oracle::outbound`).

mod session;
mod way;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use core_types::Domain;
use oracle::outbound::{Answer, Decision, Learnt};
use oracle::rng::Rng;
use oracle::time::Time;
use parking_lot::{Mutex, MutexGuard};

use crate::book::Book;
use crate::client::Failure;
use crate::trace::Trace;
use session::{Mood, Session, Step};
use way::Connection;

pub(crate) use way::Way;

/// The host of the simulation that takes the mail of [`DOMAINS`].
pub const OUTSIDE: &str = "outside";
/// What the domains of the world outside end in. Each has [`OUTSIDE`] as its mail server; there are no others.
pub const DOMAINS: &str = ".outside.test";
/// What the local parts end in that the server refuses for good.
pub const NOBODY: &str = "-nobody";
/// What the local parts end in that the server refuses for now, each time until it is calm.
pub const LATER: &str = "-later";

/// See the module. Clones are the same.
#[derive(Clone)]
pub struct Outside(Arc<Mutex<State>>);

struct State {
    rng: Rng,
    book: Book,
    trace: Trace,
    /// It does nothing any more that would keep mail waiting.
    is_calm: bool,
    /// By the address of the node's end: the newest from there.
    connections: BTreeMap<SocketAddr, Connection>,
    words: Vec<Word>,
}

/// What the server said of a recipient.
struct Word {
    answer: Answer,
    to: IpAddr,
    connection: Connection,
    /// So many octets the node has read when it has heard it.
    end: u64,
    /// The node's process has ended since.
    is_over: bool,
}

impl Outside {
    /// The world of a run.
    #[must_use]
    pub fn new(seed: u64, book: Book, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(State {
            rng: Rng::named(seed, OUTSIDE),
            book,
            trace,
            is_calm: false,
            connections: BTreeMap::new(),
            words: Vec::new(),
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// The host's software.
    ///
    /// # Errors
    /// No port.
    pub async fn serve(self) -> turmoil::Result {
        let listener = turmoil::net::TcpListener::bind(("0.0.0.0", crate::host::port::SMTP)).await?;
        loop {
            let (stream, peer) = listener.accept().await?;
            let session = Session::new(stream, peer, self.clone());
            tokio::spawn(session.run());
        }
    }

    /// From now on every message is taken or refused at once.
    pub fn calm_down(&self) {
        self.state().is_calm = true;
    }

    /// The connections of these nodes break: both ends hear it.
    pub fn break_off(&self, nodes: &BTreeSet<IpAddr>) {
        let state = self.state();
        let broken = state.connections.iter().filter(|(end, _)| nodes.contains(&end.ip()));
        for (_, connection) in broken {
            let step = connection.step().take();
            step.iter().for_each(|step| lost(&state.book, *step));
            connection.break_off();
        }
    }

    /// A node's process has ended. `waiting` gives the recipients that its state has as not settled then; `None` when nobody can tell.
    pub fn node_ended(&self, node: IpAddr, waiting: impl FnOnce() -> Option<BTreeSet<String>>) {
        let mut state = self.state();
        let mut open: Vec<&mut Word> = state
            .words
            .iter_mut()
            .filter(|word| word.to == node && !word.is_over)
            .collect();
        if open.is_empty() {
            return;
        }
        let waiting = waiting();
        for word in &mut open {
            word.is_over = true;
            if waiting
                .as_ref()
                .is_none_or(|waiting| waiting.contains(&word.answer.recipient))
            {
                word.answer.learnt = Learnt::Forgotten;
            }
        }
    }

    /// All that the server decided, and what became of its word.
    #[must_use]
    pub fn answers(&self) -> Vec<Answer> {
        let state = self.state();
        let answers = state.words.iter().map(|word| {
            let mut answer = word.answer.clone();
            if word.connection.heard() < word.end {
                answer.learnt = Learnt::Unheard;
            }
            answer
        });
        let mut answers: Vec<Answer> = answers.collect();
        answers.sort_by_key(|answer| answer.at);
        answers
    }

    /// A node has connected from this address.
    fn connected(&self, from: SocketAddr) -> Connection {
        let connection = Connection::default();
        self.state().connections.insert(from, connection.clone());
        connection
    }

    /// The connection from this address.
    fn connection(&self, from: SocketAddr) -> Connection {
        self.state().connections.get(&from).cloned().unwrap_or_default()
    }

    fn decided(
        &self,
        (at, recipient): (Time, &str),
        decision: Decision,
        (to, connection): (IpAddr, &Connection),
        end: u64,
    ) {
        let mut state = self.state();
        let name = match decision {
            Decision::Taken(_) => "taken",
            Decision::Refused => "refused",
        };
        state.book.count(&format!("outside.{name}"));
        state.trace.note(OUTSIDE, name, &format!("{recipient} from {to}"), &[]);
        let answer = Answer {
            at,
            recipient: recipient.to_owned(),
            decision,
            learnt: Learnt::Known,
        };
        state.words.push(Word {
            answer,
            to,
            connection: connection.clone(),
            end,
            is_over: false,
        });
    }

    fn mood(&self) -> Mood {
        let mut state = self.state();
        let is_calm = state.is_calm;
        Mood::draw(&mut state.rng, is_calm)
    }

    /// Whether a question for this domain gets no answer now.
    fn has_no_dns(&self, domain: &Domain) -> bool {
        let mut state = self.state();
        let is_silent = !state.is_calm && state.rng.chance(30);
        drop(state);
        if is_silent {
            self.note("no_dns", domain.as_str());
        }
        is_silent
    }

    fn is_calm(&self) -> bool {
        self.state().is_calm
    }

    /// The connection was lost when the server was at this step.
    fn lost(&self, step: Step) {
        lost(&self.state().book, step);
    }

    /// Something went wrong on purpose, or because of a fault.
    fn note(&self, name: &str, what: &str) {
        let state = self.state();
        state.book.count(&format!("outside.{name}"));
        state.trace.note(OUTSIDE, name, what, &[]);
    }

    fn ended(&self, peer: SocketAddr, result: &Result<(), Failure>) {
        if let Err(failure) = result {
            self.note("broken", &format!("{peer}: {failure}"));
        }
        if let Err(Failure::Protocol(text)) = result {
            self.state()
                .book
                .violation("S00", format!("to the world outside: {text}"));
        }
    }
}

fn lost(book: &Book, step: Step) {
    book.count(&format!("outside.lost_at_{step:?}").to_lowercase());
}
