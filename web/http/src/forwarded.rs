//! Requests that a reverse proxy passes on, with `X-Forwarded-*` or `Forwarded` (RFC 7239).
//!
//! Only listed proxies are believed, and only in the one field that they are known to write: a proxy passes the other one
//! on as its client wrote it. The list of hops is read from its end, so nothing that a client has put before its own
//! address is looked at.

use std::net::{IpAddr, SocketAddr};

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use directory::Networks;
use tower::ServiceExt;

/// The trusted HTTP proxies.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    /// Their addresses.
    pub networks: Networks,
    /// Whether they write `Forwarded` instead of `X-Forwarded-*`.
    pub writes_forwarded: bool,
}

/// A request as it reached a proxy.
#[derive(Debug, Default, PartialEq, Eq)]
struct Hop {
    /// `None` if it is missing, hidden or malformed.
    client: Option<SocketAddr>,
    host: Option<Authority>,
    is_plain: bool,
}

impl Proxies {
    /// For a TLS listener, which also has direct clients.
    pub fn in_front_of(&self, router: Router) -> Router {
        match self.networks == Networks::default() {
            true => router,
            false => self.route(router, None),
        }
    }

    /// For the listener without TLS, which serves proxies alone. `plain` answers what reached the proxy without TLS.
    pub fn only(&self, secure: Router, plain: Router) -> Router {
        self.route(secure, Some(plain))
    }

    fn route(&self, secure: Router, plain: Option<Router>) -> Router {
        let proxies = self.clone();
        let handler = move |ConnectInfo(peer): ConnectInfo<SocketAddr>, mut request: Request| async move {
            let is_proxy = proxies.networks.contains(peer.ip());
            let hop = is_proxy.then(|| proxies.first_hop(request.headers())).flatten();
            let (client, hop) = match hop {
                Some(
                    hop @ Hop {
                        client: Some(client), ..
                    },
                ) => (listener::client_behind(peer, client), hop),
                None if plain.is_none() => (peer, Hop::default()),
                _ => return proxies.refusal(peer.ip().to_canonical(), is_proxy),
            };
            request.extensions_mut().insert(ConnectInfo(client));
            if let Some(host) = hop.host.and_then(|host| HeaderValue::from_str(host.as_str()).ok()) {
                request.headers_mut().insert(header::HOST, host);
            }
            let router = plain.filter(|_| hop.is_plain).unwrap_or(secure);
            let mut response = router.oneshot(request).await.into_response();
            // For the log.
            response.extensions_mut().insert(ConnectInfo(client));
            response
        };
        Router::new().fallback(handler)
    }

    /// The request as it reached the outermost trusted proxy. `None` if the field is absent.
    fn first_hop(&self, headers: &HeaderMap) -> Option<Hop> {
        let mut hop = None;
        for element in elements(headers, self.field()).iter().rev() {
            let read = match self.writes_forwarded {
                true => parse_element(element).unwrap_or_default(),
                false => Hop {
                    client: parse_node(element),
                    ..Hop::default()
                },
            };
            let is_proxy = read.client.is_some_and(|client| self.networks.contains(client.ip()));
            hop = Some(read);
            if !is_proxy {
                break;
            }
        }
        let mut hop = hop?;
        if !self.writes_forwarded {
            let first = |name| elements(headers, name).into_iter().next().unwrap_or_default();
            hop.host = parse_host(&first("x-forwarded-host"));
            hop.is_plain = first("x-forwarded-proto").eq_ignore_ascii_case("http");
        }
        Some(hop)
    }

    fn field(&self) -> &'static str {
        if self.writes_forwarded {
            "forwarded"
        } else {
            "x-forwarded-for"
        }
    }

    fn refusal(&self, peer: IpAddr, is_proxy: bool) -> Response {
        let field = self.field();
        match is_proxy {
            true => (
                StatusCode::BAD_REQUEST,
                format!("The proxy did not name its client in the field {field}; see listen.forwarded_header.\n"),
            ),
            false => (
                StatusCode::FORBIDDEN,
                format!("This port serves only proxies, and {peer} is not in listen.http_proxies.\n"),
            ),
        }
        .into_response()
    }
}

/// The elements of a list, over all lines of its field (RFC 9110 5.6.1).
fn elements(headers: &HeaderMap, name: &str) -> Vec<String> {
    let lines = headers.get_all(name).iter();
    let all = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    all.map(|element| String::from_utf8_lossy(element.trim_ascii()).into_owned())
        .filter(|element| !element.is_empty())
        .collect()
}

/// RFC 7239 4. No address, host or scheme has a comma or a semicolon, so an element that was split within quotes is refused.
fn parse_element(element: &str) -> Option<Hop> {
    let mut hop = Hop::default();
    for pair in element.split(';').map(str::trim).filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=')?;
        let quoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        let value = Some(quoted.unwrap_or(value)).filter(|value| !value.contains('"'))?;
        match name.to_ascii_lowercase().as_str() {
            "for" if hop.client.is_some() => return None,
            "for" => hop.client = Some(parse_node(value)?),
            "host" => hop.host = parse_host(value),
            "proto" => hop.is_plain = value.eq_ignore_ascii_case("http"),
            _ => {}
        }
    }
    Some(hop)
}

