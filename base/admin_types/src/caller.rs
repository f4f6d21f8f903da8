//! Who makes a request.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An authenticated caller. The admin API decides by it what is allowed, and records it in the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Caller {
    /// An administrator's name, a user's address, `unix:USER` on the admin socket, or `system:JOB`.
    pub name: String,
    /// What the caller may do.
    pub authority: Authority,
    /// How the request arrived.
    pub source: Source,
    /// The client's address, if the request came over the network.
    pub address: Option<IpAddr>,
    /// The name of the API token, if one was used.
    pub token: Option<String>,
}

impl Caller {
    /// A background job of the node, with the rights of the cluster's owner.
    #[must_use]
    pub fn system(job: &str) -> Self {
        Self {
            name: format!("system:{job}"),
            authority: Authority::CLUSTER_OWNER,
            source: Source::System,
            address: None,
            token: None,
        }
    }
}

/// What a caller may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Authority {
    /// What a role allows within a tenant and the tenants below it.
    Administrator {
        /// The role.
        role: Role,
        /// The tenant, or `null` for the whole cluster.
        tenant: Option<String>,
    },
    /// Self-service for the account whose address is the caller's name.
    User,
}

impl Authority {
    /// Everything.
    pub const CLUSTER_OWNER: Self = Self::Administrator {
        role: Role::Owner,
        tenant: None,
    };
}

/// The role of an administrator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Everything, including domains, tenants and administrators.
    Owner,
    /// Accounts, aliases, lists and quotas.
    UserAdmin,
    /// The trace, the queue, held mail and the filter, without the contents of messages.
    MailAdmin,
    /// The same with the contents of messages.
    MailReader,
    /// No changes, and no contents of messages.
    #[default]
    ReadOnly,
}

/// How a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    /// On a node's admin socket.
    Socket,
    /// Over HTTPS with an API token.
    Api,
    /// From the console.
    Console,
    /// From the self-service pages.
    SelfService,
    /// From a background job.
    System,
}
