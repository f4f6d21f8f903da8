//! Supplies the access token for a smart host with an OAuth login. Every failure defers the mail.

use std::time::Duration;

use outbound::https;
use relay::{Login, Outcome, RelayClient, Route, SmartHost, Status, Task};
use tokio::time::Instant;

use crate::{Egress, not_tried, smart_host_exits, to_smart_host};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const RESPONSE_BYTES_MAX: usize = 48 * 1024;

pub(super) async fn hand_over(egress: &Egress, host: &SmartHost, task: Task<'_>) -> Vec<Outcome> {
    let Some(login @ Login { oauth: Some(grant), .. }) = &host.login else {
        return to_smart_host(egress, task).await;
    };
    let (clients, begun, mut since) = (https_clients(egress), Instant::now(), None);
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
        let outcomes = to_smart_host(egress, Task { route: &route, ..task }).await;
        if issued >= begun || outcomes.iter().any(|outcome| outcome.status != Status::LOGIN_FAILED) {
            return outcomes;
        }
        // The cached token may have been revoked, or predate a permission.
        since = Some(begun);
    }
}

/// The token endpoint is reached like the smart host. An administrator chose it, so its address may be private.
fn https_clients(egress: &Egress) -> Vec<https::Client> {
    let client = |relay: &RelayClient| https::Client {
        allow_private: true,
        ..relay.https(&egress.policies, REQUEST_TIMEOUT, RESPONSE_BYTES_MAX)
    };
    let exits = smart_host_exits(egress);
    std::iter::once(&egress.plain)
        .chain(exits.iter().map(|exit| &**exit))
        .map(client)
        .collect()
}
