//! Delivery: one blob, one op for each group, and the queue for who is elsewhere and for groups that cannot take it now.
//! An account with a delivery plan other than the default one is served on its own (`plan`).
//! Where no group can take it into its queue either, it is spooled on this node, and counts as queued.
//!
//! When [`MailStore::deliver`] says `Delivered` or `Queued`, that is durable. A recipient never gets a message twice by
//! it: whatever is repeated is repeated under the same [`MessageGuid`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use core_types::limits::SMTP_RECIPIENTS_MAX;
use core_types::{AccountId, Address, BoxFuture, EmailId, Flags, GroupId, MessageGuid, QueueId, UnixMillis};
use directory::Account;
use state::command::{Delivery, DeliveryTarget, NewMessage};
use state::outcome::Placed;
use state::rows::{QueuedRecipient, RecipientState};
use state::{MailboxOp, Outcome, Refusal};

use crate::enqueue::Waiting;
use crate::plan::Plans;
use crate::remote::Redirects;
use crate::sending::{Clearance, RateCharge};
use crate::{Decision, GROUP_TIMEOUT, Ingested, MailStore, StoreError};

/// One accepted recipient of a transaction.
#[derive(Clone, Debug)]
pub struct DeliverTo {
    /// RCPT TO.
    pub address: Address,
    /// The accounts of ours behind it.
    pub accounts: Vec<Account>,
    /// Addresses in other domains behind it, or itself.
    pub foreign: Vec<Address>,
    /// RFC 3461 NOTIFY, as bits of [`QueuedRecipient`]'s constants.
    pub notify: u8,
    /// RFC 3461 ORCPT, decoded, with its type.
    pub original: Option<String>,
}

/// Who sent it, and how.
#[derive(Clone, Debug)]
pub struct EnvelopeFrom {
    /// From [`MailStore::clear`], unless the mail is the server's own.
    pub clearance: Clearance,
    /// MAIL FROM; `None` is the null reverse-path.
    pub reverse_path: Option<Address>,
    /// RFC 3461 RET=FULL.
    pub return_full: bool,
    /// RFC 3461 ENVID, decoded.
    pub envelope_id: Option<String>,
    /// Whether MAIL had SMTPUTF8.
    pub smtputf8: bool,
    /// RFC 8689 REQUIRETLS: whoever passes it on does so over TLS, and tells the next one the same.
    pub require_tls: bool,
    /// The account that submitted it, if one did.
    pub submitter: Option<AccountId>,
    /// The sender's domain disowns the message (DMARC): an account with the default plan gets it in Junk.
    pub quarantine: bool,
    /// What the filter decided for each account. It is the planner's input and default.
    pub decisions: Arc<BTreeMap<AccountId, Decision>>,
    /// By remote address, the account that forwards to it and the GUID of that account's copy.
    pub forwarders: Arc<BTreeMap<Address, (AccountId, MessageGuid)>>,
    /// The reason to hold the queue entries for other domains.
    pub hold_remote: Option<String>,
    /// Whether the caller has no other recipients, and can answer [`Delivered::Rejected`] with a refusal.
    pub may_reject: bool,
    /// The submitter's charge, if no recipient is an account. See [`crate::sending::Charges::take_rate`].
    pub rate: Option<RateCharge>,
    /// When the recipients in other domains have their turns, if not at once.
    pub pace: Option<crate::sending::Pace>,
}

impl EnvelopeFrom {
    /// The null sender, without options.
    #[must_use]
    pub fn new(clearance: Clearance) -> Self {
        Self {
            clearance,
            reverse_path: None,
            return_full: false,
            envelope_id: None,
            smtputf8: false,
            require_tls: false,
            submitter: None,
            quarantine: false,
            decisions: Arc::default(),
            forwarders: Arc::default(),
            hold_remote: None,
            may_reject: false,
            rate: None,
            pace: None,
        }
    }

    /// The same for mail that no account causes; see [`Clearance::SERVER`].
    #[must_use]
    pub fn server() -> Self {
        Self::new(Clearance::SERVER)
    }
}

/// Only tests may leave open whose mail it is.
#[cfg(feature = "testing")]
impl Default for EnvelopeFrom {
    fn default() -> Self {
        Self::server()
    }
}

