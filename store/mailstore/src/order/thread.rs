//! The threading algorithms (RFC 5256 3, and REFS of draft-ietf-morg-inthread). Pure; nothing recurses.
//!
//! Nodes are numbers: first the messages, then placeholders for messages that are referred to and absent.

use std::collections::BTreeMap;

use super::forest::Forest;
use super::summary::{Id, Summary, Text};

/// How messages are joined to threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThreadAlgorithm {
    /// By base subject: the earliest message is the parent of all others.
    OrderedSubject,
    /// By references, and then by base subject. Threads are ordered by the date of their first message.
    References,
    /// By references alone. Threads are ordered by their latest arrival.
    Refs,
}

/// A place in a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadNode {
    /// An index into the messages; `None` for the absent parent of several, which is always a root.
    pub message: Option<usize>,
    /// The number of its children.
    pub child_count: usize,
}

/// A message to be threaded.
pub(super) struct Item<'a> {
    summary: Summary<'a>,
    arrival: u64,
    sent: u64,
}

impl<'a> Item<'a> {
    pub(super) fn new(summary: Summary<'a>, arrival: u64) -> Self {
        let sent = summary.sent().unwrap_or(arrival);
        Self { summary, arrival, sent }
    }
}

pub(super) fn thread(items: &[Item<'_>], algorithm: ThreadAlgorithm) -> Vec<ThreadNode> {
    let mut tree = Tree {
        items,
        roots: Vec::new(),
        children: vec![Vec::new(); items.len()],
    };
    match algorithm {
        ThreadAlgorithm::OrderedSubject => tree.group_by_subject(),
        ThreadAlgorithm::References => {
            tree.prune(&link(items));
            tree.sort_by_date();
            tree.merge_subjects();
            tree.sort_by_date();
        }
        ThreadAlgorithm::Refs => {
            tree.prune(&link(items));
            tree.sort_by_date();
            let mut roots = std::mem::take(&mut tree.roots);
            roots.sort_by_cached_key(|root| {
                let arrivals = tree.walk(*root).filter_map(|at| Some((items.get(at)?.arrival, at)));
                arrivals.max()
            });
            tree.roots = roots;
        }
    }
    let nodes = tree.roots.iter().flat_map(|root| tree.walk(*root));
    let node = |at: usize| ThreadNode {
        message: (at < items.len()).then_some(at),
        child_count: tree.children(at).len(),
    };
    nodes.map(node).collect()
}

/// Step 1 of REFERENCES.
fn link(items: &[Item<'_>]) -> Forest {
    let mut forest = Forest::new(items.len());
    let mut by_id = BTreeMap::new();
    let key = |id: &Id| u64::from_le_bytes(*id);
    for (at, item) in items.iter().enumerate() {
        // Of several messages with one id, the first keeps it.
        if let (Some(id), _) = item.summary.ids() {
            by_id.entry(key(&id)).or_insert(at);
        }
    }
    for (at, item) in items.iter().enumerate() {
        let mut previous = None;
        for id in item.summary.ids().1 {
            let node = match by_id.get(&key(id)) {
                Some(node) => *node,
                None if forest.len() - items.len() >= THREAD_PLACEHOLDERS_MAX => continue,
                None => *by_id.entry(key(id)).or_insert_with(|| forest.add()),
            };
            if let Some(parent) = previous.replace(node) {
                forest.link(parent, node);
            }
        }
        // A message's own references overrule what others said of it.
        if forest.parent(at) != previous {
            forest.cut(at);
            if let Some(parent) = previous {
                forest.link(parent, at);
            }
        }
    }
    forest
}

struct Tree<'a> {
    items: &'a [Item<'a>],
    roots: Vec<usize>,
    /// By node.
    children: Vec<Vec<usize>>,
}

impl<'a> Tree<'a> {
    /// ORDEREDSUBJECT.
    fn group_by_subject(&mut self) {
        let mut by_date: Vec<_> = self.items.iter().enumerate().collect();
        by_date.sort_by_cached_key(|(_, item)| item.sent);
        let mut firsts = BTreeMap::new();
        for (at, item) in by_date {
            match *firsts.entry(item.summary.text(Text::Subject)).or_insert(at) {
                first if first == at => self.roots.push(at),
                first => self.adopt(first, [at]),
            }
        }
    }

