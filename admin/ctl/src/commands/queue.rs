//! `everpost queue`: what waits, and a word on it.
//!
//! Something that is done with many entries is done a page at a time, and shows how far it is. What comes into the queue after the
//! plan was shown is left alone.

use std::collections::BTreeSet;

use admin_api::{self as api, endpoints};
use admin_client::output::{self, duration, octets};
use admin_client::{Exit, Failure};
use tokio::time::Instant;

use super::Session;
use super::groups::PROGRESS_EVERY;
use crate::cli::{Consent, Queue, QueueFilter, QueueState, Selection};

impl Session {
    pub(super) async fn queue(&self, command: Queue) -> Result<(), Failure> {
        match command {
            Queue::List { filter, limit, after } => self.list_queue(filter, limit, after).await,
            Queue::Show { id } => self.show_queued(&id).await,
            Queue::Retry(selection) => {
                self.control_queue(api::QueueAction::Retry, selection, NO_QUESTION)
                    .await
            }
            Queue::Hold(selection) => self.control_queue(api::QueueAction::Hold, selection, NO_QUESTION).await,
            Queue::Release(selection) => {
                self.control_queue(api::QueueAction::Release, selection, NO_QUESTION)
                    .await
            }
            Queue::Drop { selection, consent } => {
                output::warn_of_short_age(
                    selection
                        .filter
                        .older_than
                        .map(|seconds| format!("{seconds}s"))
                        .as_deref(),
                );
                self.control_queue(api::QueueAction::Drop, selection, consent).await
            }
        }
    }

    async fn search(&self, search: &api::QueueSearch) -> Result<api::QueuePage, Failure> {
        self.client.send(endpoints::SEARCH_QUEUE, search).await
    }

    async fn list_queue(&self, filter: QueueFilter, limit: u16, after: Option<String>) -> Result<(), Failure> {
        let search = api::QueueSearch {
            filter: filter_of(filter),
            limit: Some(usize::from(limit)),
            after,
        };
        let page = self.search(&search).await?;
        if self.json {
            return output::json(&page);
        }
        let entries = page.damaged_entries.iter().chain(&page.entries);
        let rows: Vec<_> = entries.map(|entry| row(entry, page.now)).collect();
        let headings = ["ID", "AGE", "SIZE", "STATE", "NEXT", "FROM", "TO", "LAST REPLY"];
        output::table(&headings, &rows, "the queue is empty");
        if let Some(next) = &page.next {
            output::note(&format!(
                "{} of {} entries; the next page: --after {next}",
                page.entries.len(),
                page.total
            ));
        }
        tell_limits(&page);
        Ok(())
    }

    async fn show_queued(&self, id: &str) -> Result<(), Failure> {
        let search = api::QueueSearch {
            filter: api::QueueFilter {
                // Whichever of a message's ids the sender was told.
                id: Some(id.get(..MESSAGE_DIGITS).unwrap_or(id).to_owned()),
                ..api::QueueFilter::default()
            },
            limit: Some(PAGE),
            after: None,
        };
        let mut page = self.search(&search).await?;
        page.entries.append(&mut page.damaged_entries);
        if page.entries.is_empty() {
            tell_limits(&page);
            all_seen(&page.unconfirmed_groups.iter().copied().collect())?;
            return Err(Failure::new(
                Exit::NoSuchObject,
                format!("{id} is not in the queue: `everpost trace --queue-id {id}` shows what happened to it"),
            ));
        }
        if self.json {
            return output::json(&page.entries);
        }
        for entry in &page.entries {
            print_entry(entry, page.now);
        }
        tell_limits(&page);
        Ok(())
    }

