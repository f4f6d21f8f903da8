//! Whether mail gets in by the uplinks that have a host name: a node of another site connects to port 25 there, and listens for the greeting.
//!
//! The directory's leader has it done and writes it down, not the uplink's own node: that may be what is dead or cut off.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use admin_types::{self as api, HealthCode};
use core_types::limits::{INBOUND_TESTERS_MAX, INBOUND_TESTS_MAX, RELAY_CONNECT_TIMEOUT};
use core_types::{GroupId, NodeId, SiteId};
use directory::LookupError;
use futures_util::future::join_all;
use relay::{Dns, Outbound};
use serde::{Deserialize, Serialize};
use state::DirectoryOp;
use state::rows::{Exit, Inlet};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};
use transport::Rpc;

use super::{POLL_INTERVAL, outbound_by, public_address, published};
use crate::Egress;
use cluster::leads;

/// The result of an inbound probe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ProbeResult {
    Greeted,
    /// Something answers, but no mail server that is ready.
    Rejected,
    /// That may be the doing of either end's ISP.
    Silence,
}

/// Connects and listens; no mail is sent.
///
/// # Errors
/// This machine cannot try.
pub(super) async fn probe(outbound: &dyn Outbound, to: SocketAddr) -> io::Result<ProbeResult> {
    let greeting = async {
        let (mut stream, mut code) = (outbound.connect(to).await?, [0; 3]);
        let is_greeted = stream.read_exact(&mut code).await.is_ok() && code == *b"220";
        let _ = stream.write_all(b"QUIT\r\n").await;
        io::Result::Ok(if is_greeted {
            ProbeResult::Greeted
        } else {
            ProbeResult::Rejected
        })
    };
    let knocked = timeout(RELAY_CONNECT_TIMEOUT, greeting).await;
    knocked
        .unwrap_or(Ok(ProbeResult::Silence))
        .or_else(|error| match error.kind() {
            ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset => Ok(ProbeResult::Rejected),
            ErrorKind::TimedOut | ErrorKind::HostUnreachable => Ok(ProbeResult::Silence),
            _ => Err(error),
        })
}

/// The node that probes.
#[derive(Debug)]
struct Prober {
    node: NodeId,
    /// Empty: as its system routes.
    uplink: String,
    /// Whether there is a reason to believe that its ISP lets it out on port 25, as many do not.
    gets_out: bool,
}

/// What the directory says.
#[derive(Default)]
pub(crate) struct Known {
    sites: BTreeMap<NodeId, SiteId>,
    exits: BTreeMap<NodeId, Vec<Exit>>,
    inlets: BTreeMap<NodeId, Vec<Inlet>>,
}

impl Known {
    /// Nothing where there is no other site.
    pub(crate) async fn read(egress: &Egress) -> Result<Self, LookupError> {
        if egress.cluster.members.gateway_nodes().is_empty() {
            return Ok(Self::default());
        }
        let read = egress
            .cluster
            .store
            .directory()
            .query(|reader| Ok((reader.nodes()?, reader.inlets()?)));
        let (nodes, inlets) = read.await?;
        Ok(Self {
            sites: nodes.into_iter().map(|row| (row.node, row.site)).collect(),
            exits: published(egress).await?,
            inlets: inlets.into_iter().map(|row| (row.node, row.inlets)).collect(),
        })
    }

    pub(super) fn checks(&self) -> Vec<api::Check> {
        let all = self
            .inlets
            .iter()
            .flat_map(|(node, inlets)| inlets.iter().map(move |inlet| (node, inlet)));
        let closed = all.filter(|(_, inlet)| !inlet.is_open).map(|(node, inlet)| {
            HealthCode::InboundClosed.check(format!(
                "inbound mail cannot arrive over uplink {} of node {node}: node {} gets no SMTP greeting at {}.",
                inlet.uplink, inlet.seen_by, inlet.address
            ))
        });
        closed.collect()
    }

    /// Who may test an exit of `node`, the best first: each site has its turn before any has a second one.
    fn testers(&self, node: NodeId, is_ipv6: bool) -> Vec<Prober> {
        let mut all = Vec::new();
        for (&other, _) in self
            .sites
            .iter()
            .filter(|(_, site)| Some(*site) != self.sites.get(&node))
        {
            let exits = self.exits.get(&other).into_iter().flatten();
            let good = exits.filter(|exit| exit.trouble.is_none() && !exit.is_metered && exit.is_ipv6 == is_ipv6);
            all.extend(good.map(|exit| Prober {
                node: other,
                uplink: exit.uplink.clone(),
                gets_out: true,
            }));
            let mut found = self.inlets.values().flatten();
            let gets_out = found.any(|inlet| inlet.seen_by == other && inlet.address.is_ipv6() == is_ipv6);
            all.push(Prober {
                node: other,
                uplink: String::new(),
                gets_out,
            });
        }
        all.sort_by_key(|tester| !tester.gets_out);
        let mut turns = BTreeMap::new();
        let turn = |tester: Prober| {
            (
                *turns
                    .entry(self.sites.get(&tester.node))
                    .and_modify(|turn| *turn += 1)
                    .or_insert(0_usize),
                tester,
            )
        };
        let mut all: Vec<_> = all.into_iter().map(turn).collect();
        all.sort_by_key(|(turn, _)| *turn);
        all.into_iter().map(|(_, tester)| tester).collect()
    }

