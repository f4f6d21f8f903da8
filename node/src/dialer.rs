//! Sends the process's connections to S3, old mail servers, LDAP and scanners through the machine's uplinks.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Weak};

use admin_api::settings::{BACKUP_METERED, ON};
use async_trait::async_trait;
use cluster::Cluster;
use listener::BoxStream;
use outbound::dial::{self, Dialer, Traffic};
use transport::Resolver;
use uplink::{Scope, Uplinks};

use crate::system::SystemNetwork;
use crate::{commands, setup};

/// Call it only for a node that has the process to itself.
pub(crate) fn install_for_node(cluster: &Arc<Cluster>) {
    dial::install(Box::new(NodeDialer(Arc::downgrade(cluster))));
}

/// The same for a command, with the uplinks of the configuration that it names or that of the installed node.
pub(crate) fn install_for_command(config: Option<&Path>) {
    let config = commands::load_config(config.unwrap_or_else(|| Path::new(setup::CONFIG)));
    if let Some(config) = config.ok().filter(|config| config.uplinks.len() > 1) {
        let (uplinks, network) = cluster::uplinks::with_failover(&config, Arc::new(SystemNetwork));
        let resolver = network.resolver();
        dial::install(Box::new(CommandDialer { uplinks, resolver }));
    }
}

struct NodeDialer(Weak<Cluster>);

impl NodeDialer {
    fn cluster(&self) -> io::Result<Arc<Cluster>> {
        self.0.upgrade().ok_or_else(|| io::Error::other("the node has stopped"))
    }
}

#[async_trait]
impl Dialer for NodeDialer {
    async fn resolve(&self, host_port: &str) -> io::Result<Vec<SocketAddr>> {
        self.cluster()?.network.resolver().resolve(host_port).await
    }

    async fn reason_to_wait(&self, address: IpAddr) -> Option<&'static str> {
        let cluster = self.0.upgrade()?;
        (cluster.uplinks.is_metered_only() && !may_use_metered(&cluster, address).await).then_some(METERED_ONLY)
    }

    async fn connect(&self, address: SocketAddr, traffic: Traffic) -> io::Result<BoxStream> {
        let cluster = self.cluster()?;
        if traffic == Traffic::Normal || may_use_metered(&cluster, address.ip()).await {
            return cluster.uplinks.outbound().connect(address).await;
        }
        if cluster.uplinks.is_metered_only() {
            return Err(io::Error::other(METERED_ONLY));
        }
        cluster.uplinks.unmetered_outbound().connect(address).await
    }
}

/// Whether bulk traffic to an address may take a metered uplink.
async fn may_use_metered(cluster: &Cluster, to: IpAddr) -> bool {
    let directory = cluster.store.directory();
    match directory.query(|reader| reader.setting(BACKUP_METERED.name)).await {
        Ok(Some(value)) => value == ON,
        // An upgraded cluster keeps the line that system routing gives it, and starts to use no other metered one.
        Ok(None) => cluster.uplinks.is_system_route_metered(to),
        Err(_) => false,
    }
}

/// A command does not probe. It tries the default route, and then the unmetered uplinks.
struct CommandDialer {
    uplinks: Arc<Uplinks>,
    resolver: Arc<dyn Resolver>,
}

#[async_trait]
impl Dialer for CommandDialer {
    async fn resolve(&self, host_port: &str) -> io::Result<Vec<SocketAddr>> {
        self.resolver.resolve(host_port).await
    }

    async fn reason_to_wait(&self, _: IpAddr) -> Option<&'static str> {
        None
    }

    async fn connect(&self, address: SocketAddr, _: Traffic) -> io::Result<BoxStream> {
        let scope = Scope {
            metered: self.uplinks.is_system_route_metered(address.ip()),
            gateways: false,
        };
        self.uplinks.outbound_within(scope).connect(address).await
    }
}

const METERED_ONLY: &str = "only a metered uplink is left and the setting `backup.metered` is not on";