    async fn control_queue(
        &self,
        action: api::QueueAction,
        selection: Selection,
        consent: Consent,
    ) -> Result<(), Failure> {
        let filters = filters(&selection, action)?;
        let mut first_pages = Vec::new();
        let mut unconfirmed = BTreeSet::new();
        let mut missing = Vec::new();
        // With ids there is a filter for each.
        let ids = selection.ids.iter().map(Some).chain(std::iter::repeat(None));
        for (filter, id) in filters.into_iter().zip(ids) {
            let search = api::QueueSearch {
                filter,
                limit: Some(PAGE),
                after: None,
            };
            let page = self.search(&search).await?;
            // All entries of a message are in one group: those that are found are all there are.
            if id.is_none() || page.total == 0 {
                unconfirmed.extend(&page.unconfirmed_groups);
            }
            match id {
                // It may have been delivered a moment ago: the others are meant all the same.
                Some(id) if page.total == 0 => missing.push(id.as_str()),
                _ => first_pages.push((search, page)),
            }
        }
        if first_pages.is_empty() {
            return all_there(&missing, &unconfirmed);
        }
        let total: u64 = first_pages.iter().map(|(_, page)| page.total).sum();
        if action == api::QueueAction::Drop && total > 0 {
            let plan = plan(&first_pages, total);
            if consent.dry_run && self.json {
                let pages = first_pages.iter().flat_map(|(_, page)| &page.entries);
                let entries: Vec<_> = pages.collect();
                output::json(&serde_json::json!({ "plan": plan, "total": total, "would_drop": entries }))?;
                return all_there(&missing, &unconfirmed);
            }
            output::note(&plan);
            if consent.dry_run {
                return all_there(&missing, &unconfirmed);
            }
            let answer = total.to_string();
            output::confirm(consent.yes, &answer, "nothing was dropped")?;
        }
        let mut sum = api::QueueControlled::default();
        let mut told = Instant::now();
        // What is held stays so, unless it is named.
        let passes_held = action == api::QueueAction::Retry && selection.ids.is_empty();
        for (mut search, mut page) in first_pages {
            // By the clock of this node, and the entries have the time of theirs: what was named is meant in any case.
            let planned_at = search.filter.id.is_none().then_some(page.now);
            let is_meant = |entry: &&api::QueueEntry| {
                planned_at.is_none_or(|planned_at| entry.created <= planned_at)
                    && !(passes_held && entry.state == api::QueueState::Held)
            };
            loop {
                let planned = page.entries.iter().filter(is_meant);
                let request = api::QueueControl {
                    action,
                    entries: planned.map(|entry| (entry.group, entry.id.clone())).collect(),
                };
                let held = page
                    .entries
                    .iter()
                    .filter(|entry| passes_held && entry.state == api::QueueState::Held);
                for _ in held {
                    *sum.unaffected
                        .entry("held; see `everpost queue release`".to_owned())
                        .or_default() += 1;
                }
                sum.merge(self.client.send(endpoints::CONTROL_QUEUE, &request).await?);
                if told.elapsed() >= PROGRESS_EVERY {
                    told = Instant::now();
                    output::note(&format!("{} of {total}", sum.done + sum.gone));
                }
                search.after = page.next;
                if search.after.is_none() {
                    break;
                }
                page = self.search(&search).await?;
                if search.filter.id.is_none() {
                    unconfirmed.extend(&page.unconfirmed_groups);
                }
            }
        }
        self.tell_controlled(action, &sum)?;
        all_seen(&unconfirmed)?;
        all_there(&missing, &unconfirmed)
    }

    fn tell_controlled(&self, action: api::QueueAction, sum: &api::QueueControlled) -> Result<(), Failure> {
        if self.json {
            output::json(sum)?;
        } else {
            let what = match action {
                api::QueueAction::Retry => "scheduled for immediate retry",
                api::QueueAction::Hold => "held",
                api::QueueAction::Release => "released",
                api::QueueAction::Drop => "dropped",
            };
            match sum.done {
                0 if *sum == api::QueueControlled::default() => {
                    output::line(&format!("nothing was {what}: no entry matches"))
                }
                0 => output::line(&format!("nothing was {what}")),
                done => output::line(&format!("{} {what}", entry_count(done))),
            }
            if sum.gone > 0 {
                output::line(&format!("{}: no longer in the queue", entry_count(sum.gone)));
            }
            for (reason, count) in &sum.unaffected {
                output::line(&format!("{}: {reason}", entry_count(*count)));
            }
        }
        let Some((id, error)) = sum.failed.first() else {
            return Ok(());
        };
        Err(Failure::new(
            Exit::of_code(error.exit_code),
            format!("{} entries were not changed; {id}: {}", sum.failed.len(), error.message),
        ))
    }
}

