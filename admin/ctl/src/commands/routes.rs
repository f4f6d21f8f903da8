//! `everpost route`: how mail for other domains leaves.

use std::io::Read;
use std::path::Path;

use admin_api::{self as api, Endpoint, endpoints};
use listener::{Fingerprint, pem};

use super::{Removable, Session};
use crate::cli::{Password, Route};
use crate::output;
use crate::{Exit, Failure};

impl Removable for api::Route {
    const KIND: &'static str = "route";
    const LIST: Endpoint<(), (), Vec<Self>> = endpoints::ROUTES;
    const REMOVE: Endpoint<str, (), ()> = endpoints::REMOVE_ROUTE;

    fn name(&self) -> &str {
        &self.domain
    }

    fn plan(&self) -> String {
        let then = if self.domain == "*" {
            "by the MX records of each domain"
        } else {
            "by the default route (*), or by the domain's MX records"
        };
        format!(
            "route {} of {} will be removed: mail will be sent {then}",
            self.route, self.domain
        )
    }
}

impl Session {
    pub(super) async fn route(&self, command: Route) -> Result<(), Failure> {
        match command {
            Route::Set {
                domain,
                route,
                password_file,
                fingerprint,
                certificate,
            } => {
                let route = match certificate.as_deref().map(fingerprint_of).transpose()?.or(fingerprint) {
                    Some(pin) => with_pin(&route, pin)?,
                    None => route,
                };
                let route = if lacks_password(&route) {
                    let password = crate::password::read(Password {
                        password: None,
                        password_file,
                    })?;
                    with_password(&route, &password)
                } else {
                    route
                };
                let done = format!("route of {domain} set; test it with `everpost route test ADDRESS`");
                let request = api::Route {
                    domain,
                    route,
                    problem: None,
                };
                self.change(endpoints::SET_ROUTE, &request, &done).await
            }
            Route::Remove { domain, consent } => self.remove::<api::Route>(&domain, consent.dry_run, consent.yes).await,
            Route::Test { address, from } => self.test_route(address, from).await,
            Route::List => {
                let routes = self.client.call(endpoints::ROUTES).await?;
                if self.json {
                    return output::json(&routes);
                }
                let row = |row: &api::Route| {
                    let problem = row.problem.clone().unwrap_or_default();
                    vec![row.domain.clone(), row.route.clone(), problem]
                };
                let rows: Vec<_> = routes.iter().map(row).collect();
                let empty = "no routes: mail is sent by the MX records of each domain";
                output::table(&["DOMAIN", "ROUTE", "PROBLEM"], &rows, empty);
                Ok(())
            }
        }
    }

    async fn test_route(&self, to: String, from: Option<String>) -> Result<(), Failure> {
        let request = api::RouteTest { to, from };
        let tested = self.client.send(endpoints::TEST_ROUTE, &request).await?;
        let way = match &tested.route_of {
            Some(domain) => format!("{} (the route of {domain})", tested.route),
            None => "the MX records (no route is set)".to_owned(),
        };
        if self.json {
            output::json(&tested)?;
        } else {
            output::line(&format!("mail for {} is sent via {way}", request.to));
        }
        if tested.taken {
            if !self.json {
                output::line("a message would be accepted; none was sent");
            }
            return Ok(());
        }
        let remote = tested.remote.map_or_else(String::new, |remote| format!("{remote}: "));
        let reply = tested.reply.unwrap_or_default();
        Err(Failure::new(
            Exit::Failed,
            format!("a message would not be accepted now: {remote}{reply}"),
        ))
    }
}

/// The fingerprint of the first certificate in a file.
fn fingerprint_of(path: &Path) -> Result<Fingerprint, Failure> {
    let unusable = |why: String| Failure::new(Exit::Usage, format!("cannot use {}: {why}", path.display()));
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(CERTIFICATE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| unusable(error.to_string()))?;
    let chain = pem::certificates(&bytes).map_err(unusable)?;
    let first = chain.first().ok_or_else(|| unusable("it is empty".to_owned()))?;
    Ok(Fingerprint::of(first))
}

/// Bytes of a certificate file that are read at most.
const CERTIFICATE_BYTES_MAX: u64 = 1 << 20;

/// Appends a pin, in place of one that was copied with the route from `route list`.
fn with_pin(route: &str, pin: Fingerprint) -> Result<String, Failure> {
    if route == "mx:" {
        let text = "only the certificate of a smart host can be pinned: give a route such as smtps://HOST";
        return Err(Failure::new(Exit::Usage, text));
    }
    let unpinned = route.rsplit_once("?sha256=").filter(|(_, old)| !old.contains('@'));
    Ok(format!("{}?sha256={pin}", unpinned.map_or(route, |(route, _)| route)))
}

/// Whether there is a user in a route, and no password.
fn lacks_password(route: &str) -> bool {
    let login = route.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
    login.is_some_and(|(login, _)| !login.contains(':'))
}

/// Puts the password behind the user, percent-encoded (RFC 3986 2.1).
fn with_password(route: &str, password: &str) -> String {
    let Some((before, host)) = route.rsplit_once('@') else {
        return route.to_owned();
    };
    let encoded: String = password
        .bytes()
        .map(|octet| match octet {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' => char::from(octet).to_string(),
            _ => format!("%{octet:02X}"),
        })
        .collect();
    format!("{before}:{encoded}@{host}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_replaces_an_earlier_one() {
        let pin = Fingerprint::of(b"certificate");
        for route in ["smtps://me@h", "smtps://me@h?sha256=AB:CD"] {
            let pinned = with_pin(route, pin).unwrap();
            assert_eq!(pinned, format!("smtps://me@h?sha256={pin}"));
            assert!(lacks_password(&pinned));
        }
        assert!(with_pin("mx:", pin).is_err());
    }

    #[test]
    fn a_password_is_asked_for_where_a_user_has_none() {
        assert!(lacks_password("smtps://me@relay.example"));
        assert!(lacks_password("smtps://me%40x.example@relay.example:465"));
        for route in ["mx:", "smtp://relay.example:25", "smtps://me:secret@relay.example"] {
            assert!(!lacks_password(route), "{route}");
        }
        assert_eq!(
            with_password("smtps://me@relay.example", "a:b@ %é"),
            "smtps://me:a%3Ab%40%20%25%C3%A9@relay.example"
        );
    }
}
