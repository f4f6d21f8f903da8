//! Connections that made no progress on an uplink, and what follows from them.
//!
//! A stall alone says nothing about the line: the server may be slow. So it only changes the next connection to that
//! server. The line is blamed once the same step has succeeded over another line, or with smaller packets.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

/// What a connection waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Connection,
    /// The first words of a mail server.
    Greeting,
    /// The reply to the start of TLS, which fills the server's packets.
    Handshake,
    /// The reply to less than a full packet.
    Command,
    /// The reply to more.
    Transfer,
}

impl Step {
    const fn has_full_packets(self) -> bool {
        matches!(self, Self::Handshake | Self::Transfer)
    }
}

/// The stalls of one uplink.
#[derive(Default)]
pub(crate) struct Stalls {
    by_server: BTreeMap<SocketAddr, Stall>,
    /// When a connection last stalled on full packets.
    large_at: Option<Instant>,
    blame: Option<Blame>,
}

struct Stall {
    at: Instant,
    /// `None` if there is nothing to learn about the line.
    step: Option<Step>,
    /// Stalls in a row, and zero once the server has been reached over this line.
    count: u8,
    /// Nothing is left to try on this line but to wait.
    needs_patience: bool,
    /// The server has since answered promptly over another route, so it is not slow.
    is_explained: bool,
}

struct Blame {
    at: Instant,
    server: SocketAddr,
    step: Step,
    is_worked_around: bool,
}

impl Stalls {
    /// `is_up`: the probes show that the line as a whole has not failed.
    pub(crate) fn add(&mut self, server: SocketAddr, step: Step, had_small_packets: bool, is_up: bool) {
        if step.has_full_packets() {
            self.large_at = Some(Instant::now());
        }
        let count = self.count(server).saturating_add(1);
        let may_be_size = step.has_full_packets() && !had_small_packets;
        let stall = Stall {
            at: Instant::now(),
            step: is_up.then_some(step),
            count,
            needs_patience: step != Step::Connection && (count > 1 || !may_be_size),
            is_explained: false,
        };
        self.insert(server, stall);
    }

    /// A reset sends the next connection another way, and blames nobody.
    pub(crate) fn add_reset(&mut self, server: SocketAddr) {
        let stall = Stall {
            at: Instant::now(),
            step: None,
            count: self.count(server).saturating_add(1),
            needs_patience: self.needs_patience(server),
            is_explained: false,
        };
        self.insert(server, stall);
    }

    fn insert(&mut self, server: SocketAddr, stall: Stall) {
        self.by_server.retain(|_, stall| stall.at.elapsed() < STALL_MEMORY);
        if self.by_server.len() < SERVERS_MAX || self.by_server.contains_key(&server) {
            self.by_server.insert(server, stall);
        }
    }

    /// The line is down, which explains its stalls.
    pub(crate) fn excuse(&mut self) {
        self.by_server.clear();
        self.blame.take_if(|blame| blame.step == Step::Connection);
    }

    /// Notes a step that has succeeded over this line. Returns whether the blame has changed.
    pub(crate) fn succeed_here(&mut self, server: SocketAddr, step: Step, patience: Patience, is_small: bool) -> bool {
        let is_prompt = patience == Patience::Limited;
        let mut has_changed = false;
        if let Some(stall) = self.by_server.get_mut(&server)
            && stall.step.is_none_or(|stalled| stalled == step)
            && (stall.step.is_some() || step == Step::Transfer)
        {
            let was_size = stall.step.take().is_some() && !stall.needs_patience && is_small && is_prompt;
            stall.count = 0;
            if was_size && step.has_full_packets() {
                self.blame(server, step, true);
                has_changed = true;
            }
        }

        let is_normal = is_prompt && !(is_small && step.has_full_packets());
        if is_normal && self.blame.take_if(|blame| blame.step == step).is_some() {
            self.large_at = None;
            has_changed = true;
        }
        has_changed
    }

