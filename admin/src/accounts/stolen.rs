//! Lists and revokes all that a thief can leave behind in an account.
//!
//! Each kind has one function that lists it and then revokes it, so a dry run cannot differ from the real one. A kind
//! that fails holds up no other, and every step can be repeated.

mod logins;
mod outgoing;
mod settings;
#[cfg(test)]
mod tests;

use std::time::Duration;

use admin_api::stolen::{Exposure, ExposureKind, ExposureState, Exposures, SecureAccount};
use admin_error::AdminError;
use axum::Json;
use axum::extract::{Path, State};
use core_types::BoxFuture;
use futures_util::future::join_all;
use mailstore::AccountMail;
use state::rows::DirectoryAccountRow;

pub(crate) use self::outgoing::QueuedByAccount;
use crate::request::account::{find_account, login_of, stored_address};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::replica;

pub(crate) async fn secure(
    State(context): State<Context>,
    Path(address): Path<String>,
    Body(request): Body<SecureAccount>,
) -> Answer<Exposures> {
    use ExposureKind::{AppPasswords, QueuedMail, Sessions};
    replica::catch_up_briefly(&context.store).await;
    let row = find_account(&context, &stored_address(&context, &address).await?).await?;
    let (mut exposures, mut others) = (Vec::new(), Vec::new());
    // The logins come first, so that the thief cannot add to the rest.
    for kind in ExposureKind::ALL {
        if kind <= Sessions {
            exposures.push(handle(&context, &row, &request, kind).await);
        } else if kind != QueuedMail {
            others.push(handle(&context, &row, &request, kind));
        }
    }
    if !request.dry_run {
        tokio::time::sleep(LAST_COMMANDS_TIME).await;
        replica::catch_up_briefly(&context.store).await;
        // A session may have added one since. A new password also revokes those that were to be kept.
        let late = handle(&context, &row, &request, AppPasswords).await;
        if let Some(first) = exposures.iter_mut().find(|it| it.kind == AppPasswords) {
            if late.state != ExposureState::Absent {
                *first = late;
            } else if first.state != ExposureState::Absent {
                (first.state, first.error) = (ExposureState::Revoked, None);
            }
        }
    }
    exposures.extend(join_all(others).await);
    // The queue comes last, because forwarding and the outbox feed it.
    exposures.push(handle(&context, &row, &request, QueuedMail).await);
    Ok(Json(Exposures {
        address: row.address.to_string(),
        exposures,
        awaits_quorum: context.store.directory().has_pending_login(row.account),
    }))
}

async fn handle(context: &Context, row: &DirectoryAccountRow, request: &SecureAccount, kind: ExposureKind) -> Exposure {
    let is_kept = request.keep.contains(&kind);
    let mut step = Step {
        context: context.clone(),
        mail: context.store.account(&login_of(row)),
        row: row.clone(),
        revokes: !request.dry_run && !is_kept,
        is_present: false,
        items: Vec::new(),
    };
    let error = match tokio::time::timeout(STEP_TIMEOUT, step.run(kind)).await {
        Ok(result) => result.err().map(|error| error.message),
        Err(_) => Some("timed out: a quorum may be missing".to_owned()),
    };
    let state = match error {
        None if !step.is_present => ExposureState::Absent,
        _ if is_kept => ExposureState::Kept,
        Some(_) => ExposureState::Failed,
        None if step.revokes => ExposureState::Revoked,
        None => ExposureState::Found,
    };
    let shortened = |item: &String| item.chars().take(ITEM_CHARS_MAX).collect();
    Exposure {
        kind,
        state,
        items: step.items.iter().take(ITEMS_MAX).map(shortened).collect(),
        more: step.items.len().saturating_sub(ITEMS_MAX),
        error,
    }
}

/// The work on one kind.
struct Step {
    context: Context,
    row: DirectoryAccountRow,
    mail: AccountMail,
    revokes: bool,
    is_present: bool,
    items: Vec<String>,
}

type Done = Result<(), AdminError>;

impl Step {
    fn run(&mut self, kind: ExposureKind) -> BoxFuture<'_, Done> {
        match kind {
            ExposureKind::AppPasswords => Box::pin(self.app_passwords()),
            ExposureKind::Password => Box::pin(self.password()),
            ExposureKind::ExternalLogin => Box::pin(self.external_login()),
            ExposureKind::Sessions => Box::pin(self.sessions()),
            ExposureKind::SecondFactors => Box::pin(self.second_factors()),
            ExposureKind::Forwarding => Box::pin(self.forwarding()),
            ExposureKind::Scripts => Box::pin(self.scripts()),
            ExposureKind::Vacation => Box::pin(self.vacation()),
            ExposureKind::MailboxShares => Box::pin(self.mailbox_shares()),
            ExposureKind::CollectionShares => Box::pin(self.collection_shares()),
            ExposureKind::FileShares => Box::pin(self.file_shares()),
            ExposureKind::MessageLinks => Box::pin(self.message_links()),
            ExposureKind::PushSubscriptions => Box::pin(self.push_subscriptions()),
            ExposureKind::Identities => Box::pin(self.identities()),
            ExposureKind::Senders => Box::pin(self.senders()),
            ExposureKind::FileLogins => Box::pin(self.file_logins()),
            ExposureKind::DelayedMail => Box::pin(self.delayed_mail()),
            ExposureKind::QueuedMail => Box::pin(self.queued_mail()),
        }
    }

    /// Lists items, and returns whether there are any to revoke.
    fn found(&mut self, items: Vec<String>) -> bool {
        let revokes = !items.is_empty() && self.found_unlisted();
        self.items.extend(items);
        revokes
    }

    /// The same for what cannot be listed.
    fn found_unlisted(&mut self) -> bool {
        self.is_present = true;
        self.revokes
    }

    fn state(&self) -> State<Context> {
        State(self.context.clone())
    }

    fn path(&self) -> Path<String> {
        Path(self.row.address.to_string())
    }

    /// Records a removal that no store reports, so that what was the user's own can be entered again.
    async fn record(&self, action: &'static str, old: serde_json::Value) {
        self.mail
            .pending_change(action, old, serde_json::Value::Null)
            .confirm()
            .await;
    }
}

/// How long a command may go on after its session has ended.
const LAST_COMMANDS_TIME: Duration = Duration::from_secs(2);
/// The steps that follow each other in an outage fit the command line's timeout.
const STEP_TIMEOUT: Duration = Duration::from_secs(9);
const ITEMS_MAX: usize = 100;
const ITEM_CHARS_MAX: usize = 500;
