//! Authenticates a request by its bearer token (RFC 6750), and hands it to the API.

use std::net::IpAddr;

use admin::{AdminError, token_store};
use admin_api::tokens::TokenState;
use admin_api::{Caller, Description, Source};
use audit::Event;
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::{Server, json, refuse};

impl Server {
    /// Takes the body only from an authenticated client.
    pub(crate) async fn call(&self, peer: IpAddr, head: Parts, body: &mut Body) -> Response {
        let mut endpoints = Description::at_path(head.uri.path()).into_iter();
        let Some(endpoint) = endpoints.find(|endpoint| endpoint.method.as_str() == head.method.as_str()) else {
            return refuse(StatusCode::NOT_FOUND, "unknown request");
        };
        let Some(secret) = bearer(&head.headers) else {
            return unauthorized("send an API token as `Authorization: Bearer TOKEN`");
        };
        let token = match token_store::find(&self.directory, &secret, self.clock.now()).await {
            Ok(Some(token)) => token,
            Ok(None) => {
                let event = Event::anonymous("", Source::Api, Some(peer), "login");
                return self.deny(event, "the API token is unknown or revoked");
            }
            Err(error) => return AdminError::from(error).into_response(),
        };
        let caller = Caller {
            authority: token_store::authority(&token),
            name: token.administrator,
            source: Source::Api,
            address: Some(peer),
            token: Some(token.name),
        };
        let reason = match token.state {
            TokenState::Active => {
                let request = Request::from_parts(head, std::mem::take(body));
                return admin::forward(&*self.api, caller, endpoint, request, json::check).await;
            }
            TokenState::Expired => "the API token has expired",
            TokenState::Suspended => "the API token's administrator is disabled, or no longer has its rights",
        };
        self.deny(Event::by(&caller, "login"), reason)
    }

    fn deny(&self, event: Event, reason: &str) -> Response {
        self.audit.note(event.denied(reason));
        unauthorized(reason)
    }
}

fn bearer(headers: &HeaderMap) -> Option<String> {
    let (scheme, secret) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim().to_owned())
}

fn unauthorized(reason: &str) -> Response {
    let challenge = [(header::WWW_AUTHENTICATE, "Bearer realm=\"everpost\"")];
    (challenge, refuse(StatusCode::UNAUTHORIZED, reason)).into_response()
}
