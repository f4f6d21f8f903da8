//! One attempt to send a notification to one destination.
//!
//! Mail for other domains bypasses the queue, which needs a disk and a group that commits. No error contains a URL.

use std::time::Duration;

use axum::body::Bytes;
use core_types::{Address, BoxFuture};
use directory::Account;
use mailstore::{DeliverTo, EnvelopeFrom, MailStore, StoreError};
use mime::compose::{Body, Composer};
use outbound::https::{self, Request};

use super::ledger::Alert;
use super::notification::Notification;
use super::settings::{Destination, Settings};
use super::webhook::{RequestError, heartbeat};
use crate::Backend;

/// Without `alerts` it sends a test.
pub(super) fn send<'a>(
    backend: &'a Backend,
    http: &'a https::Client,
    settings: &'a Settings,
    destination: &'a str,
    alerts: &'a [Alert],
    limit: Duration,
) -> BoxFuture<'a, Result<(), String>> {
    let attempt = async move {
        let (store, domain) = (&backend.cluster.store, settings.domain.as_str());
        let notification = Notification { domain, alerts };
        match settings.destinations.get(destination) {
            None | Some(Destination::Unknown) => Err("it does not exist".to_owned()),
            Some(Destination::Local(account)) => {
                let message = compose(Composer::with_return_path(None), store, &notification, &account.address);
                deliver(store, account, &message)
                    .await
                    .map_err(|error| error.to_string())
            }
            Some(Destination::Remote(address)) => {
                let message = compose(Composer::new(), store, &notification, address);
                queue::send_direct(store, backend.egress.as_ref(), address, message.into()).await
            }
            Some(Destination::Webhook(webhook)) => exchange(http, webhook.request(&notification)).await,
            Some(Destination::Heartbeat(url)) => exchange(http, heartbeat(url)).await,
        }
    };
    Box::pin(async move {
        let result = tokio::time::timeout(limit, attempt).await;
        result.map_err(|_| format!("no answer within {} s", limit.as_secs()))?
    })
}

fn compose(composer: Composer, store: &MailStore, notification: &Notification<'_>, to: &Address) -> Vec<u8> {
    let domain = notification.domain;
    composer
        .from("Everpost", &format!("postmaster@{domain}"))
        .to(&to.to_string())
        .subject(&notification.subject())
        .date(store.clock().now())
        .message_id(&format!(
            "{:032x}@{domain}",
            u128::from_be_bytes(store.entropy().bytes())
        ))
        .field("Auto-Submitted", "auto-generated")
        .finish(Body::text(&notification.body().replace('\n', "\r\n")))
}

async fn deliver(store: &MailStore, account: &Account, bytes: &[u8]) -> Result<(), StoreError> {
    let mut ingest = store.ingest();
    ingest.write(bytes).await?;
    let message = store.finish_ingest(ingest).await?;
    let from = EnvelopeFrom {
        smtputf8: !account.address.is_ascii(),
        ..EnvelopeFrom::server()
    };
    let to = DeliverTo {
        address: account.address.clone(),
        accounts: vec![account.clone()],
        foreign: Vec::new(),
        notify: 0,
        original: None,
    };
    store
        .deliver(&message, &from, &[to], false)
        .await
        .pop()
        .transpose()
        .map(drop)
}

async fn exchange(http: &https::Client, request: Result<Request<Bytes>, RequestError>) -> Result<(), String> {
    let request = request.map_err(|error| error.to_string())?;
    match http.notify(request).await.map_err(|error| error.to_string())? {
        status if status.is_success() => Ok(()),
        status => Err(format!("the server answered {status}")),
    }
}
