//! What is asked of the directory about sites that have begun.

use core_types::{Domain, GroupId, NodeId, SiteId};
use serde::{Deserialize, Serialize};

/// See the module. Each is done as a whole or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteOp {
    /// Has the nodes of another site follow these mailbox groups, or changes when they take over.
    SetMirror {
        /// Which groups.
        groups: Vec<GroupId>,
        /// The other site.
        at: SiteId,
        /// See [`crate::rows::MirrorRow`].
        fail_over_seconds: Option<u64>,
    },
    /// Ends that.
    RemoveMirror {
        /// Which groups.
        groups: Vec<GroupId>,
    },
    /// Has groups vote at the other one of their two sites: their voters are exchanged one by one.
    SwitchOver {
        /// Which groups; those that do not have that site, or are there already, stay.
        groups: Vec<GroupId>,
        /// Where they are to vote.
        to: SiteId,
    },
    /// Says where new accounts of a domain live.
    SetDomainHome {
        /// The domain.
        domain: Domain,
        /// `None`: where they are made.
        site: Option<SiteId>,
    },
    /// All nodes of a site without accounts are to leave.
    Close {
        /// The site.
        site: SiteId,
    },
    /// Removes a site that was closed, with its nodes and groups.
    Dissolve {
        /// The site.
        site: SiteId,
    },
    /// Adds mailbox groups to a running site. If all its groups have a mirror at one site, the new ones do too.
    AddGroups {
        /// The site.
        site: SiteId,
        /// How many.
        count: u32,
        /// The node that bootstraps them. It votes in one of the site's groups.
        founder: NodeId,
    },
}
