//! The node's part in transport security policies: the settings, the replicated cache of MTA-STS policies, and the
//! lookups for mail that leaves through another node.
//!
//! The node that has the message speaks TLS and checks the certificate. The node with the uplink only looks the
//! policy up, since the sender may have no DNS.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_types::settings::{Definition, ENFORCE_TLS_POLICIES, ON, TLS_EXEMPT, TLS_REQUIRED};
use async_trait::async_trait;
use core_types::{Clock, Domain, NodeId};
use directory::{Directory, RecordError, RecordType, Typed};
use relay::Route;
use relay::policy::{CachedPolicy, Dane, Discovery, Failure, Host, Rules, SessionResult};
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, Expected, MergePolicy, Record, RecordKey, Scope, Value};
use transport::{Class, Handler, Protocol, Refused, Rpc, ServiceId};

/// Stored policies in each of 256 buckets. A full bucket takes no new domain, so that nobody can evict a policy.
const BUCKET_POLICIES_MAX: usize = 32;
/// A larger policy is kept in memory only.
const STORED_POLICY_BYTES_MAX: usize = 2048;
/// The time for a lookup by another node. It exceeds that node's own time limits.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(35);

/// Settings and policies in the directory.
pub(super) struct DirectoryHost {
    pub(super) directory: Directory,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) counters: Arc<reports::Counters>,
}

/// The cached MTA-STS policy of another domain.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StoredPolicy(CachedPolicy);

impl RecordType for StoredPolicy {
    const KIND: &'static str = "mta-sts-cache";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

#[async_trait]
impl Host for DirectoryHost {
    async fn rules(&self, domain: &Domain, route: &Route) -> Result<Rules, String> {
        let mut names = vec![domain.to_string(), "*".to_owned()];
        if let Route::SmartHost(smart_host) = route {
            names.insert(1, smart_host.host.to_ascii_lowercase());
        }
        let rules = self.directory.query(|reader| {
            let is_on = |setting: Definition| {
                let mut values = names
                    .iter()
                    .map(|name| reader.setting(&format!("{}.{name}", setting.name)));
                let value = values.find_map(Result::transpose).transpose();
                value.map(|value| value.as_deref() == Some(ON))
            };
            let is_enforced = reader.setting(ENFORCE_TLS_POLICIES.name)?.as_deref() == Some(ON);
            Ok(Rules {
                enforces_policies: is_enforced && !is_on(TLS_EXEMPT)?,
                requires_tls: is_on(TLS_REQUIRED)?,
            })
        });
        rules.await.map_err(|error| error.to_string())
    }

    async fn load(&self, domain: &Domain) -> Option<CachedPolicy> {
        let name = format!("{}{domain}", bucket(domain));
        let stored = self.directory.load::<StoredPolicy>(&Scope::Cluster, &name).await.ok()?;
        stored.version().map(|_| stored.value.0)
    }

    fn store(&self, domain: &Domain, policy: CachedPolicy) {
        let (directory, domain, now) = (self.directory.clone(), domain.clone(), self.clock.now().0);
        tokio::spawn(async move {
            if let Err(error) = store(&directory, &domain, policy, now).await {
                tracing::info!(%domain, %error, "cannot store an MTA-STS policy; it is kept in memory");
            }
        });
    }

