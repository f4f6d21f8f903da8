//! Mailboxes (RFC 8621 2), and Mailbox/get.

mod changes;
mod query;
mod set;
pub(crate) mod tree;

pub(crate) use changes::{changes, state};
pub(crate) use query::{query, query_changes};
pub(crate) use set::set;
pub(crate) use tree::Tree;

use std::collections::BTreeMap;

use core_types::MailboxGuid;
use emails::Counts;
use jmap_proto::{GetArguments, Object};
use serde_json::Value;

use crate::{Call, Error, Reply, account_id};
use tree::Mailbox;

pub(crate) async fn get(call: &mut Call, arguments: Object) -> Reply {
    let arguments = GetArguments::parse(arguments)?;
    let properties = arguments.properties(PROPERTIES)?;
    let tree = open(call, &arguments.account_id).await?;
    // The state is read first, so a change that overtakes the counts is reported again.
    let state = state(&call.context, &tree).await?;
    let counts = AllCounts::read(call, &tree, &properties).await?;
    let all = call.context.emails.compute(tree.len(), || {
        tree.iter().map(|mailbox| Value::from(counts.object(mailbox))).collect()
    });
    Ok(arguments.respond(state, PROPERTIES, all)?)
}

async fn open(call: &Call, account: &str) -> Result<Tree, Error> {
    let mail = call.account(account).await?;
    let own = call.account(&account_id(&call.user.account)).await?;
    Ok(Tree::read(&own, &mail).await?)
}

/// The counts of each mailbox. Those that were not asked for are 0.
#[derive(Default)]
struct AllCounts {
    emails: BTreeMap<MailboxGuid, Counts>,
    threads: BTreeMap<MailboxGuid, Counts>,
}

impl AllCounts {
    async fn read(call: &Call, tree: &Tree, properties: &[String]) -> Result<Self, Error> {
        let mut counts = Self::default();
        if properties.iter().any(|name| COUNTS.contains(&name.as_str())) {
            let snapshot = call.context.emails.snapshot(&tree.mail).await?;
            counts.emails = tree
                .iter()
                .map(|mailbox| (mailbox.guid, snapshot.email_counts(mailbox.guid)))
                .collect();
            if properties.iter().any(|name| name.ends_with("Threads")) {
                counts.threads = snapshot.thread_counts().await?;
            }
        }
        Ok(counts)
    }

    fn object(&self, mailbox: &Mailbox) -> Object {
        let [emails, threads] =
            [&self.emails, &self.threads].map(|all| all.get(&mailbox.guid).copied().unwrap_or_default());
        let values = [emails.total, emails.unread, threads.total, threads.unread].map(Value::from);
        let mut object = mailbox.properties();
        object.extend(COUNTS.map(str::to_owned).into_iter().zip(values));
        object
    }
}

/// `maxSizeMailboxName`.
pub(crate) const NAME_BYTES_MAX: usize = 255;
const COUNTS: [&str; 4] = ["totalEmails", "unreadEmails", "totalThreads", "unreadThreads"];
const PROPERTIES: &[&str] = &[
    "id",
    "name",
    "parentId",
    "role",
    "sortOrder",
    "totalEmails",
    "unreadEmails",
    "totalThreads",
    "unreadThreads",
    "myRights",
    "isSubscribed",
];
