//! A socket of this node: its own one, by which the nodes of its site reach it, or that of one of its uplinks.

use std::sync::Arc;

use quinn::{ClientConfig, Endpoint, ServerConfig};

use crate::endpoint::Socket;
use crate::paths::End;
use crate::tcp::TcpPort;

/// One of this node's ways to other sites.
#[derive(Debug)]
pub struct Uplink {
    /// Its name, as the directory says it, too.
    pub name: String,
    /// A socket whose datagrams leave by it, and nothing else.
    pub socket: Socket,
    /// Whether what crosses it is paid for: it is used only where no other one works.
    pub is_metered: bool,
}

/// See the module.
pub(crate) struct Port {
    /// Empty for the node's own socket.
    pub(crate) name: Arc<str>,
    pub(crate) is_metered: bool,
    pub(crate) endpoint: Endpoint,
    pub(crate) client_config: ClientConfig,
    /// For metered paths, which have no QUIC keep-alives even at a node's own socket.
    pub(crate) metered_client: ClientConfig,
    pub(crate) metered_server: Arc<ServerConfig>,
    pub(crate) tcp: Option<TcpPort>,
}

impl Port {
    pub(crate) fn is_uplink(&self) -> bool {
        !self.name.is_empty()
    }

    /// Its end of a path, where others do not know of it. A node's own socket is where they reach it.
    pub(crate) fn end(&self) -> End {
        End {
            name: Arc::clone(&self.name),
            is_metered: self.is_metered,
            lets_in: !self.is_uplink(),
        }
    }
}