    fn observe(&self, result: &SessionResult) {
        self.counters.count_session(result, self.clock.now());
    }
}

/// The start of a record's name. A write reads only its bucket to keep the cache bounded.
fn bucket(domain: &Domain) -> String {
    let [first, ..] = *blake3::hash(domain.as_str().as_bytes()).as_bytes();
    format!("{first:02x}/")
}

/// Writes a policy, and deletes the expired ones of its bucket.
async fn store(directory: &Directory, domain: &Domain, policy: CachedPolicy, now: u64) -> Result<(), RecordError> {
    let (prefix, scope) = (bucket(domain), Scope::Cluster);
    let name = format!("{prefix}{domain}");
    let page = directory.records(&scope, StoredPolicy::KIND, &prefix, None, 2 * BUCKET_POLICIES_MAX);
    let is_live = |record: &Record| match &record.value {
        Value::Bytes(bytes) if record.name != name => {
            let stored = Typed::<StoredPolicy>::decode(&record.name, Some((record.version, bytes.as_slice())));
            stored.is_ok_and(|stored| now < stored.value.0.expires)
        }
        _ => false,
    };
    let (live, outdated): (Vec<Record>, Vec<Record>) = page.await?.records.into_iter().partition(is_live);
    let change = |name: &str, value: Option<Vec<u8>>| DirectoryChange {
        scope: Scope::Cluster,
        key: RecordKey::new(StoredPolicy::KIND, name),
        expected: Expected::Any,
        value,
    };
    let mut changes: Vec<DirectoryChange> = outdated.iter().map(|record| change(&record.name, None)).collect();
    if live.len() < BUCKET_POLICIES_MAX && policy.text.len() <= STORED_POLICY_BYTES_MAX {
        let mut record = Typed::<StoredPolicy>::decode(&name, None)?;
        record.value = StoredPolicy(policy);
        changes.retain(|change| change.key.name != name);
        changes.push(change(&name, Some(record.encode()?)));
    }
    if !changes.is_empty() {
        directory.change_records(changes).await?;
    }
    Ok(())
}

struct PolicyProtocol;

impl Protocol for PolicyProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = SERVICE;
    const VERSION: u8 = 1;
}

/// The service of [`Lookups`].
pub(super) const SERVICE: ServiceId = ServiceId(21);

#[derive(Serialize, Deserialize)]
struct Request {
    uplink: String,
    domain: Domain,
    question: Question,
}

#[derive(Serialize, Deserialize)]
enum Question {
    Dane { host: String },
    StsId,
    StsPolicy { id: String },
}

#[derive(Serialize, Deserialize)]
enum Response {
    Dane(Result<Option<Dane>, Failure>),
    StsId(Option<String>),
    StsPolicy(Result<String, Failure>),
}

/// Looks policies up for other nodes, by the uplink that their mail takes.
pub(super) struct Lookups(pub(super) BTreeMap<String, Arc<dyn Discovery>>);

impl Handler<PolicyProtocol> for Lookups {
    async fn handle(&self, _: NodeId, request: Request) -> Result<Response, Refused> {
        let Request {
            uplink,
            domain,
            question,
        } = request;
        let discovery = self.0.get(&uplink);
        let discovery = discovery.ok_or_else(|| Refused(format!("this node has no uplink {uplink}")))?;
        Ok(match question {
            Question::Dane { host } => Response::Dane(discovery.dane(&domain, &host).await),
            Question::StsId => Response::StsId(discovery.sts_id(&domain).await),
            Question::StsPolicy { id } => Response::StsPolicy(discovery.sts_policy(&domain, &id).await),
        })
    }
}

transport::impl_service!(Lookups, PolicyProtocol);

/// Asks the node that has the uplink. If it is too old or does not answer, this node looks the policy up itself.
pub(super) struct Remote {
    pub(super) rpc: Arc<dyn Rpc>,
    pub(super) node: NodeId,
    pub(super) uplink: String,
    pub(super) local: Arc<dyn Discovery>,
}

impl Remote {
    async fn ask(&self, domain: &Domain, question: Question) -> Option<Response> {
        let request = Request {
            uplink: self.uplink.clone(),
            domain: domain.clone(),
            question,
        };
        let response = PolicyProtocol::call(self.rpc.as_ref(), self.node, Class::Blob, &request, LOOKUP_TIMEOUT);
        response.await.ok()
    }
}

#[async_trait]
impl Discovery for Remote {
    async fn dane(&self, domain: &Domain, host: &str) -> Result<Option<Dane>, Failure> {
        match self.ask(domain, Question::Dane { host: host.to_owned() }).await {
            Some(Response::Dane(dane)) => dane,
            _ => self.local.dane(domain, host).await,
        }
    }

    async fn sts_id(&self, domain: &Domain) -> Option<String> {
        match self.ask(domain, Question::StsId).await {
            Some(Response::StsId(id)) => id,
            _ => self.local.sts_id(domain).await,
        }
    }

    async fn sts_policy(&self, domain: &Domain, id: &str) -> Result<String, Failure> {
        match self.ask(domain, Question::StsPolicy { id: id.to_owned() }).await {
            Some(Response::StsPolicy(policy)) => policy,
            _ => self.local.sts_policy(domain, id).await,
        }
    }
}

#[cfg(test)]
mod tests;
