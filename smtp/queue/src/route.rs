//! Routes: how mail for a domain leaves, as an administrator writes it into the directory's settings.
//!
//! The setting `route.<domain>` counts for that domain, `route.*` for all others, and without either the domain's MX records do.
//!
//! | value | what it means |
//! | --- | --- |
//! | `smtps://user:password@host:465` | a smart host with TLS from the first octet |
//! | `smtp+starttls://user:password@host:587` | one that must offer STARTTLS |
//! | `smtp://host:25` | one that may |
//! | `mx:` | the MX records: an exception from `route.*` |
//!
//! The ports are those that stand here when none is given. In user and password `%40` is `@`, and so on (RFC 3986 2.1).
//!
//! `?sha256=FINGERPRINT` at the end pins the smart host's certificate and makes TLS mandatory. Version 0.1 finds
//! such a route malformed, and defers its mail.

use std::net::Ipv6Addr;

use core_types::Domain;
use directory::{Directory, LookupError};
use relay::{Fingerprint, Login, Route, RouteTls, SmartHost};

/// What the names of all routes begin with.
pub const ROUTE_PREFIX: &str = "route.";

/// Why text is not a route. No password is in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RouteError {
    /// It begins with none of the schemes.
    #[error("a route is smtps://HOST, smtp+starttls://HOST, smtp://HOST or mx:")]
    Scheme,
    /// There is no host, or it has characters that none has.
    #[error("the route's host is malformed")]
    Host,
    /// It is no number from 1 to 65535.
    #[error("the route's port is malformed")]
    Port,
    /// It is not `user:password`, or has a `%` that stands for nothing.
    #[error("the route's login is malformed: it is written user:password, with %40 for @, %3A for : and %25 for %")]
    Login,
    /// The password could be read on the way.
    #[error("a route with a password needs TLS: smtps:// or smtp+starttls://")]
    LoginWithoutTls,
    /// What follows `?` is no fingerprint.
    #[error("the route's pin is malformed: it is written ?sha256=FINGERPRINT, with 64 hexadecimal digits")]
    Pin,
}

/// Parses a route.
///
/// # Errors
/// [`RouteError`].
pub fn parse_route(text: &str) -> Result<Route, RouteError> {
    if text == "mx:" {
        return Ok(Route::Mx);
    }
    let (scheme, rest) = text.split_once("://").ok_or(RouteError::Scheme)?;
    let (tls, port) = match scheme {
        "smtps" => (RouteTls::Implicit, 465),
        "smtp+starttls" => (RouteTls::StartTls, 587),
        "smtp" => (RouteTls::Opportunistic, 25),
        _ => return Err(RouteError::Scheme),
    };
    let (login, place) = match rest.rsplit_once('@') {
        Some((login, place)) => (Some(parse_login(login)?), place),
        None => (None, rest),
    };
    let (place, pin) = match place.split_once('?') {
        Some((place, query)) => (place, Some(parse_pin(query)?)),
        None => (place, None),
    };
    let tls = match (tls, pin) {
        (RouteTls::Opportunistic, Some(_)) => RouteTls::StartTls,
        _ => tls,
    };
    if login.is_some() && tls == RouteTls::Opportunistic {
        return Err(RouteError::LoginWithoutTls);
    }
    let (host, port) = parse_place(place.strip_suffix('/').unwrap_or(place), port)?;
    Ok(Route::SmartHost(SmartHost {
        host,
        port,
        tls,
        login,
        pin,
    }))
}

/// A route as it is written, with `***` for its password.
#[must_use]
pub fn format_route(route: &Route) -> String {
    let Route::SmartHost(SmartHost {
        host,
        port,
        tls,
        login,
        pin,
    }) = route
    else {
        return "mx:".to_owned();
    };
    let scheme = match tls {
        RouteTls::Implicit => "smtps",
        RouteTls::StartTls => "smtp+starttls",
        RouteTls::Opportunistic => "smtp",
    };
    let login = login
        .as_ref()
        .map_or_else(String::new, |login| format!("{}:***@", login.user));
    let host = if host.contains(':') {
        format!("[{host}]")
    } else {
        host.clone()
    };
    let pin = pin.map_or_else(String::new, |pin| format!("?sha256={pin}"));
    format!("{scheme}://{login}{host}:{port}{pin}")
}

/// How mail for a domain leaves now. A setting that is no route is an error, lest mail take another way than was wanted.
///
/// # Errors
/// Why it cannot be said now.
pub(crate) async fn route_to(directory: &Directory, domain: &Domain) -> Result<Route, String> {
    let of_domain = format!("{ROUTE_PREFIX}{}", domain.as_str());
    let of_all = format!("{ROUTE_PREFIX}*");
    let found = directory.query(|reader| match reader.setting(&of_domain)? {
        Some(value) => Ok(Some((of_domain.clone(), value))),
        None => Ok(reader.setting(&of_all)?.map(|value| (of_all.clone(), value))),
    });
    match found.await {
        Ok(Some((name, value))) => parse_route(&value).map_err(|error| format!("the setting {name}: {error}")),
        Ok(None) => Ok(Route::Mx),
        Err(error @ LookupError(_)) => Err(error.to_string()),
    }
}

fn parse_pin(query: &str) -> Result<Fingerprint, RouteError> {
    let digits = query.strip_prefix("sha256=").ok_or(RouteError::Pin)?;
    digits.parse().map_err(|_| RouteError::Pin)
}

