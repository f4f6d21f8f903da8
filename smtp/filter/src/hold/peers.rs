//! Takes a request to a node that has the group's queue, and a change to the group's leader.
//!
//! Requests and responses are JSON, so that later versions can add fields.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use admin_types::hold::{HeldContent, HoldControl, HoldControlled, HoldSearch};
use core_types::{GroupId, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use transport::{CallError, Class, Handler, Protocol, Refused, RequestError, ServiceId};

use super::control::Batch;
use super::search::Found;
use super::{Error, Holds, Viewer};

/// The id under which [`Holds`] is registered.
pub const SERVICE: ServiceId = ServiceId(27);

struct HoldProtocol;

impl Protocol for HoldProtocol {
    /// The group, and a [`Request`].
    type Request = (u32, String);
    /// A `Result<Response, Error>`.
    type Response = String;
    const SERVICE: ServiceId = SERVICE;
    const VERSION: u8 = 1;
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    Search { search: HoldSearch, now: u64 },
    Subjects(Vec<String>),
    Read(String),
    Control(HoldControl),
}

/// A request with its viewer. A version that knows no viewers cannot parse it, and so does not answer with too much.
#[derive(Serialize, Deserialize)]
struct Within<V, R> {
    viewer: V,
    request: R,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Response {
    Found(Found),
    Subjects(BTreeMap<String, String>),
    Content(HeldContent),
    Controlled(HoldControlled),
    /// Nothing was done, because this other node leads the group.
    Leader(u64),
}

impl Response {
    pub(super) fn unexpected() -> Error {
        Error::Unavailable("another node sent an unexpected response".to_owned())
    }
}

impl Holds {
    pub(super) async fn ask(&self, group: GroupId, request: &Request) -> Result<Response, Error> {
        let is_home = self.store.groups().groups_at_home().contains(&group);
        let mut nodes = VecDeque::from([self.rpc.node()]);
        if !is_home {
            let row = self.store.directory().query(|reader| reader.group(group)).await?;
            let (mut replicas, learners) = row.map(|row| (row.voters, row.learners)).unwrap_or_default();
            // A learner at the group's own site may be its survivor.
            if replicas.iter().all(|node| !self.rpc.is_remote(*node)) {
                replicas.extend(learners.into_iter().filter(|node| !self.rpc.is_remote(*node)));
            }
            replicas.sort_by_key(|node| (!self.rpc.is_reachable(*node), self.store.node_condition(*node)));
            nodes = replicas.into();
        }
        let is_change = matches!(request, Request::Control(_));
        let deadline = Instant::now() + if is_change { CHANGE_TIMEOUT } else { READ_TIMEOUT };
        let json = match &self.viewer {
            Some(viewer) => serde_json::to_string(&Within { viewer, request }),
            None => serde_json::to_string(request),
        };
        let json = json.map_err(|error| Error::Usage(error.to_string()))?;
        let (encoded, mut problem) = ((group.0, json), "it has no leader".to_owned());
        for _ in 0..NODES_ASKED_MAX {
            let Some(node) = nodes.pop_front() else { break };
            let left = deadline.saturating_duration_since(Instant::now());
            let answer = match node == self.rpc.node() {
                true => Ok(self.answer(group, request).await),
                false => HoldProtocol::call(self.rpc.as_ref(), node, Class::Store, &encoded, left)
                    .await
                    .map(|json| serde_json::from_str(&json).unwrap_or_else(|_| Err(Response::unexpected()))),
            };
            match (answer, request) {
                (Ok(Ok(Response::Leader(leader))), _) => nodes.push_front(NodeId(leader)),
                (Ok(answer), _) => return answer,
                // The leader's version is too old to decide.
                (Err(RequestError::Starting(_) | RequestError::Unknown(_)), Request::Control(control)) if is_home => {
                    let batch = Batch::parse(control)?;
                    return self.control_here(batch).await.map(Response::Controlled);
                }
                (Err(error), _) if is_change && may_be_done(&error) => {
                    return Err(Error::Unavailable(format!(
                        "node {node} did not answer, and may have carried out the request: {error}"
                    )));
                }
                (Err(error), _) => problem = format!("node {node}: {error}"),
            }
        }
        Err(Error::Unavailable(format!("group {group} is not available: {problem}")))
    }

    async fn answer(&self, group: GroupId, request: &Request) -> Result<Response, Error> {
        match request {
            Request::Search { search, now } => self.search_here(group, search, *now).await.map(Response::Found),
            Request::Subjects(ids) => Ok(Response::Subjects(self.subjects_here(group, ids).await)),
            Request::Read(id) => self.content_here(group, id).await.map(Response::Content),
            Request::Control(control) => {
                // Afterwards this node knows the current leader.
                self.confirm(group).await?;
                match (self.leaders)(group) {
                    Some(leader) if leader != self.rpc.node() => Ok(Response::Leader(leader.0)),
                    Some(_) => self
                        .control_here(Batch::parse(control)?)
                        .await
                        .map(Response::Controlled),
                    None => Err(Error::Unavailable(format!("group {group} has no leader"))),
                }
            }
        }
    }
}

fn may_be_done(error: &RequestError) -> bool {
    match error {
        RequestError::Call(error) => !matches!(error, CallError::Unreachable(_)),
        RequestError::Decode(_) => true,
        RequestError::Encode(_) | RequestError::Starting(_) | RequestError::Unknown(_) => false,
    }
}

impl Handler<HoldProtocol> for Holds {
    async fn handle(&self, _: NodeId, (group, json): (u32, String)) -> Result<String, Refused> {
        let (viewer, request) = match serde_json::from_str::<Within<Viewer, Request>>(&json) {
            Ok(within) => (Some(within.viewer), within.request),
            Err(_) => (None, serde_json::from_str(&json).map_err(Refused::because)?),
        };
        let holds = self.clone().within(viewer);
        serde_json::to_string(&holds.answer(GroupId(group), &request).await).map_err(Refused::because)
    }
}

transport::impl_service!(Holds, HoldProtocol);

/// A group's replicas, and its leader twice.
const NODES_ASKED_MAX: usize = 7;
/// The time for a search or a message. `show` takes three of them within the command line's timeout.
const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for a batch of changes, including the wait for other administrators.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(50);
