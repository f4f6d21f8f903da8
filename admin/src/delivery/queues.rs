//! Requests about the queue: finding entries, and an administrator's word on them.
//!
//! A queue may hold tens of thousands of entries: they are gone through a part at a time, and no more of them are kept than a page
//! holds. Not here: which entries fit (`filter`).

mod destinations;
mod filter;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use ::filter::hold::Viewer;
use admin_api as api;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use consensus::QueryError;
use core_types::{GroupId, QueueId, UnixMillis};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use mailstore::StoreError;
use queue::{Seen, Standing};
use serde::{Deserialize, Serialize};
use state::command::QueueAction;
use state::mailbox::Reader;
use state::rows::{Destination, QueueEntry, QueuedRecipient, RecipientState};
use state::{MailboxOp, ReadError, Refusal};

use self::filter::{Filter, LOCAL, state_of};
use crate::request::context::Context;
use crate::request::group_requests::{GroupRequest, ask, fit_response, site_groups};
use crate::request::json::{Answer, Body};

/// Where an entry comes in the list: the oldest first.
type Place = (UnixMillis, QueueId);

pub(crate) async fn search(
    State(context): State<Context>,
    Body(request): Body<api::QueueSearch>,
) -> Answer<api::QueuePage> {
    let now = context.store.clock().now();
    let filter = Filter::parse(&request.filter, now)?;
    request.after.as_deref().map(parse_place).transpose()?;
    let limit = request.limit.unwrap_or(PAGE_DEFAULT).clamp(1, PAGE_MAX);
    let mut asked = site_groups(&context.store).await?;
    asked.retain(|group| filter.group.is_none_or(|wanted| wanted == *group));
    if let Some(GroupId(wanted)) = filter.group
        && asked.is_empty()
    {
        return Err(AdminError::new(
            Kind::NoSuchObject,
            format!("there is no mailbox group {wanted}"),
        ));
    }
    let request = &SearchQueue {
        filter: request.filter,
        after: request.after,
        limit,
        viewer: context.reach.viewer(),
        now,
    };
    let (context, mut page) = (
        &context,
        api::QueuePage {
            now: now.0,
            ..api::QueuePage::default()
        },
    );
    let parts = asked
        .into_iter()
        .map(|group| async move { (group, ask(context, group, request).await) });
    let mut parts = stream::iter(parts).buffered(GROUPS_AT_ONCE);
    while let Some((group, part)) = parts.next().await {
        match part {
            Ok(part) => merge(&mut page, part, limit),
            Err(_) => page.unconfirmed_groups.push(group.0),
        }
    }
    let routes = queue::Routes::read(context.store.directory()).await.unwrap_or_default();
    destinations::apply_state(&mut page, &routes);
    if !context.reach.reads_mail() {
        // What follows the filter's reason can quote the message.
        for reason in page.entries.iter_mut().filter_map(|entry| entry.held.as_mut()) {
            reason.truncate(reason.find(": ").unwrap_or(reason.len()));
        }
    }
    Ok(Json(page))
}

/// Adds a group's page. The result ends where either of the two was cut off, so that the next page skips nothing.
fn merge(page: &mut api::QueuePage, part: api::QueuePage, limit: usize) {
    let ends = [page.next.take(), part.next];
    page.entries.extend(part.entries);
    page.entries
        .sort_by(|one, other| (one.created, &one.id).cmp(&(other.created, &other.id)));
    let end = page
        .entries
        .iter()
        .position(|entry| ends.contains(&Some(cursor(entry))));
    if end.is_some() || page.entries.len() > limit {
        page.entries.truncate(end.map_or(limit, |end| limit.min(end + 1)));
        page.next = page.entries.last().map(cursor);
    }
    page.total += part.total;
    page.damaged += part.damaged;
    page.damaged_entries.extend(part.damaged_entries);
    page.damaged_entries.truncate(PAGE_MAX);
    page.unconfirmed_groups.extend(part.unconfirmed_groups);
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SearchQueue {
    filter: api::QueueFilter,
    after: Option<String>,
    limit: usize,
    viewer: Option<Viewer>,
    now: UnixMillis,
}

impl GroupRequest for SearchQueue {
    type Response = api::QueuePage;
    const NAME: &'static str = "search_queue";

    async fn answer(&self, context: &Context, group: GroupId) -> Result<api::QueuePage, AdminError> {
        let groups = context.store.groups();
        // Without a quorum the local entries are still worth showing.
        let confirmed = groups.read_barrier(group, CONFIRM_TIMEOUT).await;
        let mut page = Page {
            filter: Filter::parse(&self.filter, self.now)?,
            after: self.after.as_deref().map(parse_place).transpose()?,
            limit: self.limit.min(PAGE_MAX),
            entries: BTreeMap::new(),
            total: 0,
            damaged: 0,
            damaged_entries: Vec::new(),
        };
        let ids = page.filter.ids;
        let mut visit = |seen: Seen<'_>| match (&self.viewer, &seen) {
            (Some(viewer), Seen::Entry(entry, _)) if !viewer.sees(entry) => {}
            (Some(_), Seen::Damaged(_)) => {}
            _ => page.visit(group, seen),
        };
        let read = queue::for_each_entry(groups.as_ref(), group, ids, READ_TIMEOUT, &mut visit).await;
        let overdue = outbox::overdue_entries(&context.store, group).await.unwrap_or_default();
        for entry in overdue.iter().filter(|entry| (ids.0..=ids.1).contains(&entry.id)) {
            visit(Seen::Entry(entry, Standing::Waiting));
        }
        for ((_, id), shown) in &mut page.entries {
            self.show_takeover(context, group, (*id, shown), &overdue).await;
        }
        let found = page.entries.len();
        let mut entries: Vec<_> = page.entries.into_values().take(page.limit).collect();
        fit_response(&mut entries);
        Ok(api::QueuePage {
            total: page.total,
            next: entries.last().filter(|_| entries.len() < found).map(cursor),
            entries,
            now: self.now.0,
            unconfirmed_groups: Vec::from_iter((confirmed.is_err() || !matches!(read, Ok(true))).then_some(group.0)),
            damaged: page.damaged,
            damaged_entries: page.damaged_entries,
            unreachable: Vec::new(),
        })
    }
}