    /// Tests an exit now; nothing where nobody can tell. `public`: where other sites see it.
    pub(super) async fn test(
        &self,
        egress: &Egress,
        node: NodeId,
        exit: &Exit,
        public: Option<IpAddr>,
    ) -> Option<Inlet> {
        let is_there = |tester: &Prober| {
            tester.node == egress.cluster.identity.node() || egress.cluster.transport.is_reachable(tester.node)
        };
        let testers = self.testers(node, exit.is_ipv6).into_iter().filter(is_there);
        let testers: Vec<Prober> = testers.take(INBOUND_TESTERS_MAX).collect();
        let by = |tester| async move {
            let (address, knocked) = timeout(TIMEOUT, ask(egress, tester, exit, public)).await.ok()??;
            finding(tester, exit, address, &knocked)
        };
        let first = by(testers.first()?).await;
        if first.as_ref().is_some_and(|inlet| inlet.is_open) {
            return first;
        }
        // The first one once more: one connection that fails says little.
        let all = join_all(testers.iter().map(by)).await;
        all.into_iter().flatten().min_by_key(|inlet| !inlet.is_open)
    }
}

fn finding(tester: &Prober, exit: &Exit, address: IpAddr, knocked: &ProbeResult) -> Option<Inlet> {
    (tester.gets_out || *knocked != ProbeResult::Silence).then(|| Inlet {
        uplink: exit.uplink.clone(),
        address,
        seen_by: tester.node,
        is_open: *knocked == ProbeResult::Greeted,
    })
}

async fn ask(egress: &Egress, tester: &Prober, exit: &Exit, public: Option<IpAddr>) -> Option<(IpAddr, ProbeResult)> {
    let through = egress.through(tester.node, &tester.uplink);
    let (is_here, settings) = (
        tester.node == egress.cluster.identity.node(),
        &egress.cluster.config.relay,
    );
    // The tester's: that of the exit's own site may answer with addresses of its LAN.
    let dns: &dyn Dns = if is_here { egress.plain.dns().as_ref() } else { &through };
    let fits = |address: &IpAddr| {
        address.is_ipv6() == exit.is_ipv6 && (settings.allow_private || outbound::is_public(*address))
    };
    // Other sites may see it through a VPN.
    let address = match public.filter(|address| fits(address) && outbound::is_public(*address)) {
        Some(address) => address,
        None => dns
            .addresses(&exit.hostname)
            .await
            .ok()?
            .known
            .into_iter()
            .filter(fits)
            .min()?,
    };
    let to = SocketAddr::new(address, settings.port);
    let knocked = match is_here {
        true => probe(outbound_by(egress, &tester.uplink)?.as_ref(), to).await.ok()?,
        false => through.probe(to).await?,
    };
    Some((address, knocked))
}

/// An uplink's name, host name, kind and address. Several nodes may stand behind one.
type Line = (String, String, bool, Option<IpAddr>);

/// Keeps the directory's findings fresh whenever this node leads it.
pub(super) async fn run(egress: Arc<Egress>) {
    let worker = egress.cluster.workers.register("inbound-probes");
    let (mut found, mut was_metered) = (BTreeMap::new(), false);
    loop {
        sleep(POLL_INTERVAL).await;
        if std::mem::replace(&mut was_metered, is_metered(&egress)) != was_metered {
            found.clear();
        }
        let run = worker.start();
        if leads(&egress.cluster.groups, GroupId::DIRECTORY)
            && let Err(error) = renew(&egress, &mut found).await
        {
            run.fail(&error);
            tracing::debug!(error, "whether mail gets in by the uplinks was not written down yet");
        }
    }
}

/// Whether asking other sites for a probe is paid for.
fn is_metered(egress: &Egress) -> bool {
    let mut others = egress.cluster.members.gateway_nodes().into_iter().flatten();
    others.any(|node| egress.cluster.transport.is_metered(node))
}