/// How a message is delivered to the accounts of one group.
#[derive(Clone, Copy)]
pub(crate) struct DeliveryOptions {
    pub internal_date: UnixMillis,
    /// Whether an account that is full refuses it.
    pub enforce_quota: bool,
    pub timeout: Duration,
    /// Whether a client stores it.
    pub is_append: bool,
    /// That of an earlier copy with the same bytes. By default it is the first target's GUID.
    pub email_id: Option<EmailId>,
}

/// What became of one recipient. Durable, or an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivered {
    /// In the mailboxes of all its accounts, or discarded by their plans.
    Placed(Vec<MessageGuid>),
    /// In the queue of a group, which tries on, or in this node's spool until one is back: part of it is elsewhere, or at least one of its accounts' groups cannot take it
    /// now. It may be in several entries, whose ids begin alike ([`QueueId::message`]); this is one of them.
    Queued(QueueId),
    /// The plans of all recipients reject the message with this text. Only with [`EnvelopeFrom::may_reject`].
    Rejected(String),
}

impl MailStore {
    /// Delivers a message to all recipients of a transaction. The results are in the recipients' order.
    ///
    /// With `enforce_quota` (LMTP) an account that is full is an error of its recipient, unless other accounts of that
    /// recipient take the message; otherwise it gets the message, since its recipient was accepted before. Without, all
    /// recipients share one answer: one that its group refuses for good (its account is gone, or on its way to another group) is
    /// queued when others are served, so that the sender hears of it by a report and need not send the message to all again.
    pub fn deliver<'a>(
        &'a self,
        message: &'a Ingested,
        from: &'a EnvelopeFrom,
        recipients: &'a [DeliverTo],
        enforce_quota: bool,
    ) -> BoxFuture<'a, Vec<Result<Delivered, StoreError>>> {
        Box::pin(async move {
            let _admitted = match self.admit_delivery() {
                Ok(admitted) => admitted,
                Err(closed) => return vec![Err(closed); recipients.len()],
            };
            let strict = match Box::pin(self.replicate_if_strict(message, from, recipients, &[])).await {
                Ok(strict) => strict,
                Err(error) => return vec![Err(error); recipients.len()],
            };
            let message = strict.as_ref().unwrap_or(message);
            self.deliver_admitted(message, from, recipients, enforce_quota).await
        })
    }

    /// Keeps the [`crate::Intake`] from closing until the result is dropped.
    pub(crate) fn admit_delivery(&self) -> Result<impl Send, StoreError> {
        let admitted = self.inner.intake.admit();
        admitted.ok_or_else(|| StoreError::Unavailable("this site is being removed".to_owned()))
    }

    /// [`Self::deliver`] without asking the [`crate::Intake`]: for DSNs, which go on while that is closed.
    pub fn deliver_admitted<'a>(
        &'a self,
        message: &'a Ingested,
        from: &'a EnvelopeFrom,
        recipients: &'a [DeliverTo],
        enforce_quota: bool,
    ) -> BoxFuture<'a, Vec<Result<Delivered, StoreError>>> {
        Box::pin(async move {
            // One entry for each account, however many recipients lead to it.
            let mut guids: BTreeMap<AccountId, (GroupId, MessageGuid)> = BTreeMap::new();
            for account in recipients.iter().flat_map(|recipient| &recipient.accounts) {
                guids
                    .entry(account.id)
                    .or_insert_with(|| (account.group, self.guid_for(from, account.id)));
            }
            let message = &message.addressed(&by_account(recipients));
            let plans = self.plan_transaction(message, from, recipients, &guids).await;
            if let Some(text) = crate::plan::rejection(from, recipients, &plans) {
                return vec![Ok(Delivered::Rejected(text.to_owned())); recipients.len()];
            }
            // Before anyone has the message, since the client will send it to all of them again.
            if plans.values().any(|(_, verdict)| verdict.immediate().is_none())
                && let Err(error) = self.check_plans_allowed().await
            {
                return vec![Err(error); recipients.len()];
            }
            // Nobody waits for another site: the queue here hands it over.
            let mut far = BTreeSet::new();
            for group in guids.values().map(|(group, _)| *group).collect::<BTreeSet<_>>() {
                if self.is_remote(group).await {
                    far.insert(group);
                }
            }
            let is_discarded =
                |account: &AccountId| plans.get(account).is_some_and(|(_, verdict)| verdict.is_discard());
            let near = guids
                .iter()
                .filter(|(account, (group, _))| !far.contains(group) || is_discarded(account));
            let near = near.map(|(account, home)| (*account, *home)).collect();
            let mut placed = self.store_now(message, &near, &plans, enforce_quota).await;
            let again: BTreeMap<_, _> = overrun(recipients, &placed)
                .into_iter()
                .filter_map(|account| Some((account, *guids.get(&account)?)))
                .collect();
            placed.extend(self.store_now(message, &again, &plans, false).await);
            crate::log::delivered(message, from, recipients, &guids, &placed, &plans);
            for account in recipients.iter().flat_map(|recipient| &recipient.accounts) {
                if matches!(
                    placed.get(&account.id),
                    Some(Err(StoreError::Refused(Refusal::OverQuota)))
                ) {
                    self.note_over_quota(account, message.size());
                }
            }

            let mut results: Vec<Option<Result<Delivered, StoreError>>> = Vec::with_capacity(recipients.len());
            let mut waiting = Waiting::new(far, plans);
            for (index, recipient) in recipients.iter().enumerate() {
                let (result, to_queue) = settle(recipient, &placed, &guids);
                // Who is elsewhere too has one answer for both: the queue's.
                results.push(result.filter(|_| recipient.foreign.is_empty()));
                for (home, queued) in to_queue {
                    waiting.add_local(index, home, queued);
                }
                for address in &recipient.foreign {
                    waiting.add_foreign(index, recipient, address, self.new_message_guid());
                }
            }
            let is_refused = |result: &Option<_>| matches!(result, Some(Err(StoreError::Refused(_))));
            if !enforce_quota && !results.iter().all(is_refused) {
                for (index, (recipient, result)) in recipients.iter().zip(&mut results).enumerate() {
                    if is_refused(result) {
                        for account in &recipient.accounts {
                            if let Some((home, guid)) = guids.get(&account.id) {
                                waiting.add_local(index, *home, queued_recipient(recipient, account.id, *guid));
                            }
                        }
                        *result = None;
                    }
                }
            }
            let mut queued = self.enqueue(message, from, waiting).await;
            let answers = results.into_iter().enumerate();
            answers
                .filter_map(|(index, result)| result.or_else(|| Some(queued.remove(&index)?.map(Delivered::Queued))))
                .collect()
        })
    }

    /// Stores the message for these accounts as their plans say. An account whose plan needs the queue has no result.
    async fn store_now(
        &self,
        message: &Ingested,
        guids: &BTreeMap<AccountId, (GroupId, MessageGuid)>,
        plans: &Plans,
        enforce_quota: bool,
    ) -> BTreeMap<AccountId, Result<(), StoreError>> {
        let in_inboxes = self.store_in_inboxes(message, guids, plans, enforce_quota);
        if plans.is_empty() {
            return in_inboxes.await;
        }
        let planned = Box::pin(self.store_planned(message, guids, plans, enforce_quota));
        let (mut stored, planned) = futures_util::future::join(in_inboxes, planned).await;
        stored.extend(planned);
        stored
    }

    /// Stores the message for those of the accounts that have the default plan, with one op for each group.
    async fn store_in_inboxes(
        &self,
        message: &Ingested,
        guids: &BTreeMap<AccountId, (GroupId, MessageGuid)>,
        plans: &Plans,
        enforce_quota: bool,
    ) -> BTreeMap<AccountId, Result<(), StoreError>> {
        let mut groups: BTreeMap<GroupId, Vec<DeliveryTarget>> = BTreeMap::new();
        for (account, (group, guid)) in guids.iter().filter(|(account, _)| !plans.contains_key(*account)) {
            groups.entry(*group).or_default().push(target(*account, *guid));
        }
        let terms = DeliveryOptions {
            is_append: false,
            internal_date: message.received_at(),
            enforce_quota,
            timeout: DELIVER_TIMEOUT,
            email_id: None,
        };
        // What one op may have.
        let pieces = groups.iter().flat_map(|(group, targets)| {
            let pieces = targets.chunks(SMTP_RECIPIENTS_MAX);
            pieces.map(|piece| (*group, piece.to_vec()))
        });
        let deliveries = pieces.map(|(group, targets)| async move {
            let accounts: Vec<AccountId> = targets.iter().map(|target| target.account).collect();
            let placed = self.deliver_with_redirects(group, message, targets, terms, false);
            let each = match placed.await {
                Ok(placed) => placed
                    .into_iter()
                    .map(|placed| placed.map(drop).map_err(StoreError::Refused))
                    .collect(),
                Err(error) => vec![Err(error); accounts.len()],
            };
            accounts.into_iter().zip(each).collect::<Vec<_>>()
        });
        let placed = futures_util::future::join_all(deliveries).await;
        placed.into_iter().flatten().collect()
    }

    /// [`Self::deliver_to_group`]; those who live in another group by now get it there, at another site only where `may_be_far`.
    pub(crate) async fn deliver_with_redirects(
        &self,
        group: GroupId,
        message: &Ingested,
        targets: Vec<DeliveryTarget>,
        terms: DeliveryOptions,
        may_be_far: bool,
    ) -> Result<Vec<Result<Placed, Refusal>>, StoreError> {
        let deliver = |group, targets| self.deliver_to_group(group, message, targets, terms);
        let placed = deliver(group, targets.clone()).await;
        self.traffic().record_write(group, &placed);
        let mut placed = placed?;
        // The trace fields of an appended message are the client's, and prove nothing.
        let is_calendar_mail = !terms.is_append && message.has_calendar_part();
        let mut calendar_copies = Vec::new();
        for (placed, target) in placed.iter_mut().zip(targets) {
            let (mut home, mut following) = (group, Redirects::default());
            while let Err(refusal) = placed {
                let next = self.next_home(home, target.account, refusal, &mut following).await;
                let Some(next) = next else { break };
                if next != home && !may_be_far && self.is_remote(next).await {
                    break;
                }
                home = next;
                let again = deliver(home, vec![target.clone()]).await?;
                *placed = again.into_iter().next().unwrap_or(Err(Refusal::NoSuchAccount));
            }
            // The account has no room to record another address.
            if matches!(placed, Err(Refusal::RecordConflict(_))) {
                let own = self.with_field_in_blob(message, target.account).await?;
                let mut again = self.deliver_to_group(home, &own, vec![target.clone()], terms).await?;
                *placed = again.pop().unwrap_or(Err(Refusal::NoSuchAccount));
            }
            if is_calendar_mail && placed.is_ok() {
                calendar_copies.push((target.account, target.guid));
            }
        }
        if !calendar_copies.is_empty() {
            Box::pin(self.note_calendar_mail(message, calendar_copies)).await?;
        }
        Ok(placed)
    }

    /// Stores the blob on the group's voters and has the group take the message for these targets.
    pub(crate) async fn deliver_to_group(
        &self,
        group: GroupId,
        message: &Ingested,
        targets: Vec<DeliveryTarget>,
        terms: DeliveryOptions,
    ) -> Result<Vec<Result<Placed, Refusal>>, StoreError> {
        let is_direct = self.writes_directly(group).await;
        let addresses = self.addresses_of(message, &targets).await;
        // A forwarded delivery cannot name its email id, addresses or condition.
        if !is_direct && terms.email_id.is_none() && addresses.is_empty() && !crate::conditional::is_guarded() {
            return self.forward_delivery(group, message, targets, terms).await;
        }
        let email_id = targets
            .first()
            .map_or(EmailId([0; 16]), |target| EmailId(target.guid.0));
        let new_message = NewMessage {
            blob: message.blob(),
            size: message.size(),
            email_id: terms.email_id.unwrap_or(email_id),
            internal_date: terms.internal_date,
            structure: message.structure.clone(),
        };
        let op = |receipts| {
            let delivery = Delivery {
                message: new_message.clone(),
                receipts,
                targets: targets.clone(),
                enforce_quota: terms.enforce_quota,
            };
            match addresses.is_empty() {
                true => MailboxOp::Deliver(delivery),
                false => MailboxOp::DeliverAddressed {
                    delivery,
                    addresses: addresses.clone(),
                },
            }
        };
        let outcome = if is_direct {
            self.propose_with_blob(group, message, terms.timeout, &|receipts, _| op(receipts))
                .await?
        } else {
            let receipts = self.forward_blob(group, message, terms.timeout).await?;
            self.propose(group, op(receipts)).await?
        };
        match outcome {
            Outcome::Delivered(placed) => Ok(placed),
            outcome => Err(StoreError::unexpected(&outcome)),
        }
    }
}

