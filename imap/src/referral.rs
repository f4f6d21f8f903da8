//! Login referrals to an account's home site (RFC 2221).
//!
//! Any node can serve any account, so whenever a referral is in doubt, the client is served here.

use std::net::IpAddr;
use std::time::Duration;

use core_types::{AccountId, LruCache};
use directory::{Account, referrals};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::time::{Instant, timeout};

use crate::{Context, log};

/// When this node last referred each client.
pub(crate) struct Recent(Mutex<LruCache<(AccountId, IpAddr), Instant>>);

/// The URL to which a login is referred. RFC 2221 6: the caller has verified the credentials.
pub(crate) async fn find(context: &Context, account: &Account, peer: IpAddr, is_repeat: bool) -> Option<String> {
    let (store, directory) = (&context.mail, context.mail.directory());
    let here = store.own_site().await.ok()??;
    let look_up = || directory.query(|reader| referrals::home(reader, account.id, here));
    let (group, _) = look_up().await.ok()??;
    // Alpine 2.26 tries three times on one connection before it follows.
    if !context.shared.referred.admit(account.id, peer) && !is_repeat {
        return None;
    }
    store.try_group(group, TIMEOUT).await.ok()?;
    // RFC 2221 3: after a move or a failover, a stale directory would name a site that refers the client back.
    timeout(TIMEOUT, directory.confirm()).await.ok()?.ok()?;
    let (_, server) = look_up().await.ok()?.filter(|(current, _)| *current == group)?;
    log::login_referred(peer, account, &server);
    let user = account.address.to_string();
    // RFC 2221 3: `AUTH=*` keeps the client from logging in anonymously.
    Some(format!(
        "imap://{};AUTH=*@{server}/",
        utf8_percent_encode(&user, ESCAPED)
    ))
}

impl Recent {
    /// Whether a client may be referred now. One that returns soon could not follow, or was led back by DNS.
    fn admit(&self, account: AccountId, peer: IpAddr) -> bool {
        let (mut recent, key) = (self.0.lock(), (account, peer));
        let is_due = recent.get(&key).is_none_or(|last| last.elapsed() >= INTERVAL);
        if is_due {
            recent.insert(key, Instant::now(), 1);
        }
        is_due
    }
}

impl Default for Recent {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(CLIENTS_MAX)))
    }
}

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
/// The wait for the home site, and again for the directory.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than a client waits for a server that does not answer.
const INTERVAL: Duration = Duration::from_secs(300);
/// Cost: about 100 bytes each.
const CLIENTS_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_is_referred_once_in_an_interval() {
        let recent = Recent::default();
        let admit = |account, host| recent.admit(AccountId([account; 16]), IpAddr::from([192, 0, 2, host]));
        assert!(admit(1, 1) && admit(1, 2) && admit(2, 1));
        tokio::time::advance(INTERVAL / 2).await;
        assert!(!admit(1, 1));
        tokio::time::advance(INTERVAL / 2).await;
        assert!(admit(1, 1));
    }
}
