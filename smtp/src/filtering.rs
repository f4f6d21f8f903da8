//! The session's calls to the spam and virus filter, and how its result changes the envelopes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::OnceLock;

use async_trait::async_trait;
use core_types::{AccountId, Address};
use directory::{Account, LookupError};
use filter::screening::{Client, DmarcFailure};
use filter::{Filter, Rejected, Source};
use mailauth::{Override, Results};
use mailstore::sending::{Accepted, Denial, Outgoing, Screen};
use mailstore::{DeliverTo, DeliveryPlan, EnvelopeFrom, Ingested};
use smtp_proto::{Reply, ReversePath, Role, Transaction};

use crate::Context;
use crate::checks::ClientRules;
use crate::envelope::{Envelope, Purpose};
use crate::policy::Resolved;
use crate::posting::Author;

/// At RCPT. Only mail from other servers is screened: over LMTP, a refusal would become a bounce.
pub(crate) async fn check_recipient(
    context: &Context,
    author: Author<'_>,
    hello: &str,
    to: &Resolved,
) -> Result<(), Rejected> {
    let is_inbound = context.role == Role::Relay && author.account.is_none() && !to.is_external() && !to.is_probe;
    let Some(filter) = context.filter.as_ref().filter(|_| is_inbound) else {
        return Ok(());
    };
    let is_exempt = ClientRules::of(context, author.peer).await.is_exempt;
    let client = client(author.peer, hello, author.reverse_path, is_exempt);
    let to = with_members(to);
    match filter.check_recipient(&client, &to.address, &to.accounts).await {
        // The remote addresses behind the recipient may still want the message. A temporary refusal goes first.
        Err(local) if !to.accounts.is_empty() && !to.foreign.is_empty() => {
            let remote = filter.check_recipient(&client, &to.address, &[]).await;
            remote.map_err(|remote| std::cmp::min_by_key(local, remote, |it| it.reply.code))
        }
        result => result,
    }
}

/// What the filter needs to know about a transaction at the end of DATA.
pub(crate) struct Filtering {
    filter: Filter,
    source: Source,
    client: Client,
    recipients: Vec<DeliverTo>,
}

impl Filtering {
    pub(crate) fn new(
        context: &Context,
        rules: ClientRules,
        peer: IpAddr,
        user: Option<&Account>,
        transaction: &Transaction,
        recipients: &[Resolved],
    ) -> Option<Self> {
        let filter = context.filter.clone()?;
        let source = match context.role {
            Role::Lmtp => Source::Lmtp,
            // A trusted gateway that only hands in mail for our own addresses brings it from outside.
            Role::Relay if user.is_none() && !recipients.iter().any(Resolved::is_external) => Source::Inbound,
            Role::Relay | Role::Submission => Source::Outbound,
        };
        let is_exempt = rules.is_exempt || source != Source::Inbound;
        Some(Self {
            filter,
            source,
            client: client(peer, &transaction.hello, &transaction.reverse_path, is_exempt),
            recipients: recipients.iter().map(with_members).collect(),
        })
    }

    pub(crate) async fn dmarc_override(&self, results: &Results, header: &[u8]) -> Result<Option<Override>, Reply> {
        let failure = DmarcFailure {
            client: &self.client,
            recipients: &self.recipients,
            results,
            header,
        };
        self.filter.dmarc_override(failure).await
    }

    /// A probe is for `postmaster`, whom the filter spares. So it is judged under another name.
    pub(crate) async fn check_probe(&self, id: &str, message: Ingested) -> Result<Accepted, Rejected> {
        let mut recipients = self.recipients.clone();
        for to in &mut recipients {
            if let Ok(address) = Address::parse(&format!("everpost-probe@{}", to.address.domain)) {
                to.address = address;
            }
        }

        let transaction = filter::Transaction {
            id,
            source: self.source,
            client: &self.client,
            user: None,
            results: None,
            recipients: &recipients,
        };
        self.filter.check_probe(transaction, message).await
    }

    pub(crate) fn screen<'a>(&'a self, id: &'a str, results: Option<&'a Results>) -> SessionScreen<'a> {
        SessionScreen {
            filtering: self,
            id,
            results,
            rejected: OnceLock::new(),
        }
    }
}

