//! What to do after a command has failed. Gmail and Exchange tell of throttling only in the text of their responses.

use std::io;
use std::time::Duration;

use crate::report::note;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Repeat,
    /// Repeat it in a new session.
    Reconnect,
    /// The server throttles for longer than a run waits.
    Later,
    /// The server stays unavailable, perhaps only for this item.
    Skip,
    Fail,
}

/// The failures of one command so far.
#[derive(Default)]
pub(super) struct Retry {
    waited: Duration,
    has_reconnected: bool,
    /// The previous command ended with [`Next::Skip`], so this one waits only briefly.
    follows_skip: bool,
}

impl Retry {
    pub(super) fn new(follows_skip: bool) -> Self {
        Self {
            follows_skip,
            ..Self::default()
        }
    }

    /// Decides, and waits if the server throttles.
    pub(super) async fn after(&mut self, error: &io::Error, is_broken: bool, user: &str) -> Next {
        let (next, pause) = self.decide(&error.to_string().to_lowercase(), is_broken);
        if !pause.is_zero() {
            note(&format!("{user}: waiting for {} s: {error}", pause.as_secs()));
            tokio::time::sleep(pause).await;
        }
        next
    }

    fn decide(&mut self, text: &str, is_broken: bool) -> (Next, Duration) {
        let has = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
        if has(&DAILY_LIMIT) {
            return (Next::Later, Duration::ZERO);
        }
        if has(&THROTTLED) {
            let suggested = text.split_once("backoff time:");
            let suggested = suggested.and_then(|(_, rest)| rest.split_whitespace().next()?.parse().ok());
            let (pause, limit) = match suggested {
                Some(millis) => (Duration::from_millis(millis), SUGGESTED_WAIT_MAX),
                None => (self.waited, WAIT_MAX),
            };
            let pause = pause.max(Duration::from_secs(1));
            // Exchange closes the connection of a throttled client.
            (self.waited, self.has_reconnected) = (self.waited.saturating_add(pause), false);
            return match self.waited > limit {
                true => (Next::Later, Duration::ZERO),
                false => (Next::Repeat, pause),
            };
        }
        if has(&UNAVAILABLE) {
            let pause = self.waited.max(Duration::from_secs(1));
            (self.waited, self.has_reconnected) = (self.waited + pause, false);
            let limit = if self.follows_skip {
                Duration::from_secs(1)
            } else {
                UNAVAILABLE_WAIT_MAX
            };
            return match self.waited > limit {
                true => (Next::Skip, Duration::ZERO),
                false => (Next::Repeat, pause),
            };
        }
        let is_first = (is_broken || has(&SESSION_ENDED)) && !std::mem::replace(&mut self.has_reconnected, true);
        (if is_first { Next::Reconnect } else { Next::Fail }, Duration::ZERO)
    }
}

/// Whether an error says that the server throttles or is unavailable for now.
pub(crate) fn is_throttling(error: &str) -> bool {
    let text = error.to_lowercase();
    DAILY_LIMIT
        .iter()
        .chain(&THROTTLED)
        .chain(&UNAVAILABLE)
        .any(|phrase| text.contains(phrase))
}

/// Gmail's limit lasts for up to a day.
const DAILY_LIMIT: [&str; 2] = ["[overquota]", "exceeded command or bandwidth limits"];
const THROTTLED: [&str; 6] = [
    "the endpoint answered 429",
    "request is throttled",
    "[throttled]",
    "server unavailable",
    "too many simultaneous connections",
    "maximum number of connections",
];
/// The temporary failures of RFC 5530 3, of servers without its codes, and of a token endpoint.
const UNAVAILABLE: [&str; 5] = [
    "[unavailable]",
    "[inuse]",
    "temporar",
    "try again later",
    "the endpoint answered 5",
];
/// Some servers report a corrupt message as unavailable, so this is shorter than [`WAIT_MAX`].
const UNAVAILABLE_WAIT_MAX: Duration = Duration::from_secs(128);
/// Exchange, after an access token has expired.
const SESSION_ENDED: [&str; 2] = ["accesstokenexpired", "authenticated but not connected"];
/// All pauses of one command, if they double.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// The same if the server names them. Exchange asks for up to five minutes each time.
const SUGGESTED_WAIT_MAX: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use super::*;

    /// The pauses in seconds, and the end, of a command that always fails in the same way.
    fn course(text: &str, is_broken: bool) -> (Vec<u64>, Next) {
        let (mut retry, mut pauses) = (Retry::default(), Vec::new());
        loop {
            match retry.decide(&text.to_lowercase(), is_broken) {
                (Next::Repeat | Next::Reconnect, pause) => pauses.push(pause.as_secs()),
                (end, _) => return (pauses, end),
            }
        }
    }

    #[test]
    fn throttling_is_waited_for_within_bounds() {
        let suggested = |millis: u64| format!("Request is throttled. Suggested Backoff Time: {millis} milliseconds");
        assert_eq!(course(&suggested(299_961), false), (vec![299; 12], Next::Later));
        assert_eq!(course(&suggested(u64::MAX), false), (vec![], Next::Later));
        assert_eq!(course(&suggested(0), false), (vec![1; 3600], Next::Later));
        let doubling = vec![1, 1, 2, 4, 8, 16, 32, 64, 128, 256];
        assert_eq!(course("Server Unavailable. 15", true), (doubling, Next::Later));
        let daily = "[OVERQUOTA] Account exceeded command or bandwidth limits.";
        assert_eq!(course(daily, true), (vec![], Next::Later));
    }

    #[test]
    fn an_unavailable_server_is_waited_for_once() {
        let doubling = vec![1, 1, 2, 4, 8, 16, 32, 64];
        assert_eq!(
            course("[UNAVAILABLE] Backend down", false),
            (doubling.clone(), Next::Skip)
        );
        assert_eq!(course("the endpoint answered 503", false), (doubling, Next::Skip));
        let mut retry = Retry::new(true);
        assert_eq!(retry.decide("[unavailable]", false).0, Next::Repeat);
        assert_eq!(retry.decide("[unavailable]", false).0, Next::Skip);
    }

    #[test]
    fn an_ended_session_is_replaced_once() {
        assert_eq!(course("the server closed the connection", true), (vec![0], Next::Fail));
        assert_eq!(
            course("Session invalidated - AccessTokenExpired", false),
            (vec![0], Next::Fail)
        );
        assert_eq!(course("Mailbox doesn't exist", false), (vec![], Next::Fail));
    }
}
