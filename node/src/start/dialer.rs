//! Sends the process's connections to S3, old mail servers, LDAP and scanners through the node's uplinks.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use cluster::Cluster;
use listener::BoxStream;
use outbound::dial::{self, Dialer, Traffic};

use super::{Node, backups};

impl Node {
    /// Call it only for a node that has the process to itself.
    pub(crate) fn install_dialer(&self) {
        dial::install(Box::new(UplinkDialer(Arc::downgrade(&self.cluster))));
    }
}

struct UplinkDialer(Weak<Cluster>);

impl UplinkDialer {
    fn cluster(&self) -> io::Result<Arc<Cluster>> {
        self.0.upgrade().ok_or_else(|| io::Error::other("the node has stopped"))
    }
}

#[async_trait]
impl Dialer for UplinkDialer {
    async fn resolve(&self, host_port: &str) -> io::Result<Vec<SocketAddr>> {
        self.cluster()?.network.resolver().resolve(host_port).await
    }

    async fn connect(&self, address: SocketAddr, traffic: Traffic) -> io::Result<BoxStream> {
        let cluster = self.cluster()?;
        if traffic == Traffic::Normal || backups::may_use_metered(&cluster).await {
            return cluster.network.outbound().connect(address).await;
        }
        if cluster.uplinks.is_metered_only() {
            return Err(io::Error::other(backups::METERED_ONLY));
        }
        cluster.uplinks.unmetered_outbound().connect(address).await
    }
}
