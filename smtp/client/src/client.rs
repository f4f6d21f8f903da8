//! [`RelayClient`]: one message to the servers of one destination.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use core_types::limits::{RELAY_ADDRESSES_MAX, RELAY_CONNECT_TIMEOUT};
use core_types::{BoxFuture, Domain, Entropy};
use outbound::https;
use tokio::time::Instant;

use crate::attempt::{Attempt, Progress};
use crate::idle::Idle;
use crate::policy::{Direct, Discovery, Policies};
use crate::servers::Finder;
use crate::{ClientTls, Dns, Outbound, Outcome, Relay, Route, Status, Task};

/// What the relay client is set to.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The name that it says of itself.
    pub hostname: String,
    /// The port of the servers that MX records name: 25 but for tests.
    pub port: u16,
    /// Whether MX records may lead to loopback, private and link-local addresses.
    pub allow_private: bool,
    /// Whether IPv4 is used.
    pub ipv4: bool,
    /// Whether IPv6 is used.
    pub ipv6: bool,
}

/// One way out, of several.
pub struct Way {
    /// The name of the address from which its connections come: said in EHLO.
    pub hostname: String,
    /// Whether it leads to addresses of IPv6; otherwise to those of IPv4.
    pub is_ipv6: bool,
    /// DNS, as it is reached that way.
    pub dns: Arc<dyn Dns>,
    /// Its connections.
    pub outbound: Arc<dyn Outbound>,
    /// Whether they are kept for the next message.
    pub keeps_connections: bool,
}

/// Hands messages over by SMTP, and keeps connections a few seconds for the next message.
pub struct RelayClient {
    pub(crate) settings: Settings,
    pub(crate) tls: ClientTls,
    pub(crate) dns: Arc<dyn Dns>,
    pub(crate) outbound: Arc<dyn Outbound>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) idle: Idle,
    /// The name in EHLO.
    pub(crate) hello: String,
    pub(crate) keeps_connections: bool,
    /// Without them, TLS is as route and sender want it.
    pub(crate) policies: Option<(Arc<Policies>, Arc<dyn Discovery>)>,
}

impl RelayClient {
    /// A client without connections.
    #[must_use]
    pub fn new(
        settings: Settings,
        tls: ClientTls,
        dns: Arc<dyn Dns>,
        outbound: Arc<dyn Outbound>,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        Self {
            hello: settings.hostname.clone(),
            keeps_connections: true,
            settings,
            tls,
            dns,
            outbound,
            entropy,
            idle: Idle::default(),
            policies: None,
        }
    }

    /// Applies DANE, MTA-STS and the TLS settings. Clients made by [`Self::by`] do so too.
    #[must_use]
    pub fn with_policies(mut self, policies: Arc<Policies>) -> Self {
        let discovery = Arc::new(Direct::new(&self, &policies));
        self.policies = Some((policies, discovery));
        self
    }

    /// Looks policies up by other means than its own DNS and connections.
    #[must_use]
    pub fn with_discovery(mut self, discovery: Arc<dyn Discovery>) -> Self {
        self.policies = self.policies.map(|(policies, _)| (policies, discovery));
        self
    }

    /// How it looks policies up, if it applies them.
    #[must_use]
    pub fn discovery(&self) -> Option<Arc<dyn Discovery>> {
        self.policies.as_ref().map(|(_, discovery)| Arc::clone(discovery))
    }

    /// A client like this one that goes another way.
    #[must_use]
    pub fn by(&self, way: Way) -> Self {
        let settings = Settings {
            ipv4: !way.is_ipv6,
            ipv6: way.is_ipv6,
            ..self.settings.clone()
        };
        let client = Self {
            hello: way.hostname,
            keeps_connections: way.keeps_connections,
            ..Self::new(
                settings,
                self.tls.clone(),
                way.dns,
                way.outbound,
                Arc::clone(&self.entropy),
            )
        };
        match &self.policies {
            Some((policies, _)) => client.with_policies(Arc::clone(policies)),
            None => client,
        }
    }