/// Each account behind the recipients, with the recipient's address.
fn by_account(recipients: &[DeliverTo]) -> Vec<(AccountId, &Address)> {
    recipients
        .iter()
        .flat_map(|to| to.accounts.iter().map(move |account| (account.id, &to.address)))
        .collect()
}

/// The result, if there is one yet, and who is to be queued for which group.
type Settled = (Option<Result<Delivered, StoreError>>, Vec<(GroupId, QueuedRecipient)>);

/// The result of one recipient, or `None` with what is to be queued for it, and the group of each.
fn settle(
    recipient: &DeliverTo,
    placed: &BTreeMap<AccountId, Result<(), StoreError>>,
    guids: &BTreeMap<AccountId, (GroupId, MessageGuid)>,
) -> Settled {
    let mut done = Vec::new();
    let mut refused = None;
    let mut queued = false;
    let mut to_queue = Vec::new();
    for account in &recipient.accounts {
        let Some((home, guid)) = guids.get(&account.id) else {
            continue;
        };
        match placed.get(&account.id) {
            Some(Ok(())) => {
                done.push(*guid);
                continue;
            }
            // When others of the recipient's accounts wait in the queue, this one does too: the queue enforces none.
            Some(Err(error @ StoreError::Refused(Refusal::OverQuota))) => refused = Some(error.clone()),
            Some(Err(error @ StoreError::Refused(Refusal::NoSuchAccount | Refusal::NoSuchMailbox))) => {
                refused = Some(error.clone());
                continue;
            }
            // Any other refusal is one of the op, and may pass: the group has too many ops in doubt, for one.
            Some(Err(_)) | None => queued = true,
        }
        to_queue.push((*home, queued_recipient(recipient, account.id, *guid)));
    }
    if queued {
        return (None, to_queue);
    }
    let result = match refused {
        // Part of an alias's accounts took it: the sender must not be told that it failed and send it again.
        Some(error) if done.is_empty() => Err(error),
        _ => Ok(Delivered::Placed(done)),
    };
    (Some(result), Vec::new())
}

