//! The floating address: one address of the LAN, which one of the live nodes that name it has.
//!
//! They settle it by ARP, on that LAN itself, so that it takes no majority and no other site. The system is only ever lent the address, for a few
//! seconds: a machine loses it when its process is killed or stands still. It uses the system directly, and no simulation runs it.

mod arp;
mod claim;
mod device;

use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use admin_api::{Check, Health};
use tokio::task::block_in_place;
use tokio::time::sleep;

use self::claim::{Act, Claim, TICK};
use self::device::Device;
use crate::checks::check;
use crate::config::{Config, Role};
use crate::start::Parts;

/// Why this node cannot hold the address, if it cannot.
#[derive(Debug, Default)]
pub(crate) struct Trouble(Mutex<Option<String>>);

impl Trouble {
    fn set(&self, address: Ipv4Addr, why: Option<&str>) {
        let message = why.map(|why| format!("this node cannot hold the floating address {address}: {why}."));
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if message.is_some() && *known != message {
            tracing::warn!(%address, why, "the floating address cannot be held; it is tried again");
        }
        *known = message;
    }

    pub(crate) fn check(&self) -> Option<Check> {
        let message = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        let advice = "`listen.floating` has to be a free address of this machine's LAN, and the process needs CAP_NET_ADMIN and CAP_NET_RAW.";
        Some(check("FLOATING_UNUSABLE", Health::Warning, message, advice))
    }
}

/// What is wrong with the address in a configuration.
pub(crate) fn wrong(config: &Config) -> Option<String> {
    let (at, address) = (&config.listen, config.listen.floating?);
    let services = [
        at.smtp,
        at.submission,
        at.submissions,
        at.lmtp,
        at.imap,
        at.imaps,
        at.pop3,
        at.pop3s,
    ];
    let bound = || services.iter().flatten().map(std::net::SocketAddr::ip);
    let why = if address.is_unspecified() || address.is_loopback() || address.is_multicast() || address.is_broadcast() {
        "a free address of the LAN is allowed"
    } else if !config.has_role(Role::Front) {
        "only a node with the role `front` can hold it"
    } else if bound().any(|own| own == address) || !bound().any(|own| own.is_unspecified()) {
        "what is to answer there has to listen on 0.0.0.0"
    } else {
        return None;
    };
    Some(format!("listen.floating: {address}: {why}"))
}

/// Holds the address whenever nobody else does, until the node stops or this is dropped. Needs a multi-threaded runtime.
pub(crate) async fn run(parts: Arc<Parts>) {
    let Some(address) = parts.config.listen.floating else {
        return;
    };
    while !parts.shutdown.is_stopped() {
        if let Err(error) = take_part(&parts, address).await {
            parts.health.floating.set(address, Some(&error.to_string()));
            sleep(AGAIN).await;
        }
    }
}

async fn take_part(parts: &Parts, address: Ipv4Addr) -> io::Result<()> {
    // The system may have each of these calls wait for others that change its network.
    let mut device = block_in_place(|| Device::open(address))?;
    let mut claim = Claim::new(device.mac());
    while !parts.shutdown.is_stopped() {
        block_in_place(|| match claim.tick(&device.heard()?) {
            Act::Nothing => Ok(()),
            Act::Probe => device.probe(),
            Act::Hold => device.hold(),
            Act::Release => device.release(),
        })?;
        let why = claim
            .is_a_strangers()
            .then_some("a machine that is no node answers for it");
        parts.health.floating.set(address, why);
        sleep(TICK).await;
    }
    sleep(LAST_WORDS).await;
    Ok(())
}

/// Between two attempts; long enough for another node to take the address.
const AGAIN: Duration = Duration::from_secs(3);
/// For how long a node that stops keeps the address at most, so that its sessions can end in order.
const LAST_WORDS: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_at_which_nothing_would_answer_is_refused() {
        let parse = |roles: &str, imap: &str, floating: &str| {
            let text = format!(
                "data_dir = '/x'\nroles = ['store'{roles}]\n[listen]\nimap = '{imap}:143'\nfloating = '{floating}'"
            );
            Config::parse(&text, std::path::Path::new("c"), std::iter::empty())
        };
        parse(", 'front'", "0.0.0.0", "10.0.0.9").unwrap();
        for (roles, imap, floating) in [
            ("", "0.0.0.0", "10.0.0.9"),
            (", 'front'", "10.0.0.1", "10.0.0.9"),
            (", 'front'", "10.0.0.9", "10.0.0.9"),
            (", 'front'", "0.0.0.0", "127.0.0.1"),
        ] {
            let error = parse(roles, imap, floating).unwrap_err().to_string();
            assert!(error.contains("listen.floating"), "{error}");
        }
    }
}