impl SearchQueue {
    /// On a survivor, shows until when and why an entry is left to the other nodes.
    async fn show_takeover(
        &self,
        context: &Context,
        group: GroupId,
        (id, shown): (QueueId, &mut api::QueueEntry),
        overdue: &[QueueEntry],
    ) {
        let groups = context.store.groups();
        let Some(alone) = groups.alone(group).filter(|_| shown.held.is_none()) else {
            return;
        };
        let reason = match groups.query(group, |view| Reader::new(view).queue_entry(id)).await {
            Ok(Some(entry)) if queue::awaits_takeover(groups.as_ref(), group, &entry).await => SHARED,
            _ if overdue.iter().any(|entry| entry.id == id) => OVERDUE,
            _ => return,
        };
        let left = alone.takeover.saturating_duration_since(tokio::time::Instant::now());
        shown.next_attempt = shown.next_attempt.max(self.now.0.saturating_add(left.as_secs() * 1000));
        for recipient in shown.recipients.iter_mut().filter(|it| it.state == "waiting") {
            recipient.reply.get_or_insert_with(|| reason.to_owned());
        }
    }
}

/// What is found goes by here; what belongs on the page stays, and one more.
struct Page {
    filter: Filter,
    after: Option<Place>,
    limit: usize,
    entries: BTreeMap<Place, api::QueueEntry>,
    total: u64,
    damaged: u64,
    damaged_entries: Vec<api::QueueEntry>,
}

impl Page {
    fn visit(&mut self, group: GroupId, seen: Seen<'_>) {
        let (entry, standing) = match seen {
            Seen::Entry(entry, standing) if self.filter.fits(entry, standing) => (entry, standing),
            Seen::Entry(..) => return,
            Seen::Damaged(id) => return self.note_damaged(group, id),
        };
        self.total += 1;
        let place = (entry.created, entry.id);
        let is_behind =
            self.entries.len() > self.limit && self.entries.last_key_value().is_some_and(|(last, _)| place > *last);
        if self.after.is_some_and(|after| place <= after) || is_behind {
            return;
        }
        self.entries.insert(place, shown(group, entry, standing));
        if self.entries.len() > self.limit + 1 {
            self.entries.pop_last();
        }
    }
}

impl Page {
    fn note_damaged(&mut self, group: GroupId, id: QueueId) {
        if !self.filter.may_fit_damaged() {
            return;
        }
        self.damaged += 1;
        if self.after.is_none() && self.damaged_entries.len() < PAGE_MAX {
            self.damaged_entries.push(api::QueueEntry {
                id: id.to_string(),
                group: group.0,
                state: api::QueueState::Damaged,
                ..api::QueueEntry::default()
            });
        }
    }
}

