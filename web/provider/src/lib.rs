//! The OpenID Connect provider for other applications: the authorization code flow, for clients with a secret.
//!
//! No node keeps anything in memory, so each step of a login may reach another node. Nothing is written to the
//! directory. A token opens the UserInfo endpoint and nothing else.
//!
//! Not here: passwords and second factors (crate `login`), the records of applications and keys (`identity`), and
//! logging in to Everpost through another provider (`oidc`).

mod authorize;
mod browser;
mod claims;
mod discovery;
mod failure;
mod grant;
mod logout;
mod parameters;
mod spent;
mod token;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::header;
use axum::middleware::{from_fn, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use login::Login;
use mailstore::MailStore;

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::spent::SpentCodes;
}

/// The discovery document, and the endpoints below `/oidc`.
pub fn router(login: Login, store: MailStore) -> Router {
    let provider = Provider { login, store };
    let pages = Router::new()
        .route("/", get(async || ui::redirect("/")))
        .route("/authorize", get(authorize::handle))
        .route("/logout", get(logout::begin))
        .route("/logout/confirm", post(logout::confirm))
        .with_state(provider.clone());
    let pages = ui::serve("/oidc", provider.login.optional(pages));
    Router::new()
        .route("/.well-known/openid-configuration", get(discovery::metadata))
        .route("/oidc/jwks", get(discovery::keys))
        .route("/oidc/token", post(token::exchange))
        .route("/oidc/userinfo", get(token::user_info).post(token::user_info))
        .route_layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .route_layer(map_response(forbid_caching))
        .with_state(provider)
        .merge(pages.route_layer(from_fn(browser::repeat_as_get)))
}

#[derive(Clone)]
struct Provider {
    login: Login,
    store: MailStore,
}

/// RFC 6749 5.1.
async fn forbid_caching(response: Response) -> Response {
    (
        [(header::CACHE_CONTROL, "no-store"), (header::PRAGMA, "no-cache")],
        response,
    )
        .into_response()
}

/// The size of a request body. It has room for the code of the longest authorization request.
const BODY_BYTES_MAX: usize = 32 * 1024;
