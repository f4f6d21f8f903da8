//! Supplies the access token for a smart host with an OAuth login. Every failure defers the mail.

use std::time::Duration;

use outbound::https;
use relay::{Login, Outcome, Route, SmartHost, Status, Task};
use tokio::time::Instant;

use crate::Egress;
use crate::attempt::{self, not_tried};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const RESPONSE_BYTES_MAX: usize = 48 * 1024;

pub(super) async fn hand_over(egress: &Egress, host: &SmartHost, task: Task<'_>) -> Vec<Outcome> {
    let Some(login @ Login { oauth: Some(grant), .. }) = &host.login else {
        return attempt::run(egress, task).await;
    };
    let (clients, begun, mut since) = ([https_client(egress)], Instant::now(), None);
    loop {
        let (password, issued) = match egress.tokens.token(grant, &clients, since).await {
            Ok(token) => token,
            Err(reason) => {
                // All mail of the route backs off, as it does for a wrong password.
                let failed = |outcome| Outcome {
                    status: Status::LOGIN_FAILED,
                    is_unreached: true,
                    ..outcome
                };
                return not_tried(&task, reason).into_iter().map(failed).collect();
            }
        };
        let route = Route::SmartHost(SmartHost {
            login: Some(Login {
                password,
                ..login.clone()
            }),
            ..host.clone()
        });
        let outcomes = attempt::run(egress, Task { route: &route, ..task }).await;
        if issued >= begun || outcomes.iter().any(|outcome| outcome.status != Status::LOGIN_FAILED) {
            return outcomes;
        }
        // The cached token may have been revoked, or predate a permission.
        since = Some(begun);
    }
}

/// The token endpoint is reached like the smart host. An administrator chose it, so its address may be private.
fn https_client(egress: &Egress) -> https::Client {
    https::Client {
        allow_private: true,
        ..egress.https(REQUEST_TIMEOUT, RESPONSE_BYTES_MAX)
    }
}