/// `found`: with until when it holds.
async fn renew(egress: &Egress, found: &mut BTreeMap<Line, (Instant, Option<Inlet>)>) -> Result<(), String> {
    let known = &Known::read(egress).await.map_err(|error| error.to_string())?;
    found.retain(|_, (until, _)| Instant::now() < *until);
    let (mut lines, mut due) = (BTreeMap::<NodeId, Vec<Line>>::new(), BTreeMap::new());
    for (&node, exits) in &known.exits {
        for exit in exits {
            let public = public_address(egress, node, exit).await;
            let line = (exit.uplink.clone(), exit.hostname.clone(), exit.is_ipv6, public);
            if !found.contains_key(&line) {
                due.insert(line.clone(), (node, exit, public));
            }
            lines.entry(node).or_default().push(line);
        }
    }
    for some in Vec::from_iter(due).chunks(INBOUND_TESTS_MAX) {
        let tests = some.iter().map(|(line, (node, exit, public))| async move {
            let inlet = known.test(egress, *node, exit, *public).await;
            let holds = match &inlet {
                _ if is_metered(egress) => METERED_FOR,
                Some(inlet) if inlet.is_open && exit.is_metered => METERED_FOR,
                Some(inlet) if inlet.is_open => OPEN_FOR,
                _ => AGAIN,
            };
            (line.clone(), (Instant::now() + holds, inlet))
        });
        found.extend(join_all(tests).await);
    }
    for &node in known.sites.keys() {
        let own = lines.get(&node).into_iter().flatten();
        let inlets: Vec<Inlet> = own.filter_map(|line| found.get(line)?.1.clone()).collect();
        // Who lost the lead meanwhile may have been the one that was cut off.
        if inlets.iter().ne(known.inlets.get(&node).into_iter().flatten())
            && leads(&egress.cluster.groups, GroupId::DIRECTORY)
        {
            tracing::info!(%node, ?inlets, "inbound SMTP reachability of a node's uplinks changed");
            let told = egress
                .cluster
                .store
                .directory()
                .propose(DirectoryOp::SetInlets { node, inlets })
                .await;
            if let state::Outcome::Refused(refusal) = told.map_err(|error| error.to_string())? {
                return Err(refusal.to_string());
            }
        }
    }
    Ok(())
}

/// How long one tester may take, with DNS.
const TIMEOUT: Duration = Duration::from_secs(15);
/// For how long an uplink that lets mail in is not tested again.
const OPEN_FOR: Duration = Duration::from_secs(60);
/// The same where that is paid for.
const METERED_FOR: Duration = Duration::from_secs(3600);
/// The same for others: somebody may be mending them.
const AGAIN: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

    fn exit(uplink: &str, is_metered: bool) -> Exit {
        Exit {
            uplink: uplink.to_owned(),
            hostname: "mx.test".to_owned(),
            is_ipv6: false,
            is_metered,
            trouble: None,
        }
    }

    fn sites(sites: &[SiteId]) -> Known {
        Known {
            sites: (1..).map(NodeId).zip(sites.iter().copied()).collect(),
            ..Known::default()
        }
    }

    #[test]
    fn other_sites_test_in_turn_and_by_their_exits_first() {
        assert!(sites(&[SiteId(1); 3]).testers(NodeId(1), false).is_empty());
        let mut known = sites(&[1, 1, 2, 2, 3].map(SiteId));
        known
            .exits
            .insert(NodeId(4), vec![exit("mobile", true), exit("fibre", false)]);
        let testers = known.testers(NodeId(1), false);
        let testers: Vec<_> = testers.iter().map(|one| (one.node.0, one.uplink.as_str())).collect();
        assert_eq!(testers, [(4, "fibre"), (5, ""), (3, ""), (4, "")]);
    }

    #[test]
    fn silence_counts_only_from_who_got_out_before() {
        let mut known = sites(&[1, 2].map(SiteId));
        let found = |known: &Known, knocked| {
            finding(
                &known.testers(NodeId(1), false)[0],
                &exit("dsl", false),
                ADDRESS,
                &knocked,
            )
        };
        assert_eq!(found(&known, ProbeResult::Silence), None);
        assert!(!found(&known, ProbeResult::Rejected).unwrap().is_open);
        for (knocked, checks) in [
            (ProbeResult::Greeted, 0),
            (ProbeResult::Silence, 1),
            (ProbeResult::Silence, 1),
            (ProbeResult::Greeted, 0),
        ] {
            known.inlets.insert(NodeId(1), vec![found(&known, knocked).unwrap()]);
            assert_eq!(known.checks().len(), checks);
        }
        assert!(!known.testers(NodeId(1), true)[0].gets_out);
    }

    /// Says this, and then nothing.
    struct Server(Result<&'static str, ErrorKind>);

    #[async_trait::async_trait]
    impl Outbound for Server {
        async fn connect(&self, _: SocketAddr) -> io::Result<listener::BoxStream> {
            let (near, mut far) = tokio::io::duplex(64);
            far.write_all(self.0?.as_bytes()).await?;
            tokio::spawn(async move { far.read_u8().await });
            Ok(Box::new(near))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_greeting_shows_that_mail_gets_in() {
        for (says, knocked) in [
            (Ok("220 mx\r\n"), Some(ProbeResult::Greeted)),
            (Ok("554 no\r\n"), Some(ProbeResult::Rejected)),
            (Ok(""), Some(ProbeResult::Silence)),
            (Err(ErrorKind::ConnectionRefused), Some(ProbeResult::Rejected)),
            (Err(ErrorKind::NetworkUnreachable), None),
        ] {
            assert_eq!(probe(&Server(says), SocketAddr::new(ADDRESS, 25)).await.ok(), knocked);
        }
    }
}
