//! A search over all nodes.
//!
//! The first round finds the latest matching messages. The next ones fetch all events of these messages, and of those
//! that they caused or were caused by.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_types::tenants::Holdings;
use admin_types::trace::{IncompleteNode, Trace, TraceEvent, TracedMessage};
use core_types::{BoxFuture, NodeId};
use futures_util::future::join_all;
use tokio::time::Instant;
use transport::{Class, Protocol, RequestError, Rpc};

use crate::store::{Request, Response, SCAN_TIME_MAX, TraceProtocol, decode};
use crate::{Query, Store, tenant};

/// Messages in a result, unless the search gives a limit.
pub(crate) const MESSAGES_DEFAULT: usize = 20;
/// Messages in a result at most.
pub(crate) const MESSAGES_MAX: usize = 1000;
/// Rounds that fetch events: a report, its message, and that message's other reports take three.
const FETCH_ROUNDS_MAX: usize = 4;
/// How long a node may take to answer. All rounds together stay below the command line's timeout.
const TIMEOUT: Duration = SCAN_TIME_MAX.saturating_add(Duration::from_secs(3));

/// A node whose trace is searched.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its id.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// The name of its site.
    pub site: String,
}

/// Searches the trace of every member. `own` is that of this node.
pub fn search<'a>(
    own: &'a Store,
    rpc: &'a dyn Rpc,
    members: Vec<Member>,
    query: Query,
    limit: Option<usize>,
) -> BoxFuture<'a, Trace> {
    search_within(own, rpc, members, query, limit, None)
}

/// With `domains`, only the messages that concern them count towards the limit. Others may still be in the result.
pub(crate) fn search_within<'a>(
    own: &'a Store,
    rpc: &'a dyn Rpc,
    members: Vec<Member>,
    query: Query,
    limit: Option<usize>,
    domains: Option<Holdings>,
) -> BoxFuture<'a, Trace> {
    Box::pin(async move {
        let limit = limit.unwrap_or(MESSAGES_DEFAULT).clamp(1, MESSAGES_MAX);
        let mut nodes = Nodes {
            own,
            rpc,
            members,
            problems: BTreeMap::new(),
        };
        // A message and its report are found separately, and shown as one.
        let wanted = 2 * limit + 1;
        let find = match (u32::try_from(wanted).unwrap_or(u32::MAX), domains) {
            (limit, Some(domains)) => Request::FindWithin { query, limit, domains },
            (limit, None) => Request::Find { query, limit },
        };
        let mut hits = nodes.ask(find).await;
        hits.reverse();
        hits.sort_by_key(|hit| Reverse(hit.time));
        let mut seen = BTreeSet::new();
        hits.retain(|hit| hit.field("blob").is_none_or(|blob| seen.insert(blob.to_owned())));
        hits.truncate(wanted);
        let may_have_more = hits.len() == wanted;
        let events = nodes.fetch(&hits).await;
        let mut messages = assemble(hits, events);
        let truncated = may_have_more || messages.len() > limit;
        messages.truncate(limit);
        let incomplete = nodes.problems.into_iter();
        Trace {
            messages,
            truncated,
            incomplete: incomplete
                .map(|(node, reason)| IncompleteNode { node, reason })
                .collect(),
        }
    })
}

struct Nodes<'a> {
    own: &'a Store,
    rpc: &'a dyn Rpc,
    /// Those that have answered so far.
    members: Vec<Member>,
    /// By the node's name.
    problems: BTreeMap<String, String>,
}

impl Nodes<'_> {
    /// The events that the nodes return, each node's in the order in which they happened.
    async fn ask(&mut self, request: Request) -> Vec<TraceEvent> {
        let (own, rpc, request) = (self.own, self.rpc, &request);
        let asked = std::mem::take(&mut self.members).into_iter().map(|member| async move {
            let response = match member.node == rpc.node() {
                true => Ok(own.answer(request.clone()).await),
                false => call(rpc, member.node, request).await,
            };
            (member, response)
        });
        let mut events = Vec::new();
        for (member, response) in join_all(asked).await {
            let response = match response {
                Ok(response) => response,
                Err(error) => {
                    self.problems.insert(member.name, reason(&error));
                    continue;
                }
            };
            let decoded = response.lines.iter().rev().filter_map(|line| decode(line));
            events.extend(decoded.map(|event| TraceEvent {
                node: member.name.clone(),
                site: member.site.clone(),
                ..event
            }));
            if let Some(problem) = response.problem {
                self.problems.insert(member.name.clone(), problem);
            }
            self.members.push(member);
        }
        events
    }

    /// The events of the messages that were found, and of their relatives, by blob.
    async fn fetch(&mut self, hits: &[TraceEvent]) -> BTreeMap<String, Vec<TraceEvent>> {
        let mut events: BTreeMap<String, Vec<TraceEvent>> = BTreeMap::new();
        let mut wanted: BTreeSet<String> = hits.iter().flat_map(blobs_of).collect();
        for _ in 0..FETCH_ROUNDS_MAX {
            if wanted.is_empty() {
                break;
            }
            events.extend(wanted.iter().map(|blob| (blob.clone(), Vec::new())));
            let blobs = wanted.iter().cloned().collect();
            let mut next = BTreeSet::new();
            for event in self.ask(Request::Fetch { blobs }).await {
                next.extend(blobs_of(&event).filter(|blob| !events.contains_key(blob)));
                let blob = event.field("blob").filter(|blob| wanted.contains(*blob));
                if let Some(known) = blob.and_then(|blob| events.get_mut(blob)) {
                    known.push(event);
                }
            }
            wanted = next;
        }
        events
    }
}

