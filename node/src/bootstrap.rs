//! The unattended start: a node with an empty data directory founds or joins a cluster, and a member admits such nodes.
//! A volume that was only unmounted meanwhile rejoins when it is back.
//!
//! Invariant: a cluster is founded only by the first of at least two listed peers, and only when all the others have
//! said that they are empty and have the same list. Silence, or an empty directory alone, never founds one.
//!
//! Not here: the steps themselves, which are those of `cluster init`, `node add`, `node join` and `setup`.

mod admission;
mod channel;
mod restore;
mod volume;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use admin_api::values;
use admin_client::{Client, Exit, Failure};
use cluster::Cluster;
use cluster::files::IDENTITY;
use cluster::membership::replaced;
use config::Config;
use core_types::BoxFuture;
use futures_util::future::join_all;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use self::channel::{Channel, ChannelError, Request, Response};
pub(crate) use self::volume::Volume;
use crate::commands;
use crate::setup::{self, Administrator};

/// The checked `[bootstrap]` section of a node.
pub(crate) struct Bootstrap {
    config: Config,
    channel: Option<Channel>,
    administrator: Option<Administrator>,
}

/// What an empty node does after it has asked its peers.
#[derive(Debug, PartialEq, Eq)]
enum Step<'a> {
    Found,
    /// Through one of these.
    Join(Vec<&'a str>),
    Wait(String),
}

impl Bootstrap {
    /// Reads the section's files.
    pub(crate) fn new(config: &Config) -> Result<Self, Failure> {
        let section = &config.bootstrap;
        let channel = section.secret_file.as_deref().map(open_channel).transpose()?;
        if channel.is_some() {
            setup::check_name("bootstrap.name", config.bootstrap_name()).map_err(misconfigured)?;
        } else if !section.peers.is_empty() {
            return Err(misconfigured("bootstrap.peers needs bootstrap.secret_file"));
        }
        let administrator = |domain: &str| {
            let password = section.admin_password_file.as_deref();
            let password = password.map(|path| read_secret("bootstrap.admin_password_file", path));
            let domain = setup::parse_domain("bootstrap.domain", domain).map_err(misconfigured)?;
            Administrator::new(
                domain,
                ("bootstrap.admin", section.admin.as_deref()),
                password.transpose()?,
            )
            .map_err(misconfigured)
        };
        Ok(Self {
            config: config.clone(),
            channel,
            administrator: section.domain.as_deref().map(administrator).transpose()?,
        })
    }

    /// Returns once the data directory belongs to a member, or at once with `None` if this node has no peers to ask.
    pub(crate) fn become_member(&self) -> BoxFuture<'_, Result<Option<Volume>, Failure>> {
        Box::pin(async move {
            let (config, peers) = (&self.config, self.config.bootstrap.peer_addresses());
            let Some(channel) = self.channel.as_ref().filter(|_| !peers.is_empty()) else {
                return Ok(None);
            };
            if config.data_dir.join(IDENTITY).exists() {
                let volume = Volume::open(config, channel);
                if let Some(volume) = &volume {
                    volume.rejoin_if_replaced(config).await;
                }
                return Ok(volume);
            }
            let admit = Request::Admit {
                name: config.bootstrap_name().to_owned(),
                address: config.advertised().unwrap_or_default(),
            };
            // A directory that has lost only its identity must not be called empty.
            commands::check_new(config)?;
            let (mut tasks, state) = (JoinSet::new(), Response::Empty(peers.clone()));
            let answer = move |_| std::future::ready(state.clone());
            tasks.spawn(channel.clone().serve(bind(config).await?, answer));
            let (own, mut last_reason) = (config.bootstrap_address().unwrap_or_default(), String::new());
            loop {
                let mut asked = Vec::new();
                for peer in peers.iter().filter(|peer| **peer != own) {
                    asked.push(async move { (peer.as_str(), channel.ask(peer, &Request::State).await) });
                }
                let reason = match next_step(&own, &peers, &join_all(asked).await) {
                    Step::Found => {
                        tracing::info!("all peers are empty: founding a new cluster");
                        commands::cluster_init(config, config.bootstrap_name(), "site-1", MAILBOX_GROUPS)?;
                        break;
                    }
                    Step::Join(members) => match join(config, channel, &members, &admit).await {
                        Ok(()) => break,
                        Err(reason) => reason,
                    },
                    Step::Wait(reason) => reason,
                };
                if reason != last_reason {
                    tracing::warn!(reason, "the data directory is empty, and this node waits");
                    last_reason = reason;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            // Frees the port.
            tasks.shutdown().await;
            Ok(Volume::open(config, channel))
        })
    }

    /// The tasks of a running node: it admits empty nodes, and the first one adds the domain and the administrator.
    pub(crate) fn spawn_tasks(self, cluster: Arc<Cluster>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        let config = self.config;
        tasks.spawn(replaced::finish_return(Arc::clone(&cluster)));
        if let Some(path) = config.bootstrap.restore_file.clone() {
            tasks.spawn(restore::run(Arc::clone(&cluster), path));
        } else if let Some(administrator) = self.administrator {
            let client = Client::of_node(&config.data_dir);
            tasks.spawn(async move {
                if let Err(failure) = administrator.create_in_new_cluster(&client).await {
                    tracing::error!(%failure, "cannot create bootstrap.domain and its administrator");
                }
            });
        }
        if let Some(channel) = self.channel {
            tasks.spawn(async move {
                match bind(&config).await {
                    Ok(listener) => {
                        channel
                            .serve(listener, move |request| {
                                admission::answer(Arc::clone(&cluster), request)
                            })
                            .await
                    }
                    Err(failure) => tracing::error!(%failure, "this node admits no new nodes"),
                }
            });
        }
        tasks
    }
}

/// `answers` are those of all peers but this node, `own`.
fn next_step<'a>(own: &str, peers: &[String], answers: &[(&'a str, Result<Response, ChannelError>)]) -> Step<'a> {
    let members = answers
        .iter()
        .filter(|(_, answer)| matches!(answer, Ok(Response::Member)));
    let members: Vec<&str> = members.map(|(peer, _)| *peer).collect();
    if !members.is_empty() {
        return Step::Join(members);
    }
    let obstacle = answers.iter().find_map(|(peer, answer)| match answer {
        Ok(Response::Empty(theirs)) if theirs == peers => None,
        Ok(_) => Some(format!("{peer}: it has another list in bootstrap.peers")),
        Err(error) => Some(format!("{peer}: {error}; it may be a member of an existing cluster")),
    });
    match (obstacle, peers.first()) {
        (Some(reason), _) => Step::Wait(reason),
        (None, Some(first)) if first != own => Step::Wait(format!(
            "{first} founds the cluster, if that is the host in its listen.cluster_advertised"
        )),
        _ if answers.is_empty() => Step::Wait(
            "no other peer is listed; to found a cluster on a single server, run `everpost cluster init` once"
                .to_owned(),
        ),
        _ => Step::Found,
    }
}

