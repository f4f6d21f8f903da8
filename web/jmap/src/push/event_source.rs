//! Push as server-sent events (RFC 8620 7.3).

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream::{self, StreamExt};
use serde_json::json;
use tokio::time::timeout;

use super::KEEPALIVE_INTERVAL;
use super::feed::Feed;
use crate::concurrency::PUSH_CONNECTIONS;
use crate::{Context, Problem, User, headers};

#[derive(Default)]
struct Options {
    types: Option<Vec<String>>,
    closes_after_state: bool,
    ping: Option<Duration>,
}

pub(crate) async fn serve(
    State(context): State<Context>,
    user: User,
    RawQuery(query): RawQuery,
    fields: HeaderMap,
) -> Result<Response, Problem> {
    let Options {
        types,
        closes_after_state,
        ping,
    } = parse(&query.unwrap_or_default())?;
    let permit = context.concurrency.admit(&user, PUSH_CONNECTIONS)?;
    let position = headers::text(&fields, "last-event-id").filter(|id| !id.is_empty());
    let feed = Feed::open(&context, &user.mail, types.as_deref(), position).await?;
    // An id without data is no event, but a client that reconnects sends it back.
    let start = Event::default().id(position.map_or_else(|| feed.position(), str::to_owned));
    let changes = feed.into_stream().take(if closes_after_state { 1 } else { usize::MAX });
    let ping = ping.unwrap_or(Duration::MAX);
    let events = stream::unfold((changes, permit), move |(mut changes, permit)| async move {
        let event = match timeout(ping, changes.next()).await {
            Ok(next) => {
                let (changed, position) = next?;
                Event::default()
                    .event("state")
                    .data(json!({"@type": "StateChange", "changed": changed}).to_string())
                    .id(position)
            }
            Err(_) => Event::default()
                .event("ping")
                .data(json!({"interval": ping.as_secs()}).to_string()),
        };
        Some((event, (changes, permit)))
    });
    let events = stream::iter([start]).chain(events).take_until(async move {
        tokio::select! {
            biased;
            () = context.shutdown.stopped() => {}
            () = user.revoked() => {}
        }
    });
    let body = Sse::new(events.map(Ok::<_, Infallible>)).keep_alive(KeepAlive::new().interval(KEEPALIVE_INTERVAL));
    // nginx would hold the events back.
    Ok(([("x-accel-buffering", "no")], body).into_response())
}

fn parse(query: &str) -> Result<Options, Problem> {
    let (mut options, invalid) = (Options::default(), |why| Problem::new(StatusCode::BAD_REQUEST, why));
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        match (&*name, &*value) {
            (_, "") | ("types", "*") | ("closeafter", "no") => {}
            ("types", list) => options.types = Some(list.split(',').map(|name| name.trim().to_owned()).collect()),
            ("closeafter", "state") => options.closes_after_state = true,
            ("closeafter", _) => return Err(invalid("closeafter must be state or no")),
            ("ping", seconds) => {
                let seconds = seconds
                    .parse()
                    .map_err(|_| invalid("ping must be a number of seconds"))?;
                options.ping = (seconds > 0).then(|| Duration::from_secs(seconds).min(PING_MAX));
            }
            _ => {}
        }
    }
    Ok(options)
}

const PING_MAX: Duration = Duration::from_secs(3600);