    /// Notes a step that has promptly succeeded over another route. Returns whether this line is blamed for it.
    pub(crate) fn succeed_elsewhere(&mut self, server: SocketAddr, step: Step) -> bool {
        let stall = self.by_server.get_mut(&server);
        let Some(stall) = stall.filter(|stall| stall.at.elapsed() < PROOF_TIME && stall.step == Some(step)) else {
            return false;
        };
        stall.is_explained = true;

        let is_blamed = self.blame.as_ref().is_none_or(|blame| blame.at.elapsed() >= PROOF_TIME);
        if is_blamed {
            self.blame(server, step, false);
        }
        is_blamed
    }

    fn blame(&mut self, server: SocketAddr, step: Step, is_worked_around: bool) {
        self.blame = Some(Blame {
            at: Instant::now(),
            server,
            step,
            is_worked_around,
        });
    }

    pub(crate) fn count(&self, server: SocketAddr) -> u8 {
        self.recent(server).map_or(0, |stall| stall.count)
    }

    pub(crate) fn needs_patience(&self, server: SocketAddr) -> bool {
        self.recent(server)
            .is_some_and(|stall| stall.needs_patience && !stall.is_explained)
    }

    /// Whether another try over this line is unlikely to go better.
    pub(crate) fn is_obstructed(&self, server: SocketAddr) -> bool {
        let is_hopeless = |stall: &Stall| stall.needs_patience || stall.step == Some(Step::Connection);
        // The detour may be metered, and a try without patience costs little.
        let is_due_again = |stall: &Stall| stall.is_explained && stall.at.elapsed() >= DETOUR_TIME;
        self.recent(server)
            .is_some_and(|stall| stall.count > 0 && is_hopeless(stall) && !is_due_again(stall))
    }

    fn recent(&self, server: SocketAddr) -> Option<&Stall> {
        self.by_server
            .get(&server)
            .filter(|stall| stall.at.elapsed() < STALL_MEMORY)
    }

    pub(crate) fn needs_small_packets(&self) -> bool {
        self.large_at.is_some_and(|at| at.elapsed() < SMALL_PACKETS_TIME)
    }

    /// Whether other lines come first.
    pub(crate) fn yields(&self) -> bool {
        let is_open = |blame: &Blame| !blame.is_worked_around && blame.at.elapsed() < STALL_MEMORY;
        self.blame.as_ref().is_some_and(is_open)
    }

    /// What the line is blamed for, as the end of a sentence about it.
    pub(crate) fn description(&self) -> Option<String> {
        let blame = self.blame.as_ref().filter(|blame| blame.at.elapsed() < BLAME_TIME)?;
        let server = blame.server;
        Some(match (blame.is_worked_around, blame.step.has_full_packets()) {
            (true, _) => format!(
                "drops full-size packets, as with a wrong MTU: a transfer to {server} stalled, and then succeeded with \
                 smaller ones"
            ),
            (false, true) => format!(
                "stalls on large transfers, as with a wrong MTU: one to {server} succeeded only over another route"
            ),
            (false, false) => format!(
                "stalls, as behind a captive portal: {server} does not answer over it, but does over another route"
            ),
        })
    }
}

/// Whether a connection is given up when it stalls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Patience {
    Limited,
    /// Only the protocol's own timeouts apply.
    Unlimited,
}

/// How long a server's connections avoid a line, and a blamed line yields to the others.
const STALL_MEMORY: Duration = Duration::from_secs(10 * 60);
/// How long a last resort comes first after it has reached a server.
const DETOUR_TIME: Duration = Duration::from_secs(120);
/// A later success may be due to the server's recovery.
const PROOF_TIME: Duration = Duration::from_secs(120);
/// Then full packets get another chance, which delays one message if the path is still broken.
const SMALL_PACKETS_TIME: Duration = Duration::from_secs(3600);
const BLAME_TIME: Duration = Duration::from_secs(24 * 3600);
const SERVERS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_slow_greeting_keeps_mail_on_the_last_resort_only_briefly() {
        let (mut stalls, server) = (Stalls::default(), "192.0.2.25:587".parse().unwrap());
        stalls.add(server, Step::Greeting, false, true);
        assert!(stalls.needs_patience(server));

        stalls.succeed_elsewhere(server, Step::Greeting);
        assert!(stalls.is_obstructed(server));

        tokio::time::advance(DETOUR_TIME).await;
        assert!(!stalls.is_obstructed(server) && !stalls.needs_patience(server));
    }
}