/// The error is why no member has admitted this node.
async fn join(config: &Config, channel: &Channel, members: &[&str], request: &Request) -> Result<(), String> {
    let mut reasons = Vec::new();
    for member in members {
        let reason = match channel.ask(member, request).await {
            Ok(Response::Token(token)) => match commands::node_join(config, &token).await {
                Ok(joined) => {
                    tracing::info!(node = %joined.node, through = member, "joined the cluster");
                    return Ok(());
                }
                Err(failure) => {
                    // Each further token is a write to the directory.
                    tracing::warn!(%failure, "cannot join; check that the nodes reach each other's listen.cluster by UDP");
                    tokio::time::sleep(JOIN_RETRY_PAUSE).await;
                    failure.to_string()
                }
            },
            Ok(Response::Refused(reason)) => reason,
            Ok(_) => "it has no token for this node".to_owned(),
            Err(error) => error.to_string(),
        };
        reasons.push(format!("{member}: {reason}"));
    }
    Err(reasons.join("; "))
}

/// Listens on the interface of the cluster port.
async fn bind(config: &Config) -> Result<TcpListener, Failure> {
    let port = config.bootstrap.port;
    let addresses: Vec<SocketAddr> = match config.listen.cluster.filter(|address| !address.ip().is_unspecified()) {
        Some(address) => vec![(address.ip(), port).into()],
        None => vec![
            (Ipv6Addr::UNSPECIFIED, port).into(),
            (Ipv4Addr::UNSPECIFIED, port).into(),
        ],
    };
    let bound = TcpListener::bind(addresses.as_slice()).await;
    bound.map_err(|error| misconfigured(format!("bootstrap.port: cannot listen on port {port}: {error}")))
}

fn open_channel(path: &Path) -> Result<Channel, Failure> {
    let secret = read_secret("bootstrap.secret_file", path)?;
    if values::trim(&secret).len() < SECRET_BYTES_MIN {
        return Err(misconfigured(format!(
            "bootstrap.secret_file: {} has fewer than {SECRET_BYTES_MIN} characters: fill it with `openssl rand -hex 32`",
            path.display()
        )));
    }
    Channel::new(values::trim(&secret)).map_err(|error| misconfigured(format!("bootstrap.secret_file: {error}")))
}

/// A file's text without its line end.
fn read_secret(key: &str, path: &Path) -> Result<String, Failure> {
    use std::io::Read as _;
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(SECRET_BYTES_MAX).read_to_end(&mut bytes));
    let text = read
        .map_err(|error| error.to_string())
        .and_then(|_| values::decode_text(&bytes));
    let (path, uid) = (path.display(), rustix::process::geteuid().as_raw());
    let text = text.map_err(|error| misconfigured(format!("{key}: cannot read {path} as uid {uid}: {error}")))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn misconfigured(problem: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Configuration, problem.to_string())
}

/// Anybody who reaches the port can test guesses against the certificate, without asking the node again.
const SECRET_BYTES_MIN: usize = 32;
const SECRET_BYTES_MAX: u64 = 4096;
/// As `setup` makes them.
const MAILBOX_GROUPS: u32 = 16;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const JOIN_RETRY_PAUSE: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_peer_founds_and_only_when_all_others_are_empty() {
        let peers = ["a", "b", "c"].map(str::to_owned).to_vec();
        // Empty, empty with another list, a member, and silent.
        let answer = |kind| match kind {
            0 => Ok(Response::Empty(peers.clone())),
            1 => Ok(Response::Empty(vec!["b".to_owned()])),
            2 => Ok(Response::Member),
            _ => Err(ChannelError::Unreachable(std::io::ErrorKind::TimedOut.into())),
        };
        for (own, [one, other]) in [("a", ["b", "c"]), ("b", ["a", "c"]), ("c", ["a", "b"])] {
            for kinds in (0..16).map(|both| [both / 4, both % 4]) {
                let step = next_step(own, &peers, &[(one, answer(kinds[0])), (other, answer(kinds[1]))]);
                assert_eq!(step == Step::Found, own == "a" && kinds == [0, 0], "{own} {kinds:?}");
                assert_eq!(matches!(step, Step::Join(_)), kinds.contains(&2), "{own} {kinds:?}");
            }
        }
        assert!(matches!(next_step("a", &peers[..1], &[]), Step::Wait(_)));
    }
}
