//! The return of a volume whose node was replaced while it was not mounted.

use std::time::Duration;

use config::Config;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::channel::{Channel, Former, Request, Response};
use super::{POLL_INTERVAL, join};
use crate::commands;

/// How long a node that is refused waits for a peer to say why.
const PEERS_START_TIMEOUT: Duration = Duration::from_secs(30);

/// A data directory that belongs to a node, and the peers that can say whether that node was replaced.
pub(crate) struct Volume {
    former: Former,
    channel: Channel,
    peers: Vec<String>,
}

impl Volume {
    /// `None` if the identity cannot be read, which the start reports.
    pub(super) fn open(config: &Config, channel: &Channel) -> Option<Self> {
        let identity = commands::identity(config)?;
        let mut peers = config.bootstrap.peer_addresses();
        peers.retain(|peer| Some(peer) != config.bootstrap_address().as_ref());
        Some(Self {
            former: Former {
                cluster: identity.cluster(),
                node: identity.node().0,
            },
            channel: channel.clone(),
            peers,
        })
    }

    /// For a node that its peers refuse. They open their bootstrap ports only when they have started, so this waits.
    pub(crate) async fn was_replaced(&self) -> bool {
        let deadline = Instant::now() + PEERS_START_TIMEOUT;
        loop {
            match self.ask_peers().await {
                Some(is_replaced) => return is_replaced,
                None if self.peers.is_empty() || Instant::now() >= deadline => return false,
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Whether this node was replaced, by the first member that answers.
    async fn ask_peers(&self) -> Option<bool> {
        let request = Request::IsReplaced(self.former);
        let mut answers: FuturesUnordered<_> = self.peers.iter().map(|peer| self.channel.ask(peer, &request)).collect();
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(Response::Replaced) => return Some(true),
                Ok(Response::Member) => return Some(false),
                // That peer is down, empty, or of a version that does not know the request.
                _ => {}
            }
        }
        None
    }

    /// Rejoins the cluster if this node was replaced. It tries until that works, or until the loss is confirmed.
    pub(super) async fn rejoin_if_replaced(&self, config: &Config) {
        let request = Request::Readmit {
            former: self.former,
            name: config.bootstrap_name().to_owned(),
            address: config.advertised().unwrap_or_default(),
        };
        let peers: Vec<&str> = self.peers.iter().map(String::as_str).collect();
        let mut last_reason = String::new();
        while self.ask_peers().await == Some(true) {
            let Err(reason) = join(config, &self.channel, &peers, &request).await else {
                return;
            };
            if reason != last_reason {
                tracing::warn!(
                    reason,
                    "this node was replaced while its volume was away, and waits to rejoin"
                );
                last_reason = reason;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