    /// Steps 2 and 3: a placeholder stays only as a root with several children.
    fn prune(&mut self, forest: &Forest) {
        let count = self.items.len();
        // For each placeholder that was passed: the nearest message above it, or else its root.
        let mut anchors = vec![None; forest.len()];
        let mut orphans: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        let mut passed = Vec::new();
        for message in 0..count {
            let Some(mut at) = forest.parent(message) else {
                self.roots.push(message);
                continue;
            };
            while at >= count
                && let Some(parent) = forest.parent(at)
            {
                passed.push(at);
                at = anchors.get(at).copied().flatten().unwrap_or(parent);
            }
            for placeholder in passed.drain(..) {
                if let Some(anchor) = anchors.get_mut(placeholder) {
                    *anchor = Some(at);
                }
            }
            match at < count {
                true => self.adopt(at, [message]),
                false => orphans.entry(at).or_default().push(message),
            }
        }
        for siblings in orphans.into_values() {
            let root = match *siblings.as_slice() {
                [only] => only,
                _ => self.add_placeholder(siblings),
            };
            self.roots.push(root);
        }
    }

    /// Steps 4 and 6.
    fn sort_by_date(&mut self) {
        let items = self.items;
        let key = |at: usize| (items.get(at).map(|item| item.sent), at);
        for siblings in &mut self.children {
            siblings.sort_unstable_by_key(|at| key(*at));
        }
        let mut roots = std::mem::take(&mut self.roots);
        roots.sort_by_cached_key(|root| key(self.first_message(*root)));
        self.roots = roots;
    }

    /// Step 5.
    fn merge_subjects(&mut self) {
        let items = self.items;
        let is_placeholder = |at: usize| at >= items.len();
        let is_reply = |at: usize| items.get(at).is_some_and(|item| item.summary.is_reply());
        let mut by_subject: BTreeMap<&[u8], Vec<usize>> = BTreeMap::new();
        for root in std::mem::take(&mut self.roots) {
            match self.subject(root) {
                [] => self.roots.push(root),
                subject => by_subject.entry(subject).or_default().push(root),
            }
        }
        for roots in by_subject.into_values() {
            let best = roots.iter().min_by_key(|at| (!is_placeholder(**at), is_reply(**at)));
            let Some(&best) = best else { continue };
            let mut top = best;
            for at in roots.into_iter().filter(|at| *at != best) {
                if is_placeholder(at) {
                    let children = self.children.get_mut(at).map(std::mem::take);
                    self.adopt(top, children.unwrap_or_default());
                } else if is_placeholder(top) || (is_reply(at) && !is_reply(top)) {
                    self.adopt(top, [at]);
                } else {
                    top = self.add_placeholder(vec![top, at]);
                }
            }
            self.roots.push(top);
        }
    }

    /// The node and its descendants, each before its children.
    fn walk(&self, root: usize) -> impl Iterator<Item = usize> {
        let (mut first, mut pending) = (Some(root), Vec::new());
        std::iter::from_fn(move || {
            let at = first.take().or_else(|| pending.pop())?;
            pending.extend(self.children(at).iter().rev().copied());
            Some(at)
        })
    }

    fn first_message(&self, root: usize) -> usize {
        let child = self.children(root).first().filter(|_| root >= self.items.len());
        child.copied().unwrap_or(root)
    }

    fn subject(&self, root: usize) -> &'a [u8] {
        let item = self.items.get(self.first_message(root));
        item.map(|item| item.summary.text(Text::Subject)).unwrap_or_default()
    }

    fn children(&self, at: usize) -> &[usize] {
        self.children.get(at).map(Vec::as_slice).unwrap_or_default()
    }

    fn adopt(&mut self, parent: usize, children: impl IntoIterator<Item = usize>) {
        if let Some(siblings) = self.children.get_mut(parent) {
            siblings.extend(children);
        }
    }

    fn add_placeholder(&mut self, children: Vec<usize>) -> usize {
        self.children.push(children);
        self.children.len() - 1
    }
}

/// Absent messages that one threading keeps track of; references to further ones are ignored. Cost: 80 octets each.
const THREAD_PLACEHOLDERS_MAX: usize = 500_000;
