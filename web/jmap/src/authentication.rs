//! Authenticates a request by Basic (RFC 7617), a bearer token (RFC 6750) or the cookie of a web session.
//!
//! Not here: passwords and tokens (`web::Authenticator`).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use admin_types::settings;
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use core_types::BoxFuture;
use directory::{Login, Revocation};
use login::ApiSession;
use mailstore::{MailStore, StoreError};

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
                context.authenticator.log_success(&session.account, peer);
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

/// Reads a cluster setting that is on by default.
pub fn is_enabled<'a>(store: &'a MailStore, switch: &'a str) -> BoxFuture<'a, Result<bool, StoreError>> {
    Box::pin(async move {
        let value = store.directory().query(|reader| reader.setting(switch)).await?;
        Ok(value.as_deref() != Some("off"))
    })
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
    let login = context.authenticator.log_in(authorization, peer).await;
    login.map_err(|(status, detail)| Problem::new(status, detail))
}

fn unauthorized() -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "authenticate with Basic or a bearer token")
}