fn entry_count(count: u64) -> String {
    format!("{count} {}", if count == 1 { "entry" } else { "entries" })
}

/// An error where groups could not say what they have: entries of theirs may be as they were.
fn all_seen(unconfirmed: &BTreeSet<u32>) -> Result<(), Failure> {
    if unconfirmed.is_empty() {
        return Ok(());
    }
    let groups: Vec<_> = unconfirmed.iter().map(ToString::to_string).collect();
    let message = format!(
        "groups {} have no quorum, so some entries may have been missed; try again when `everpost status` shows the \
         groups as healthy",
        groups.join(" ")
    );
    Err(Failure::new(Exit::Unreachable, message))
}

/// An error where ids were given of which there is no entry, or none that could be found.
fn all_there(missing: &[&str], unconfirmed: &BTreeSet<u32>) -> Result<(), Failure> {
    let Some(first) = missing.first() else {
        return Ok(());
    };
    all_seen(unconfirmed)?;
    let message = format!(
        "there is no entry {}; `everpost queue show {first}` shows the remaining entries of its message",
        missing.join(", ")
    );
    Err(Failure::new(Exit::NoSuchObject, message))
}

/// One line about the queue, for `everpost status`.
pub(super) fn in_short(status: &api::Status) -> String {
    let queue = &status.queue_status;
    let mut text = match status.queue {
        0 => "empty".to_owned(),
        entries => entry_count(entries),
    };
    let counts = [
        (queue.waiting, "waiting"),
        (queue.deferred, "deferred"),
        (queue.under_way, "under way"),
        (queue.held, "held"),
        (queue.damaged, "damaged"),
    ];
    let said: Vec<_> = counts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect();
    if !said.is_empty() {
        text.push_str(&format!(" ({})", said.join(", ")));
    }
    if let Some(seconds) = queue.oldest_seconds {
        text.push_str(&format!(", the oldest for {}", duration(seconds.saturating_mul(1000))));
    }
    if queue.filter_held > 0 {
        text.push_str(&format!("; {} held by the filter", queue.filter_held));
    }
    if status.spool > 0 {
        text.push_str(&format!(
            "; {} spooled on this node",
            output::count(status.spool, "message")
        ));
    }
    text
}

/// What is asked for: one filter for each id, or one for all.
fn filters(selection: &Selection, action: api::QueueAction) -> Result<Vec<api::QueueFilter>, Failure> {
    if selection.ids.is_empty() && !selection.all && selection.filter == QueueFilter::default() {
        return Err(Failure::new(
            Exit::Usage,
            "select entries with ids, a filter such as --destination DOMAIN, or --all",
        ));
    }
    let mut filter = filter_of(selection.filter.clone());
    if !selection.ids.is_empty() {
        let of_id = |id: &String| api::QueueFilter {
            id: Some(id.clone()),
            ..filter.clone()
        };
        return Ok(selection.ids.iter().map(of_id).collect());
    }
    if action == api::QueueAction::Release {
        // What is not held would begin anew.
        filter.state.get_or_insert(api::QueueState::Held);
    }
    Ok(vec![filter])
}

fn filter_of(filter: QueueFilter) -> api::QueueFilter {
    api::QueueFilter {
        id: None,
        recipient: filter.recipient,
        sender: filter.sender,
        destination: filter.destination,
        older_than: filter.older_than,
        state: filter.state.map(|state| match state {
            QueueState::Waiting => api::QueueState::Waiting,
            QueueState::Deferred => api::QueueState::Deferred,
            QueueState::UnderWay => api::QueueState::UnderWay,
            QueueState::Held => api::QueueState::Held,
            QueueState::Damaged => api::QueueState::Damaged,
        }),
        group: filter.group,
    }
}

