//! Senders that cannot negotiate TLS with us. Some never retry in clear text while STARTTLS is announced, so their mail
//! would bounce.
//!
//! A sender is an address with an EHLO name, since several can share a NAT or a proxy. One that has recently completed a
//! handshake is never listed. Memory: a few MiB at most.

use std::net::IpAddr;
use std::time::Duration;

use core_types::LruCache;
use tokio::time::Instant;

use super::CLIENTS_MAX;

/// The results of recent handshakes. The caches are separate, so that failures cannot evict a success.
pub(crate) struct TlsHistory {
    succeeded: LruCache<(IpAddr, String), Instant>,
    incompatible: LruCache<IpAddr, Vec<(String, Instant)>>,
}

impl Default for TlsHistory {
    fn default() -> Self {
        Self {
            succeeded: LruCache::new(CLIENTS_MAX),
            incompatible: LruCache::new(CLIENTS_MAX),
        }
    }
}

impl TlsHistory {
    /// The names at an address to which STARTTLS is not to be announced.
    pub(crate) fn incompatible_names(&self, client: IpAddr) -> Vec<String> {
        let names = self.incompatible.peek(&client).into_iter().flatten();
        names
            .filter(|(_, at)| is_recent(at))
            .map(|(name, _)| name.clone())
            .collect()
    }

    pub(crate) fn add_success(&mut self, client: IpAddr, name: &str) {
        self.forget_failure(client, name);
        self.succeeded
            .insert((client, name.to_ascii_lowercase()), Instant::now(), 1);
    }

    /// Returns whether the sender is now listed.
    pub(crate) fn add_failure(&mut self, client: IpAddr, name: &str) -> bool {
        if self
            .succeeded
            .peek(&(client, name.to_ascii_lowercase()))
            .is_some_and(is_recent)
        {
            return false;
        }
        self.forget_failure(client, name);
        let mut names = self.incompatible.remove(&client).unwrap_or_default();
        names.insert(0, (name.to_owned(), Instant::now()));
        names.truncate(NAMES_MAX);
        let weight = names.len();
        self.incompatible.insert(client, names, weight);
        true
    }

    pub(crate) fn forget_failure(&mut self, client: IpAddr, name: &str) {
        if let Some(names) = self.incompatible.get_mut(&client) {
            names.retain(|(listed, _)| !listed.eq_ignore_ascii_case(name));
        }
    }
}

fn is_recent(time: &Instant) -> bool {
    time.elapsed() < REMEMBERED_FOR
}

/// Longer than the pause between a sender's retries, which may go to other nodes first.
const REMEMBERED_FOR: Duration = Duration::from_secs(24 * 3600);
/// The listed names of one address.
const NAMES_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failures_are_bounded_and_never_outweigh_a_recent_success() {
        let (mut history, client) = (TlsHistory::default(), IpAddr::from([192, 0, 2, 1]));
        assert!(history.add_failure(client, "new.test"));
        history.add_success(client, "New.test");
        assert!(history.incompatible_names(client).is_empty());
        assert!((0..20).all(|number| history.add_failure(client, &format!("{number}.test"))));
        assert!(!history.add_failure(client, "NEW.test"));
        assert_eq!(history.incompatible_names(client).len(), NAMES_MAX);
        assert!(history.incompatible_names([192, 0, 2, 2].into()).is_empty());
        tokio::time::sleep(REMEMBERED_FOR).await;
        assert!(history.add_failure(client, "new.test"));
        assert_eq!(history.incompatible_names(client), ["new.test"]);
    }
}