/// The filter, with what the session knows about one message.
pub(crate) struct SessionScreen<'a> {
    filtering: &'a Filtering,
    id: &'a str,
    results: Option<&'a Results>,
    rejected: OnceLock<Rejected>,
}

impl SessionScreen<'_> {
    /// The filter's own reply, if it has refused the message.
    pub(crate) fn into_rejected(self) -> Option<Rejected> {
        self.rejected.into_inner()
    }
}

#[async_trait]
impl Screen for SessionScreen<'_> {
    async fn is_stopped(&self, account: AccountId) -> Result<bool, LookupError> {
        self.filtering.filter.is_stopped(account).await
    }

    async fn check(&self, mail: Outgoing<'_>) -> Result<Accepted, Denial> {
        let transaction = filter::Transaction {
            id: self.id,
            source: self.filtering.source,
            client: &self.filtering.client,
            user: mail.sender.map(|sender| sender.account),
            results: self.results,
            recipients: mail.recipients,
        };
        let checked = self
            .filtering
            .filter
            .check_message(transaction, mail.message.clone())
            .await;
        checked.map_err(|rejected| Denial::from(self.rejected.get_or_init(|| rejected)))
    }
}

/// Moves each remote address that has a plan to an envelope for that plan, or drops it if the plan discards.
pub(crate) fn split_remote(envelopes: Vec<Envelope>, plans: &BTreeMap<Address, DeliveryPlan>) -> Vec<Envelope> {
    if plans.is_empty() {
        return envelopes;
    }
    let mut all = Vec::new();
    for mut envelope in envelopes {
        // By hold reason, header edits and Junk mark: the positions in `envelope.to`, and their parts.
        let mut moved: BTreeMap<_, BTreeMap<usize, Vec<Address>>> = BTreeMap::new();
        for (position, to) in envelope.to.iter_mut().enumerate() {
            for address in std::mem::take(&mut to.foreign) {
                match plans.get(&address) {
                    None => to.foreign.push(address),
                    Some(plan) if plan.copies.is_empty() => {}
                    Some(plan) => {
                        let parts = moved
                            .entry((&plan.hold, &plan.header_edits, plan.junk_mark()))
                            .or_default();
                        parts.entry(position).or_default().push(address);
                    }
                }
            }
        }
        let split = moved.into_iter().map(|((hold, edits, junk_mark), parts)| Envelope {
            from: EnvelopeFrom {
                hold_remote: hold.clone(),
                ..envelope.from.clone()
            },
            purpose: match &envelope.purpose {
                Purpose::Direct(indexes) => {
                    Purpose::Direct(parts.keys().filter_map(|at| indexes.get(*at).copied()).collect())
                }
                Purpose::List { recipients, .. } => Purpose::List {
                    recipients: recipients.clone(),
                    gone: Vec::new(),
                },
            },
            to: parts
                .into_iter()
                .filter_map(|(at, foreign)| {
                    let (to, accounts) = (envelope.to.get(at)?.clone(), Vec::new());
                    Some(DeliverTo {
                        accounts,
                        foreign,
                        notify: to.notify | junk_mark,
                        ..to
                    })
                })
                .collect(),
            list: envelope.list.clone(),
            // Whoever releases a held message does not take it for spam.
            header_edits: (envelope.header_edits.iter())
                .chain(edits.iter().filter(|_| hold.is_none()))
                .cloned()
                .collect(),
        });
        let split: Vec<Envelope> = split.collect();
        all.push(envelope);
        all.extend(split);
    }
    all
}

fn client(peer: IpAddr, hello: &str, sender: &ReversePath, is_exempt: bool) -> Client {
    Client {
        address: peer.to_canonical(),
        hello: hello.to_owned(),
        sender: match sender {
            ReversePath::Null => None,
            ReversePath::Mailbox(address) => Some(address.clone()),
        },
        is_exempt,
    }
}

pub(crate) fn with_members(recipient: &Resolved) -> DeliverTo {
    let (mut accounts, mut foreign) = (recipient.accounts.clone(), recipient.foreign.clone());
    for list in &recipient.lists {
        accounts.extend(list.accounts.iter().cloned());
        foreign.extend(list.foreign.iter().chain(&list.unconfirmed).cloned());
    }
    DeliverTo {
        address: recipient.address.clone(),
        accounts,
        foreign,
        notify: 0,
        original: None,
    }
}
