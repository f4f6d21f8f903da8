//! The checks that every request passes first: its network, host name, path, method and encoding.

use std::net::{IpAddr, SocketAddr};

use admin_api::Description;
use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use directory::Networks;

use crate::{Server, refuse, wrong_method};

/// Refuses clients outside `networks`, unless it is empty.
pub fn restrict(pages: Router, networks: Networks) -> Router {
    let check = move |ConnectInfo(peer): ConnectInfo<SocketAddr>, request: Request, next: Next| {
        let is_admitted = admits(&networks, peer.ip());
        async move {
            match is_admitted {
                true => next.run(request).await,
                false => (StatusCode::FORBIDDEN, "This page is not available from your network.\n").into_response(),
            }
        }
    };
    pages.layer(from_fn(check))
}

impl Server {
    pub(crate) async fn refusal(&self, peer: IpAddr, head: &Parts) -> Option<Response> {
        if !admits(&self.networks, peer) {
            let text = format!("{peer} is not in listen.admin_networks");
            return Some(refuse(StatusCode::FORBIDDEN, &text));
        }
        let Some(host) = host(head) else {
            return Some(refuse(
                StatusCode::BAD_REQUEST,
                "the Host field is missing or malformed",
            ));
        };
        if !self.is_own(&host).await {
            let text = format!("this node is not known as {host}: add the name to listen.admin_names");
            return Some(refuse(StatusCode::MISDIRECTED_REQUEST, &text));
        }
        let allowed = methods(head.uri.path());
        if allowed.is_empty() {
            let text = "unknown request; the node may be running an older version than the client";
            return Some(refuse(StatusCode::NOT_FOUND, text));
        }
        if !allowed.contains(&head.method.as_str()) || OVERRIDES.iter().any(|name| head.headers.contains_key(*name)) {
            return Some(wrong_method(&allowed.join(", ")));
        }
        let mut encodings = head.headers.get_all(header::CONTENT_ENCODING).iter();
        let is_encoded = encodings.any(|value| !value.as_bytes().eq_ignore_ascii_case(b"identity"));
        is_encoded.then(|| {
            refuse(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "send the body without Content-Encoding",
            )
        })
    }

    /// DNS rebinding needs a name of the attacker's, so every IP address is accepted. The port is not compared, since
    /// tunnels and routers change it.
    async fn is_own(&self, host: &str) -> bool {
        if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || host.rsplit('.').next() == Some("localhost")
            || self.names.iter().any(|name| name == host)
            || self.tls.info_for(Some(host)).covers(host)
        {
            return true;
        }
        let cluster = self.directory.host_names().await.ok().flatten();
        cluster.is_some_and(|names| names.mx.iter().any(|name| name.as_str() == host))
    }
}

fn admits(networks: &Networks, peer: IpAddr) -> bool {
    *networks == Networks::default() || networks.contains(peer)
}

/// The one `Host` field, without its port (RFC 9112 3.2).
fn host(head: &Parts) -> Option<String> {
    let mut fields = head.headers.get_all(header::HOST).iter();
    let authority = Authority::try_from(fields.next()?.as_bytes()).ok()?;
    let is_plain = fields.next().is_none() && !authority.as_str().contains('@');
    let agrees = head.uri.authority().is_none_or(|target| *target == authority);
    (is_plain && agrees).then(|| authority.host().trim_end_matches('.').to_ascii_lowercase())
}

/// The methods that a path may have; none if nothing can be there.
fn methods(path: &str) -> Vec<&'static str> {
    if path.contains("//") || path.contains("%00") {
        Vec::new()
    } else if path.starts_with("/v1/") {
        let endpoints = Description::at_path(path);
        endpoints.iter().map(|endpoint| endpoint.method.as_str()).collect()
    } else if path.to_ascii_lowercase().replace("%2e", ".").contains("..") {
        Vec::new()
    } else {
        vec!["GET", "HEAD", "POST"]
    }
}

/// Fields by which some servers let a request name another method.
const OVERRIDES: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];