/// What will be dropped, for people.
fn plan(pages: &[(api::QueueSearch, api::QueuePage)], total: u64) -> String {
    let mut lines = vec![format!(
        "{total} entries of the queue will be dropped: they will not be delivered and their senders will not be \
         notified"
    )];
    let entries = pages.iter().flat_map(|(_, page)| &page.entries).take(PLAN_ENTRIES);
    lines.extend(
        entries.map(|entry| output::visible(&format!("  {}  <{}> to {}", entry.id, entry.from, recipients(entry)))),
    );
    if total > PLAN_ENTRIES as u64 {
        lines.push(format!("  and {} more", total - PLAN_ENTRIES as u64));
    }
    lines.join("\n")
}

fn row(entry: &api::QueueEntry, now: u64) -> Vec<String> {
    if entry.state == api::QueueState::Damaged {
        return vec![entry.id.clone(), String::new(), String::new(), state(entry)];
    }
    let is_timed = matches!(entry.state, api::QueueState::Waiting | api::QueueState::Deferred);
    vec![
        entry.id.clone(),
        duration(now.saturating_sub(entry.created)),
        octets(entry.size),
        state(entry),
        if is_timed {
            until(entry.next_attempt, now)
        } else {
            String::new()
        },
        format!("<{}>", entry.from),
        recipients(entry),
        last_reply(entry).chars().take(REPLY_CHARS).collect(),
    ]
}

fn recipients(entry: &api::QueueEntry) -> String {
    let first = entry.recipients.first().map_or("", |recipient| &recipient.address);
    match entry.recipients.len() {
        0 | 1 => first.to_owned(),
        count => format!("{first} and {} more", count - 1),
    }
}

fn last_reply(entry: &api::QueueEntry) -> &str {
    let waiting = entry.recipients.iter().filter(|recipient| recipient.state == "waiting");
    waiting
        .filter_map(|recipient| recipient.reply.as_deref())
        .next()
        .unwrap_or_default()
}

fn state(entry: &api::QueueEntry) -> String {
    match entry.state {
        api::QueueState::Waiting => "waiting".to_owned(),
        api::QueueState::Deferred => format!("deferred, tried {}x", entry.attempts),
        api::QueueState::UnderWay => "under way".to_owned(),
        api::QueueState::Held => "held".to_owned(),
        api::QueueState::Damaged => "damaged".to_owned(),
    }
}

fn print_entry(entry: &api::QueueEntry, now: u64) {
    output::line(&format!("{} (group {})", entry.id, entry.group));
    if entry.state == api::QueueState::Damaged {
        output::line("  is corrupt and waits for repair: `everpost check` shows which replicas differ");
        return output::line("");
    }
    let came = format!(
        "{} ago, {}",
        duration(now.saturating_sub(entry.created)),
        octets(entry.size)
    );
    let mut facts = vec![
        ("from", format!("<{}>", entry.from)),
        ("destination", entry.destination.clone()),
        ("came", came),
        ("state", state(entry)),
    ];
    if let Some(node) = entry.tried_by {
        let until_when = entry.tried_until.map(|at| until(at, now)).unwrap_or_default();
        facts.push(("tried by", format!("node {node}, times out {until_when}")));
    } else if let Some(reason) = &entry.held {
        facts.push(("why", reason.clone()));
    } else {
        facts.push(("next attempt", until(entry.next_attempt, now)));
    }
    facts.push(("expires", until(entry.expires, now)));
    if entry.delay_told {
        facts.push(("sender", "was notified of the delay".to_owned()));
    }
    for (name, value) in facts {
        output::line(&output::visible(&format!("  {name:<13} {value}")));
    }
    for recipient in &entry.recipients {
        let reply = recipient
            .reply
            .as_ref()
            .map_or_else(String::new, |reply| format!(": {reply}"));
        output::line(&output::visible(&format!(
            "  {} {}{reply}",
            recipient.address, recipient.state
        )));
    }
    output::line("");
}

