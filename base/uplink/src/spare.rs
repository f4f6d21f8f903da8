//! Tests a line on request, and a spare every day, so that it is not first tried in an emergency.

use std::net::SocketAddr;
use std::time::Duration;

use dns::Dnssec;
use futures_util::future::{join, join_all};
use tokio::time::timeout;

use crate::probe::TargetKind;
use crate::{Uplink, Uplinks};

impl Uplink {
    /// Its own resolvers. A phone gets a new subnet each time that it is plugged in, so its present router comes first
    /// if the configured one is no longer in the LAN.
    pub(crate) fn resolvers(&self) -> Vec<SocketAddr> {
        let mut resolvers = self.spec.resolvers.clone();
        let has_left =
            |server: &&SocketAddr| !outbound::is_public(server.ip()) && !self.sockets.is_on_link(server.ip());
        if let Some(&old) = resolvers.iter().find(has_left)
            && let Some(router) = self.sockets.router(&self.spec)
            && !resolvers.iter().any(|server| server.ip() == router)
        {
            resolvers.insert(0, SocketAddr::new(router, old.port()));
        }
        resolvers
    }
}

impl Uplinks {
    /// Probes a line and its resolvers now, even if it is a spare. Returns the server that has answered the probe, or
    /// `None` if the line has no server whose silence would count.
    ///
    /// # Errors
    /// Describes what is wrong with the line.
    pub async fn examine(&self, line: &Uplink) -> Result<Option<SocketAddr>, String> {
        let (answer, dns) = join(self.answer_over(line), self.dns_problem(line)).await;
        let problem = answer.clone().err().or(dns);

        if self.is_spare(line) {
            let before = std::mem::replace(&mut line.facts.lock().spare_problem, problem.clone());
            if before.is_none() && problem.is_some() {
                tracing::warn!(uplink = line.spec.name, problem, "a spare uplink has failed its test");
            }
        }
        problem.map_or(answer, Err)
    }

    pub(crate) fn is_spare(&self, line: &Uplink) -> bool {
        line.spec.is_metered && self.has_unmetered()
    }

    async fn dns_problem(&self, line: &Uplink) -> Option<String> {
        let mut servers = line.resolvers();
        servers.extend(self.targets_of_kind(TargetKind::Resolver));
        servers.retain(|server| line.spec.can_reach(server.ip()));
        let first = *servers.first()?;

        let ping = |server: SocketAddr| async move {
            let dns = line.dns(&[server], Dnssec::default()).ok()?;
            timeout(DNS_TIMEOUT, dns.ping()).await.ok()
        };
        let answers = join_all(Vec::from_iter(servers.into_iter().map(ping))).await;
        (!answers.contains(&Some(true))).then(|| format!("no answer from the name server {}", first.ip()))
    }
}

const DNS_TIMEOUT: Duration = Duration::from_secs(6);
