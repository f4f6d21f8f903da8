//! Authenticates a request by Basic (RFC 7617), a bearer token (RFC 6750) or the cookie of a web session.
//!
//! Not here: the rules for passwords and tokens, the throttle and the cache of verified passwords. They are those of
//! IMAP, in `directory`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use admin_api::settings;
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use core_types::AccountId;
use core_types::limits::{DOMAIN_BYTES_MAX, LOCAL_PART_BYTES_MAX};
use directory::{Login, LoginError, Revocation};
use login::ApiSession;
use mailstore::{MailStore, StoreError};
use tokio::time::Instant;

use crate::{Context, Error, Problem, User, headers};

impl FromRequestParts<Context> for User {
    type Rejection = Problem;

    async fn from_request_parts(request: &mut Parts, context: &Context) -> Result<Self, Problem> {
        let peer = request.extensions.get::<ConnectInfo<SocketAddr>>();
        let peer = peer.ok_or_else(unauthorized)?.ip().to_canonical();
        let (login, session) = match headers::text(&request.headers, header::AUTHORIZATION) {
            Some(authorization) => (Box::pin(log_in(context, authorization, peer)).await?, None),
            None => {
                let session = Box::pin(web_session(context, request)).await?;
                let (account, access) = (session.account.clone(), session.access);
                (
                    Login {
                        account,
                        access,
                        revocation: Revocation::default(),
                    },
                    Some(Arc::new(session)),
                )
            }
        };
        if context.recent_logins.insert(login.account.id, peer) {
            let user = login.account.address.to_string();
            tracing::info!(protocol = "jmap", client = %peer, outcome = "ok", user, "login");
        }
        let Login {
            account,
            access,
            revocation,
        } = login;
        let mail = context.store.account_as(&account, access);
        Ok(Self {
            account,
            access,
            peer,
            mail,
            session,
            revocation,
        })
    }
}

/// The clients whose login was logged lately. Every request is a login, and a line for each would flood the log.
#[derive(Default)]
pub(crate) struct RecentLogins(Mutex<BTreeMap<(AccountId, IpAddr), Instant>>);

impl RecentLogins {
    /// Returns whether the login is to be logged.
    fn insert(&self, account: AccountId, peer: IpAddr) -> bool {
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if logged
            .get(&(account, peer))
            .is_some_and(|at| at.elapsed() < LOG_INTERVAL)
        {
            return false;
        }
        if logged.len() >= RECENT_LOGINS_MAX {
            logged.clear();
        }
        logged.insert((account, peer), Instant::now());
        true
    }
}

/// Reads a cluster setting that is on by default.
pub async fn is_enabled(store: &MailStore, switch: &str) -> Result<bool, StoreError> {
    let value = store.directory().query(|reader| reader.setting(switch)).await?;
    Ok(value.as_deref() != Some("off"))
}

async fn require_enabled(context: &Context, switch: &str) -> Result<(), Problem> {
    match is_enabled(&context.store, switch).await? {
        true => Ok(()),
        false => Err(Problem::new(
            StatusCode::FORBIDDEN,
            format!("the administrator has set {switch} to off"),
        )),
    }
}

async fn web_session(context: &Context, request: &Parts) -> Result<ApiSession, Problem> {
    let session = context.login.api_session(&request.headers).await;
    let session = session.map_err(Error::from)?.ok_or_else(unauthorized)?;
    require_enabled(context, settings::WEBMAIL.name).await?;
    if !session.passes_csrf_check(request) {
        return Err(Problem {
            kind: "urn:everpost:error:csrf".to_owned(),
            ..Problem::new(
                StatusCode::FORBIDDEN,
                "the Origin or X-CSRF-Token field does not match the session",
            )
        });
    }
    Ok(session)
}

async fn log_in(context: &Context, authorization: &str, peer: IpAddr) -> Result<Login, Problem> {
    require_enabled(context, settings::JMAP.name).await?;
    let directory = context.store.directory();
    let (scheme, credentials) = authorization.split_once(' ').ok_or_else(unauthorized)?;
    let credentials = credentials.trim();
    let pair = match scheme.to_ascii_lowercase().as_str() {
        "basic" => Some(decode_basic(credentials).ok_or_else(unauthorized)?),
        "bearer" => identity::app_tokens::decode(credentials),
        _ => return Err(unauthorized()),
    };
    let Some(pair) = pair else {
        let bearer = sasl::Bearer {
            name: String::new(),
            token: credentials.to_owned(),
        };
        return directory
            .log_in_by_token(&bearer, peer)
            .await
            .map_err(|error| refuse("", peer, &error));
    };
    let (name, password) = pair.split_once(':').ok_or_else(unauthorized)?;
    let login = directory.log_in(name, password.as_bytes(), peer).await;
    login.map_err(|error| refuse(name, peer, &error))
}

/// Python's requests and OkHttp encode in ISO 8859-1, whatever the challenge says (RFC 7617 B.2).
fn decode_basic(credentials: &str) -> Option<String> {
    let bytes = STANDARD_NO_PAD.decode(credentials.trim_end_matches('=')).ok()?;
    Some(String::from_utf8(bytes).unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect()))
}

fn refuse(name: &str, client: IpAddr, error: &LoginError) -> Problem {
    let user: String = name.chars().take(LOCAL_PART_BYTES_MAX + 1 + DOMAIN_BYTES_MAX).collect();
    tracing::info!(protocol = "jmap", %client, outcome = error.outcome(), user, "login failed");
    match error {
        LoginError::Wrong => Problem::new(StatusCode::UNAUTHORIZED, error),
        LoginError::Disabled => Problem::new(StatusCode::FORBIDDEN, error),
        LoginError::TooMany => Problem::new(StatusCode::TOO_MANY_REQUESTS, error),
        LoginError::Unavailable(_) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, "try again later"),
    }
}

fn unauthorized() -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "authenticate with Basic or a bearer token")
}

const LOG_INTERVAL: Duration = Duration::from_secs(600);
/// Cost: about 100 bytes each.
const RECENT_LOGINS_MAX: usize = 20_000;
