//! The state that every handler receives.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_api as api;
use admin_api::tenants::Usage;
use admin_error::{AdminError, Kind};
use core_types::Domain;
use mailstore::MailStore;
use tokio::sync::Mutex;

use crate::backend::Node;
use crate::backend::operations::Operations;
use crate::changes::versions::Locks;
use crate::request::reach::Reach;

/// What the handlers work with.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) store: MailStore,
    pub(crate) groupware: groupware::Groupware,
    pub(crate) node: Arc<dyn Node>,
    pub(crate) caller: api::Caller,
    pub(crate) reach: Arc<Reach>,
    pub(crate) tenancy: Arc<Tenancy>,
    pub(crate) locks: Locks,
}

impl Context {
    /// A context with the rights of the cluster's owner.
    pub(crate) fn new(store: MailStore, node: Arc<dyn Node>) -> Self {
        let caller = api::Caller::system("node");
        Self {
            // With an index of its own, so that a backup does not evict those of the users.
            groupware: groupware::Groupware::with_cache(store.clone(), Arc::clone(store.blobs().pool()), 0),
            store,
            node,
            caller,
            reach: Arc::new(Reach::EVERYTHING),
            tenancy: Arc::default(),
            locks: Locks::default(),
        }
    }
}

/// What a node keeps in memory about tenants.
#[derive(Default)]
pub(crate) struct Tenancy {
    pub(crate) turns: Turns,
    pub(crate) usage: UsageCache,
}

/// A lock for each top-level tenant.
type Turns = Mutex<BTreeMap<String, Arc<Mutex<()>>>>;

/// The last measurement of each domain, for large reports. Quotas are never checked against it.
#[derive(Default)]
pub(crate) struct UsageCache {
    pub(crate) domains: Mutex<BTreeMap<Domain, (u64, Usage)>>,
    pub(crate) refreshing: Arc<Mutex<()>>,
}

pub(crate) fn operations(context: &Context) -> Result<Arc<dyn Operations>, AdminError> {
    let starting = || AdminError::new(Kind::TryAgain, "the node is still starting");
    context.node.operations().ok_or_else(starting)
}