/// What could not be seen.
fn tell_limits(page: &api::QueuePage) {
    if !page.unconfirmed_groups.is_empty() {
        let groups: Vec<_> = page.unconfirmed_groups.iter().map(ToString::to_string).collect();
        output::note(&format!(
            "groups {} have no quorum: their entries may be stale or missing",
            groups.join(" ")
        ));
    }
    if page.damaged > 0 {
        output::note(&format!("{} entries are corrupt and wait for repair", page.damaged));
    }
}

fn until(at: u64, now: u64) -> String {
    if at <= now {
        return "now".to_owned();
    }
    format!("in {}", duration(at - now))
}

const NO_QUESTION: Consent = Consent {
    dry_run: false,
    yes: true,
};
/// Digits that the ids of all entries of a message have in common.
const MESSAGE_DIGITS: usize = 28;
/// Entries that are asked for, and told of, at a time.
const PAGE: usize = 1000;
/// Entries that a plan names.
const PLAN_ENTRIES: usize = 10;
/// Characters of a reply in a list.
const REPLY_CHARS: usize = 60;

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixListener;

    use admin_client::{Client, SOCKET};

    use super::*;

    /// What becomes of `queue hold` where the node answers so, one request after the other; and what it was asked.
    fn hold(selection: Selection, answers: Vec<serde_json::Value>) -> (Result<(), Failure>, Vec<String>) {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join(SOCKET)).unwrap();
        let serve = move |answer: serde_json::Value| {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"}") {
                let mut octets = [0; 4096];
                let length = stream.read(&mut octets).unwrap();
                assert!(length > 0);
                request.extend(&octets[..length]);
            }
            let answer = answer.to_string();
            let length = answer.len();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{answer}"
            )
            .unwrap();
            String::from_utf8(request).unwrap()
        };
        let node = std::thread::spawn(move || answers.into_iter().map(serve).collect());
        let ask = Session(admin_client::Session {
            client: Client::of_node(dir.path()),
            json: true,
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let held = ask.control_queue(api::QueueAction::Hold, selection, NO_QUESTION);
        (runtime.unwrap().block_on(held), node.join().unwrap())
    }

    fn page(entries: Vec<api::QueueEntry>, unconfirmed_groups: &[u32]) -> serde_json::Value {
        let page = api::QueuePage {
            total: entries.len() as u64,
            entries,
            now: 15_400_000,
            unconfirmed_groups: unconfirmed_groups.to_vec(),
            ..api::QueuePage::default()
        };
        serde_json::to_value(page).unwrap()
    }

    fn named() -> Selection {
        Selection {
            ids: vec![entry().id],
            ..Selection::default()
        }
    }

    #[test]
    fn groups_that_do_not_answer_may_have_more() {
        let done = || serde_json::to_value(api::QueueControlled::default()).unwrap();
        let exit = |(held, _): (Result<(), Failure>, _)| held.map_err(|failure| failure.exit);
        let all = || Selection {
            all: true,
            ..Selection::default()
        };
        assert_eq!(exit(hold(all(), vec![page(vec![entry()], &[]), done()])), Ok(()));
        let unseen = hold(all(), vec![page(vec![entry()], &[2]), done()]);
        assert_eq!(exit(unseen), Err(Exit::Unreachable));
        // What was named is there, or may be.
        assert_eq!(exit(hold(named(), vec![page(vec![entry()], &[2]), done()])), Ok(()));
        assert_eq!(exit(hold(named(), vec![page(vec![], &[2])])), Err(Exit::Unreachable));
        assert_eq!(exit(hold(named(), vec![page(vec![], &[])])), Err(Exit::NoSuchObject));
    }

    #[test]
    fn an_id_that_is_gone_does_not_keep_the_others() {
        let two = Selection {
            ids: vec!["cd".repeat(16), entry().id],
            ..Selection::default()
        };
        let done = api::QueueControlled {
            done: 1,
            ..api::QueueControlled::default()
        };
        let done = serde_json::to_value(done).unwrap();
        let (held, asked) = hold(two, vec![page(vec![], &[]), page(vec![entry()], &[]), done]);
        assert!(asked[2].contains(&entry().id), "{}", asked[2]);
        let failure = held.unwrap_err();
        assert_eq!(failure.exit, Exit::NoSuchObject);
        assert!(failure.message.contains(&"cd".repeat(16)) && !failure.message.contains(&entry().id));
    }

    #[test]
    fn what_is_named_is_meant_whatever_the_clocks_say() {
        let all = Selection {
            all: true,
            ..Selection::default()
        };
        for (selection, is_meant) in [(named(), true), (all, false)] {
            let early = api::QueueEntry {
                created: 15_400_001,
                ..entry()
            };
            let done = serde_json::to_value(api::QueueControlled::default()).unwrap();
            let (held, asked) = hold(selection, vec![page(vec![early], &[]), done]);
            assert_eq!((held, asked[1].contains(&entry().id)), (Ok(()), is_meant));
        }
    }

    fn entry() -> api::QueueEntry {
        let recipient = |address: &str, state: &str, reply: Option<&str>| api::QueueRecipient {
            address: address.to_owned(),
            state: state.to_owned(),
            reply: reply.map(str::to_owned),
        };
        api::QueueEntry {
            id: "ab".repeat(16),
            from: "me@here.example".to_owned(),
            state: api::QueueState::Deferred,
            attempts: 3,
            created: 1_000_000,
            next_attempt: 20_000_000,
            recipients: vec![
                recipient("a@b.example", "failed", Some("550 no")),
                recipient("c@b.example", "waiting", Some("450 later")),
            ],
            ..api::QueueEntry::default()
        }
    }

    #[test]
    fn a_row_says_how_long_it_waits_and_why() {
        let row = row(&entry(), 15_400_000);
        assert_eq!(row[1], "4 h");
        assert_eq!(row[3..5], ["deferred, tried 3x", "in 76 min"]);
        assert_eq!(row[5..], ["<me@here.example>", "a@b.example and 1 more", "450 later"]);
    }

    #[test]
    fn of_a_damaged_entry_nothing_is_said_but_that() {
        let damaged = api::QueueEntry {
            id: "ab".repeat(16),
            state: api::QueueState::Damaged,
            ..api::QueueEntry::default()
        };
        assert_eq!(row(&damaged, 15_400_000), [&damaged.id, "", "", "damaged"]);
    }

    #[test]
    fn nothing_is_meant_by_saying_nothing() {
        let drop = api::QueueAction::Drop;
        assert_eq!(filters(&Selection::default(), drop).unwrap_err().exit, Exit::Usage);
        let all = Selection {
            all: true,
            ..Selection::default()
        };
        assert_eq!(filters(&all, drop), Ok(vec![api::QueueFilter::default()]));
        let released = filters(&all, api::QueueAction::Release).unwrap();
        assert_eq!(released[0].state, Some(api::QueueState::Held));
        let two = Selection {
            ids: vec!["01234567".to_owned(), "89abcdef".to_owned()],
            ..Selection::default()
        };
        assert_eq!(filters(&two, drop).unwrap().len(), 2);
    }

    #[test]
    fn the_plan_names_some_and_counts_all() {
        let page = api::QueuePage {
            entries: vec![entry(); 12],
            ..api::QueuePage::default()
        };
        let plan = plan(&[(api::QueueSearch::default(), page)], 50_000);
        assert!(
            plan.starts_with("50000 entries") && plan.ends_with("and 49990 more"),
            "{plan}"
        );
        assert_eq!(plan.lines().count(), 12);
    }
}