fn parse_login(text: &str) -> Result<Login, RouteError> {
    let (user, password) = text.split_once(':').ok_or(RouteError::Login)?;
    let login = Login {
        user: decode(user)?,
        password: decode(password)?,
    };
    if login.user.is_empty() {
        return Err(RouteError::Login);
    }
    Ok(login)
}

fn parse_place(text: &str, default_port: u16) -> Result<(String, u16), RouteError> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(bracketed) => {
            let (host, rest) = bracketed.split_once(']').ok_or(RouteError::Host)?;
            host.parse::<Ipv6Addr>().map_err(|_| RouteError::Host)?;
            (host, rest)
        }
        None => {
            let (host, rest) = text.split_at(text.find(':').unwrap_or(text.len()));
            let is_host = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            if host.is_empty() || !host.chars().all(is_host) {
                return Err(RouteError::Host);
            }
            (host, rest)
        }
    };
    let port = match rest.strip_prefix(':') {
        Some(digits) => digits.parse().ok().filter(|port| *port > 0).ok_or(RouteError::Port)?,
        None if rest.is_empty() => default_port,
        None => return Err(RouteError::Port),
    };
    Ok((host.to_ascii_lowercase(), port))
}

/// Percent-encoding (RFC 3986 2.1) of UTF-8 without controls.
fn decode(text: &str) -> Result<String, RouteError> {
    let mut octets = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((octet, after)) = rest.split_first() {
        rest = after;
        if *octet != b'%' {
            octets.push(*octet);
            continue;
        }
        let (digits, after) = after.split_at_checked(2).ok_or(RouteError::Login)?;
        let digits = std::str::from_utf8(digits).map_err(|_| RouteError::Login)?;
        octets.push(u8::from_str_radix(digits, 16).map_err(|_| RouteError::Login)?);
        rest = after;
    }
    let text = String::from_utf8(octets).map_err(|_| RouteError::Login)?;
    if text.chars().any(char::is_control) {
        return Err(RouteError::Login);
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(text: &str) -> SmartHost {
        match parse_route(text) {
            Ok(Route::SmartHost(host)) => host,
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn routes_are_read_with_their_ports_and_logins() {
        assert_eq!(parse_route("mx:"), Ok(Route::Mx));
        let full = host("smtps://me%40x.example:a%3Ab%25@Relay.example:10465");
        assert_eq!(
            (full.host.as_str(), full.port, full.tls),
            ("relay.example", 10465, RouteTls::Implicit)
        );
        let login = full.login.unwrap();
        assert_eq!((login.user.as_str(), login.password.as_str()), ("me@x.example", "a:b%"));
        for (text, at, port) in [
            ("smtps://h", "h", 465),
            ("smtp+starttls://h/", "h", 587),
            ("smtp://192.0.2.1", "192.0.2.1", 25),
            ("smtp://[2001:db8::1]", "2001:db8::1", 25),
            ("smtp://[2001:db8::1]:26", "2001:db8::1", 26),
        ] {
            let host = host(text);
            assert_eq!((host.host.as_str(), host.port), (at, port), "{text}");
        }
    }

    #[test]
    fn what_is_no_route_is_refused_for_its_reason() {
        for (text, error) in [
            ("", RouteError::Scheme),
            ("relay.example", RouteError::Scheme),
            ("http://h", RouteError::Scheme),
            ("smtp://", RouteError::Host),
            ("smtp://a b", RouteError::Host),
            ("smtp://a/b", RouteError::Host),
            ("smtp://[::1", RouteError::Host),
            ("smtp://h:", RouteError::Port),
            ("smtp://h:0", RouteError::Port),
            ("smtp://h:65536", RouteError::Port),
            ("smtp://[::1]x", RouteError::Port),
            ("smtps://user@h", RouteError::Login),
            ("smtps://:p@h", RouteError::Login),
            ("smtps://u:%4@h", RouteError::Login),
            ("smtps://u:%0d@h", RouteError::Login),
            ("smtp://u:p@h", RouteError::LoginWithoutTls),
            ("smtps://h?sha256=AB:CD", RouteError::Pin),
            ("smtps://h?verify=no", RouteError::Pin),
        ] {
            assert_eq!(parse_route(text), Err(error), "{text}");
        }
    }

    #[test]
    fn a_pin_makes_tls_mandatory_and_is_shown() {
        let pin = Fingerprint::of(b"certificate");
        let digits = pin.to_string().replace(':', "").to_lowercase();
        let route = parse_route(&format!("smtp://me:why?@h/?sha256={digits}")).unwrap();
        let shown = format_route(&route);
        assert_eq!(shown, format!("smtp+starttls://me:***@h:25?sha256={pin}"));
        assert_eq!(host(&shown).pin, Some(pin));
        assert_eq!(host(&format!("smtps://[::1]?sha256={pin}")).tls, RouteTls::Implicit);
        assert_eq!(host(&format!("smtps://me:a?sha256={digits}@h")).pin, None);
    }

    #[test]
    fn a_password_is_never_shown() {
        let route = parse_route("smtp+starttls://me:secret@[2001:db8::1]:587").unwrap();
        assert_eq!(format_route(&route), "smtp+starttls://me:***@[2001:db8::1]:587");
        assert!(!format!("{route:?}").contains("secret"));
        assert_eq!(format_route(&Route::Mx), "mx:");
    }
}
