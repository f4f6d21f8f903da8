//! Tells a page when one of its user's calendars has changed, by long polling.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use groupware::{Collection, Kind};
use mailstore::{AccountsWatch, Changed};
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use crate::api::{Answer, Problem, User};
use crate::{Context, collections};

/// Answers with the state of the calendars: when it differs from the query's `state`, or else after [`WAIT_MAX`].
pub(super) async fn wait(State(context): State<Context>, user: User) -> Answer {
    let (deadline, mut watch) = (Instant::now() + WAIT_MAX, context.store.watch_accounts());
    let mut watched = BTreeSet::from([user.account.id]);
    watch.add(&context.store.account(&user.account));
    loop {
        let calendars = calendars(&context, &user).await?;
        let state = state_of(&calendars);
        let answer = Json(json!({"state": state}));
        if state != user.cx.value("state") {
            return Ok(answer);
        }
        // An owner may have changed something before the watch began.
        let mut may_have_missed = false;
        for owner in calendars.iter().map(Collection::owner) {
            if watched.insert(owner.id) {
                may_have_missed |= watch.add(&context.store.account(owner));
            }
        }
        if may_have_missed {
            continue;
        }
        tokio::select! {
            biased;
            () = context.shutdown.stopped() => return Ok(answer),
            () = sleep_until(deadline) => return Ok(answer),
            () = records_changed(&mut watch) => sleep(SETTLE_TIME).await,
        }
    }
}

async fn calendars(context: &Context, user: &User) -> Result<Vec<Collection>, Problem> {
    let home = context.groupware.home(&user.account, &user.account).await?;
    let mut all = home.collections(Kind::Calendar).await?;
    all.extend(context.groupware.shared_with(&user.account, Kind::Calendar).await?);
    all.retain(|calendar| calendar.rights >= groupware::Rights::Read);
    Ok(all)
}

fn state_of(calendars: &[Collection]) -> String {
    let mut hasher = blake3::Hasher::new();
    for calendar in calendars {
        hasher.update(format!("{} {}\n", collections::id_of(calendar), calendar.ctag).as_bytes());
    }
    hasher.finalize().to_hex().to_string()
}

/// Mail that arrives or changes does not count.
async fn records_changed(watch: &mut AccountsWatch) {
    while watch.take() != Changed::Everything {
        watch.changed().await;
    }
}

/// Proxies commonly close a silent connection after 50 or 60 s. A new share is noticed by the next request.
const WAIT_MAX: Duration = Duration::from_secs(40);
/// Lets a burst of writes cause one look.
const SETTLE_TIME: Duration = Duration::from_millis(200);
