//! Requests to URLs that the author of a message chose.
//!
//! They reach only public addresses, which the client checks after each DNS lookup. It keeps no cookies.

use std::fmt::Display;

use axum::http::StatusCode;
pub(super) use outbound::public_web::{request, target};
use url::Url;

use crate::{Context, Problem};

/// `relay.allow_private` is meant for mail servers, and does not count here.
pub(super) fn client(context: &Context) -> outbound::https::Client {
    outbound::https::Client {
        allow_private: false,
        ..context.https.clone()
    }
}

/// The cause may name internal addresses, so only the log has it.
pub(super) fn failure(url: &Url, cause: impl Display) -> Problem {
    tracing::debug!(
        host = url.host_str(),
        error = cause.to_string(),
        "a request for a message's URL failed"
    );
    Problem::new(
        StatusCode::FAILED_DEPENDENCY,
        "the other server was not reached, or refused",
    )
}