/// The accounts refused for a quota although others behind the same recipient have or get the message: the sender is told
/// that the recipient has it and will not send it again, so these get it too, at the price of an overrun.
fn overrun(recipients: &[DeliverTo], placed: &BTreeMap<AccountId, Result<(), StoreError>>) -> BTreeSet<AccountId> {
    let is_placed = |account: &Account| matches!(placed.get(&account.id), Some(Ok(())));
    let is_over_quota = |account: &&Account| {
        let result = placed.get(&account.id);
        matches!(result, Some(Err(StoreError::Refused(Refusal::OverQuota))))
    };
    recipients
        .iter()
        .filter(|recipient| !recipient.foreign.is_empty() || recipient.accounts.iter().any(is_placed))
        .flat_map(|recipient| recipient.accounts.iter().filter(is_over_quota))
        .map(|account| account.id)
        .collect()
}

pub(crate) fn queued_recipient(recipient: &DeliverTo, account: AccountId, guid: MessageGuid) -> QueuedRecipient {
    QueuedRecipient {
        address: recipient.address.clone(),
        guid,
        account: Some(account),
        notify: recipient.notify,
        original: recipient.original.clone(),
        state: RecipientState::Waiting(None),
    }
}

pub(crate) fn target(account: AccountId, guid: MessageGuid) -> DeliveryTarget {
    DeliveryTarget {
        account,
        guid,
        mailbox: None,
        flags: Flags::default(),
    }
}

/// How long a delivery waits for its group before it is queued elsewhere. Longer than a change of leader takes.
pub(crate) const DELIVER_TIMEOUT: Duration = GROUP_TIMEOUT;