pub(crate) async fn control(
    State(context): State<Context>,
    Body(request): Body<api::QueueControl>,
) -> Answer<api::QueueControlled> {
    if request.entries.len() > PAGE_MAX {
        let message = format!("at most {PAGE_MAX} entries at a time");
        return Err(AdminError::new(Kind::Usage, message));
    }
    let mut by_group = BTreeMap::<GroupId, Vec<QueueId>>::new();
    for (group, id) in request.entries {
        let entry = QueueId::parse_hex(&id)
            .ok_or_else(|| AdminError::new(Kind::Usage, format!("{id:?} is not the id of a queue entry")))?;
        by_group.entry(GroupId(group)).or_default().push(entry);
    }
    let (context, action) = (&context, request.action);
    let parts = by_group.into_iter().map(|(group, entries)| async move {
        let request = ControlQueue {
            action,
            entries,
            viewer: context.reach.viewer(),
        };
        ask(context, group, &request)
            .await
            .unwrap_or_else(|error| api::QueueControlled {
                failed: Vec::from_iter(request.entries.iter().map(|id| (id.to_string(), error.failure().error))),
                ..api::QueueControlled::default()
            })
    });
    let mut answer = api::QueueControlled::default();
    for part in join_all(parts).await {
        answer.merge(part);
    }
    tracing::info!(
        ?action,
        done = answer.done,
        gone = answer.gone,
        failed = answer.failed.len(),
        "queue action applied"
    );
    Ok(Json(answer))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ControlQueue {
    action: api::QueueAction,
    entries: Vec<QueueId>,
    viewer: Option<Viewer>,
}

impl GroupRequest for ControlQueue {
    type Response = api::QueueControlled;
    const NAME: &'static str = "control_queue";

    async fn answer(&self, context: &Context, group: GroupId) -> Result<api::QueueControlled, AdminError> {
        // Without a quorum, each op would wait for its own timeout.
        let confirmed = context.store.groups().read_barrier(group, CONFIRM_TIMEOUT).await;
        confirmed.map_err(StoreError::from)?;
        let overdue = &outbox::overdue_entries(&context.store, group).await.unwrap_or_default();
        let apply = |entry| async move { (entry, self.apply(context, group, entry, overdue).await) };
        let mut results = stream::iter(self.entries.clone()).map(apply).buffered(TOLD_AT_ONCE);
        let mut answer = api::QueueControlled::default();
        while let Some((entry, result)) = results.next().await {
            match result {
                Ok(Applied::Done) => answer.done += 1,
                Ok(Applied::Gone) => answer.gone += 1,
                Ok(Applied::NoEffect(reason)) => *answer.unaffected.entry(reason).or_default() += 1,
                Err(error) => answer.failed.push((entry.to_string(), error.failure().error)),
            }
        }
        Ok(answer)
    }
}

enum Applied {
    Done,
    Gone,
    NoEffect(String),
}

impl ControlQueue {
    async fn apply(
        &self,
        context: &Context,
        group: GroupId,
        entry: QueueId,
        overdue: &[QueueEntry],
    ) -> Result<Applied, AdminError> {
        if overdue
            .iter()
            .any(|it| it.id == entry && self.viewer.as_ref().is_none_or(|viewer| viewer.sees(it)))
        {
            return match self.action {
                api::QueueAction::Retry | api::QueueAction::Release => Ok(Applied::NoEffect(OVERDUE.to_owned())),
                api::QueueAction::Hold | api::QueueAction::Drop => Err(AdminError::new(
                    Kind::Conflict,
                    "it is delayed mail that has not entered the queue yet",
                )),
            };
        }
        let action = match self.action {
            api::QueueAction::Retry => QueueAction::Retry,
            api::QueueAction::Hold => QueueAction::Hold,
            api::QueueAction::Release => QueueAction::Release,
            api::QueueAction::Drop => QueueAction::Drop,
        };
        let store = &context.store;
        let read = store
            .groups()
            .query(group, |view| Reader::new(view).queue_entry(entry))
            .await;
        if let Some(viewer) = &self.viewer
            && !matches!(&read, Ok(Some(found)) if viewer.sees(found))
        {
            return Ok(Applied::Gone);
        }
        // To apply anything to it would close the replica.
        if let Err(QueryError::State(error @ ReadError::Corrupt(_))) = &read {
            return Err(StoreError::Internal(format!("the entry is corrupt: {error}")).into());
        }
        if let (QueueAction::Hold, Ok(Some(held))) = (action, &read)
            && may_be_malware(held)
        {
            let text = "it may be malware, so it stays in `everpost hold list`; raise hold.expire_after to keep it";
            return Err(AdminError::new(Kind::Usage, text));
        }
        let result = match &read {
            Ok(Some(read)) => ::filter::hold::control_entry(store, group, read, action).await,
            _ => store
                .propose(group, MailboxOp::QueueControl { entry, action })
                .await
                .map(drop),
        };
        if let (Ok(()), Ok(Some(before))) = (&result, &read) {
            if let Some(reason) = why_no_effect(context, group, action, before).await {
                return Ok(Applied::NoEffect(reason));
            }
            log_action(action, before);
        }
        match result {
            Ok(()) => Ok(Applied::Done),
            Err(StoreError::Refused(Refusal::NoSuchObject(_))) => Ok(Applied::Gone),
            Err(error) => Err(error.into()),
        }
    }
}

/// A retry that has no effect now stays recorded, and follows when the obstacle is gone.
async fn why_no_effect(context: &Context, group: GroupId, action: QueueAction, before: &QueueEntry) -> Option<String> {
    let groups = context.store.groups();
    match action {
        QueueAction::Hold => {
            let after = groups
                .query(group, |view| Reader::new(view).queue_entry(before.id))
                .await;
            (before.held.is_some() && after.ok()??.held == before.held).then(|| "already held".to_owned())
        }
        QueueAction::Release if before.held.is_none() => Some("not held; its retry schedule starts again".to_owned()),
        QueueAction::Retry if queue::awaits_takeover(groups.as_ref(), group, before).await => Some(SHARED.to_owned()),
        QueueAction::Retry => before.attempt.map(|(node, _)| {
            format!("leased to node {node}; the retry follows if that attempt fails or its lease ends")
        }),
        QueueAction::Release | QueueAction::Drop => None,
    }
}

/// `queue hold` would replace the filter's reason, after which `queue release --all` would deliver the message.
fn may_be_malware(entry: &QueueEntry) -> bool {
    let reason = queue::filter_reason(entry).and_then(|text| text.split_once(": "));
    matches!(reason, Some(("virus" | "attachment" | "scanner", _)))
}

/// One line for each waiting recipient, for the message trace. A retry shows as its attempt.
fn log_action(action: QueueAction, entry: &QueueEntry) {
    let event = match action {
        QueueAction::Hold => "held",
        QueueAction::Release => "released",
        QueueAction::Drop => "dropped",
        QueueAction::Retry => return,
    };
    let (queue_id, blob, reason) = (entry.id, entry.blob, "by an administrator");
    let sender = entry.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default();
    for recipient in entry.recipients.iter().filter(|recipient| recipient.is_waiting()) {
        let recipient = recipient.address.to_string();
        tracing::info!(event, %queue_id, sender, recipient, reason, %blob, "queue entry changed");
    }
}

fn shown(group: GroupId, entry: &QueueEntry, standing: Standing) -> api::QueueEntry {
    let attempt = entry.attempt.filter(|_| standing == Standing::UnderWay);
    api::QueueEntry {
        id: entry.id.to_string(),
        group: group.0,
        blob: entry.blob.to_string(),
        from: entry.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default(),
        destination: match &entry.destination {
            Destination::Local => LOCAL.to_owned(),
            Destination::Remote(domain) => domain.to_string(),
        },
        recipients: entry.recipients.iter().map(shown_recipient).collect(),
        size: entry.size,
        state: state_of(standing),
        // The entry counts an attempt under its first lease only when that attempt ends.
        attempts: entry.attempts.max(u32::from(attempt.is_some())),
        created: entry.created.0,
        next_attempt: entry.next_attempt.0,
        expires: entry.deadline().0,
        tried_by: attempt.map(|(node, _)| node.0),
        tried_until: attempt.map(|(_, until)| until.0),
        delay_told: entry.delay_told,
        held: entry.held.clone(),
    }
}

fn shown_recipient(recipient: &QueuedRecipient) -> api::QueueRecipient {
    let (state, reply) = match &recipient.state {
        RecipientState::Waiting(reply) => ("waiting", reply.clone()),
        RecipientState::Done => ("done", None),
        RecipientState::Failed(reply) => ("failed", Some(reply.clone())),
    };
    api::QueueRecipient {
        address: recipient.address.to_string(),
        state: state.to_owned(),
        reply,
    }
}

fn cursor(entry: &api::QueueEntry) -> String {
    format!("{}-{}", entry.created, entry.id)
}

fn parse_place(text: &str) -> Result<Place, AdminError> {
    let place = text
        .split_once('-')
        .and_then(|(created, id)| Some((UnixMillis(created.parse().ok()?), QueueId::parse_hex(id)?)));
    place.ok_or_else(|| AdminError::new(Kind::Usage, format!("{text:?} is not a valid page cursor")))
}

const SHARED: &str = "the other nodes may be sending it; if they are down, run `everpost cluster stop-waiting`";
const OVERDUE: &str =
    "delayed mail that the other nodes may be sending; if they are down, run `everpost cluster stop-waiting`";
/// Entries of a page where nothing is said.
const PAGE_DEFAULT: usize = 100;
/// Entries of a page, and of one request to do something with them.
const PAGE_MAX: usize = 1000;
/// Groups that are searched at a time. Each may hold a page in memory.
const GROUPS_AT_ONCE: usize = 64;
/// Ops that are under way at a time: the log writes them together.
const TOLD_AT_ONCE: usize = 64;
/// How long a majority may take to say what it knows.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a group's rows are waited for. Reason: they cannot be read while a large merge is written.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