/// Asks another node. One that does not know [`Request::FindWithin`] is asked for one domain after the other.
async fn call(rpc: &dyn Rpc, node: NodeId, request: &Request) -> Result<Response, RequestError> {
    let result = TraceProtocol::call(rpc, node, Class::Store, request, TIMEOUT).await;
    let (Err(RequestError::Unknown(_)), Request::FindWithin { query, limit, domains }) = (&result, request) else {
        return result;
    };
    let (deadline, mut all) = (Instant::now() + SCAN_TIME_MAX, Response::default());
    for query in Vec::from_iter(query.for_domains(domains.0.keys())) {
        if Instant::now() >= deadline {
            all.problem = Some("its version is too old to search so many domains in time; name one".to_owned());
            break;
        }
        let find = Request::Find { query, limit: *limit };
        let found = TraceProtocol::call(rpc, node, Class::Store, &find, TIMEOUT).await?;
        let lines = found.lines.into_iter();
        all.lines
            .extend(lines.filter(|line| tenant::may_concern(domains, line)));
        all.problem = found.problem.or(all.problem);
    }
    Ok(all)
}

fn reason(error: &RequestError) -> String {
    match error {
        RequestError::Starting(_) | RequestError::Unknown(_) => {
            "it is starting, or its version is too old to keep a trace".to_owned()
        }
        error => format!("it does not answer ({error})"),
    }
}

fn blobs_of(event: &TraceEvent) -> impl Iterator<Item = String> + '_ {
    let blobs = [event.field("blob"), event.field("parent")];
    blobs.into_iter().flatten().map(str::to_owned)
}

/// The messages of the hits, in their order. A derived message is listed under the one that it goes back to.
fn assemble(hits: Vec<TraceEvent>, mut events: BTreeMap<String, Vec<TraceEvent>>) -> Vec<TracedMessage> {
    // A node may have failed between the rounds.
    for hit in &hits {
        let known = hit.field("blob").and_then(|blob| events.get_mut(blob));
        if let Some(known) = known.filter(|known| known.is_empty()) {
            known.push(hit.clone());
        }
    }
    events.retain(|_, events| !events.is_empty());
    let parent = |blob: &&String| {
        let parent = events.get(*blob)?.iter().find_map(|event| event.field("parent"))?;
        events.get_key_value(parent).map(|(parent, _)| parent)
    };
    let root = |blob| std::iter::successors(Some(blob), parent).take(FETCH_ROUNDS_MAX).last();
    let roots: BTreeMap<String, String> = events
        .keys()
        .map(|blob| (blob.clone(), root(blob).unwrap_or(blob).clone()))
        .collect();
    // A list's copy is shown as the post itself.
    let is_list_copy = |event: &TraceEvent| event.event == "tagged" && event.field("list").is_some();
    for (blob, root) in roots.iter().filter(|(blob, root)| blob != root) {
        if let Some(copy) = events.get_mut(blob).filter(|copy| copy.iter().any(is_list_copy)) {
            let steps = std::mem::take(copy).into_iter().filter(|event| !is_list_copy(event));
            events.entry(root.clone()).or_default().extend(steps);
        }
    }
    let mut originals = BTreeMap::new();
    let mut derived: BTreeMap<&String, Vec<TracedMessage>> = BTreeMap::new();
    for (events, (blob, root)) in events.into_values().zip(&roots) {
        match blob == root {
            true => drop(originals.insert(root, message(events))),
            false if events.is_empty() => {}
            false => derived.entry(root).or_default().push(message(events)),
        }
    }
    let shown = hits.into_iter().filter_map(|hit| {
        let Some(blob) = hit.field("blob") else {
            return Some(message(vec![hit]));
        };
        let root = roots.get(blob)?;
        let original = originals.remove(root)?;
        let mut derived = derived.remove(root).unwrap_or_default();
        derived.sort_by_key(|message| message.events.first().map(|event| event.time));
        Some(TracedMessage { derived, ..original })
    });
    shown.collect()
}

/// Folds the `filed` events of a delivery into the `delivered` event that follows them.
fn with_folders(events: Vec<TraceEvent>) -> Vec<TraceEvent> {
    let mut kept: Vec<TraceEvent> = Vec::with_capacity(events.len());
    for mut event in events {
        if event.event == "delivered" && event.field("mailbox").is_none() {
            let is_copy = |it: &mut TraceEvent| it.event == "filed" && it.field("account") == event.field("account");
            let copies: Vec<TraceEvent> = kept.extract_if(.., is_copy).collect();
            for name in ["mailbox", "junk"] {
                let values = BTreeSet::from_iter(copies.iter().filter_map(|copy| copy.field(name)));
                if !values.is_empty() {
                    event.fields.insert(name.to_owned(), Vec::from_iter(values).join(", "));
                }
            }
        }
        kept.push(event);
    }
    kept
}

fn message(mut events: Vec<TraceEvent>) -> TracedMessage {
    // The first steps come first even if the nodes' clocks differ.
    let stage = |event: &TraceEvent| match event.event.as_str() {
        "accepted" | "refused" | "created" | "redirected" | "replied" | "tagged" => 0,
        "checked" | "filtered" | "expanded" => 1,
        "queued" | "spooled" => 2,
        _ => 3,
    };
    events.sort_by_key(|event| (stage(event), event.time));
    let events = with_folders(events);
    let first = |name: &str| events.iter().find_map(|event| event.field(name)).map(str::to_owned);
    TracedMessage {
        sender: first("sender"),
        message_id: first("message_id"),
        derived: Vec::new(),
        events,
    }
}