/// An address with or without brackets, and perhaps with a port, which may be obfuscated (RFC 7239 6).
fn parse_node(text: &str) -> Option<SocketAddr> {
    let address = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let with_port = || {
        let (host, port) = text.rsplit_once(':')?;
        Some((address(host)?, port.parse().unwrap_or(0)))
    };
    let (address, port) = address(text).map(|address| (address, 0)).or_else(with_port)?;
    Some(SocketAddr::new(address.to_canonical(), port))
}

fn parse_host(text: &str) -> Option<Authority> {
    text.parse().ok().filter(|_| !text.contains('@'))
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};

    use super::*;

    /// What a handler sees of a request from `peer`, or the status of the refusal.
    async fn seen(router: &Router, peer: &str, fields: &str) -> String {
        let peer = SocketAddr::new(peer.parse().unwrap(), 9);
        let mut request = Request::get("/").header("host", "inner").extension(ConnectInfo(peer));
        for (name, value) in fields.lines().filter_map(|line| line.split_once(": ")) {
            request = request.header(name, value);
        }
        let response = router
            .clone()
            .oneshot(request.body(Body::empty()).unwrap())
            .await
            .unwrap();
        match response.status() {
            StatusCode::OK => String::from_utf8(to_bytes(response.into_body(), 999).await.unwrap().to_vec()).unwrap(),
            status => status.as_str().to_owned(),
        }
    }

    fn echo(scheme: &'static str) -> Router {
        Router::new().fallback(
            async move |ConnectInfo(client): ConnectInfo<SocketAddr>, headers: HeaderMap| {
                format!("{} {scheme}://{}", client.ip(), headers["host"].to_str().unwrap())
            },
        )
    }

    fn proxies(writes_forwarded: bool) -> Proxies {
        Proxies {
            networks: "10.0.0.0/30".parse().unwrap(),
            writes_forwarded,
        }
    }

    #[tokio::test]
    async fn the_client_is_the_last_address_that_is_no_proxy() {
        let router = proxies(false).only(echo("https"), echo("http"));
        for (fields, expected) in [
            ("x-forwarded-for: 192.0.2.7", "192.0.2.7 https://inner"),
            (
                "x-forwarded-for: junk, 10.9.9.9, 192.0.2.7:81, 10.0.0.2",
                "192.0.2.7 https://inner",
            ),
            (
                "x-forwarded-for: 10.9.9.9\nx-forwarded-for: 2001:db8::7,",
                "2001:db8::7 https://inner",
            ),
            (
                "x-forwarded-for: ::ffff:192.0.2.7\nforwarded: for=10.9.9.9",
                "192.0.2.7 https://inner",
            ),
            ("x-forwarded-for: 10.0.0.2", "10.0.0.2 https://inner"),
            ("x-forwarded-for: 127.0.0.1", "10.0.0.1 https://inner"),
            (
                "x-forwarded-for: 192.0.2.7\nx-forwarded-host: mail.test:81, b\nx-forwarded-proto: HTTP",
                "192.0.2.7 http://mail.test:81",
            ),
            ("x-forwarded-for: 192.0.2.7, unknown", "400"),
            ("forwarded: for=192.0.2.7", "400"),
        ] {
            assert_eq!(seen(&router, "10.0.0.1", fields).await, expected, "{fields}");
        }
    }

    #[tokio::test]
    async fn forwarded_is_read_only_where_the_proxy_writes_it() {
        let router = proxies(true).only(echo("https"), echo("http"));
        for (fields, expected) in [
            (
                "forwarded: for=192.0.2.7\nx-forwarded-host: other",
                "192.0.2.7 https://inner",
            ),
            (
                "forwarded: for=\", For=\"[2001:db8::7]:_p\"; proto=http;host=\"mail.test:81\", for=10.0.0.2;host=b",
                "2001:db8::7 http://mail.test:81",
            ),
            ("forwarded: for=_hidden", "400"),
            ("forwarded: for=192.0.2.7;host=\"a,for=10.9.9.9;b=\"", "400"),
            ("forwarded: for=192.0.2.7;for=10.9.9.9", "400"),
            ("x-forwarded-for: 192.0.2.7", "400"),
        ] {
            assert_eq!(seen(&router, "10.0.0.1", fields).await, expected, "{fields}");
        }
    }

    #[tokio::test]
    async fn nobody_else_is_believed() {
        let fields = "x-forwarded-for: 10.9.9.9\nx-forwarded-host: other";
        let direct = proxies(false).in_front_of(echo("https"));
        assert_eq!(seen(&direct, "192.0.2.7", fields).await, "192.0.2.7 https://inner");
        assert_eq!(seen(&direct, "10.0.0.1", fields).await, "10.9.9.9 https://other");
        assert_eq!(seen(&direct, "10.0.0.1", "").await, "10.0.0.1 https://inner");
        assert_eq!(seen(&direct, "10.0.0.1", "x-forwarded-for: unknown").await, "400");
        let only = proxies(false).only(echo("https"), echo("http"));
        assert_eq!(seen(&only, "192.0.2.7", fields).await, "403");
    }
}