    /// An HTTPS client for the URLs that other domains publish. It refuses private addresses as this client does.
    #[must_use]
    pub fn https(&self, policies: &Policies, timeout: Duration, body_bytes_max: usize) -> https::Client {
        https::Client {
            tls: policies.tls.clone(),
            dns: Arc::clone(&self.dns),
            outbound: Arc::clone(&self.outbound),
            timeout,
            body_bytes_max,
            allow_private: self.settings.allow_private,
        }
    }

    /// Whom it asks.
    #[must_use]
    pub fn dns(&self) -> &Arc<dyn Dns> {
        &self.dns
    }

    /// Whether one of the first mail servers of a domain takes a connection, and which; nothing is said to it.
    ///
    /// # Errors
    /// What went wrong last.
    pub fn probe<'a>(&'a self, domain: &'a Domain) -> BoxFuture<'a, Result<String, String>> {
        self.probe_route(domain, &Route::Mx, false)
    }

    /// The same for any route, with a command that fills a packet. No mail is sent.
    ///
    /// # Errors
    /// What went wrong last.
    pub fn test_path<'a>(&'a self, domain: &'a Domain, route: &'a Route) -> BoxFuture<'a, Result<String, String>> {
        self.probe_route(domain, route, true)
    }

    fn probe_route<'a>(
        &'a self,
        domain: &'a Domain,
        route: &'a Route,
        fills_packet: bool,
    ) -> BoxFuture<'a, Result<String, String>> {
        Box::pin(async move {
            let finder = self.finder();
            let servers = finder.servers(domain, route, false).await;
            let (mut failure, mut left) = (format!("{domain} has no mail server"), RELAY_ADDRESSES_MAX);
            for server in servers.map_err(|outcome| outcome.reply)?.iter().take(left) {
                let resolved = finder.addresses(domain, server).await;
                let resolved = resolved.map_err(|outcome| failure = outcome.reply).unwrap_or_default();
                for address in resolved.addresses.into_iter().take(left) {
                    let remote = format!("{} [{}]:{}", server.host, address.ip(), address.port());
                    failure = match tokio::time::timeout(RELAY_CONNECT_TIMEOUT, self.outbound.connect(address)).await {
                        Ok(Ok(stream)) if fills_packet => {
                            let sent = crate::path_test::run(&self.tls, server, stream).await;
                            return sent
                                .map(|()| remote.clone())
                                .map_err(|error| format!("{remote}: {error}"));
                        }
                        Ok(Ok(_)) => return Ok(remote),
                        Ok(Err(error)) => format!("{remote}: {error}"),
                        Err(_) => format!("{remote}: no answer within {RELAY_CONNECT_TIMEOUT:?}"),
                    };
                    left -= 1;
                }
            }
            Err(failure)
        })
    }

    pub(crate) fn finder(&self) -> Finder<'_> {
        Finder {
            settings: &self.settings,
            dns: self.dns.as_ref(),
            entropy: self.entropy.as_ref(),
        }
    }
}

#[async_trait]
impl Relay for RelayClient {
    async fn hand_over(&self, task: Task<'_>) -> Vec<Outcome> {
        let mut progress = Progress::new(task.envelope.recipients.len());
        let before = |time: Instant| time.checked_sub(DEADLINE_MARGIN).unwrap_or(time);
        let end = before(task.deadline);
        let attempt = Attempt {
            client: self,
            task,
            end: before(end),
        };
        if tokio::time::timeout_at(end, attempt.run(&mut progress)).await.is_err() {
            progress.fail_all(&Outcome::later(Status(4, 4, 7), "the time for this attempt is over"));
        }
        progress.into_outcomes()
    }

    async fn can_connect(&self, domain: &Domain, route: &Route) -> bool {
        self.probe_route(domain, route, false).await.is_ok()
    }
}

/// What is left of the time when the attempt ends, and once more when a server is waited for no longer, so that what became of
/// the message can still be told.
const DEADLINE_MARGIN: Duration = Duration::from_secs(1);
