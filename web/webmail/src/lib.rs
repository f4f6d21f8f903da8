//! The webmail's page, app manifest and assets.
//!
//! Not here: mail, which the scripts in `assets` get by JMAP, and logging in, which the self-service pages do.

mod assets;

use std::time::Duration;

use askama::Template;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};
use core_types::MailboxName;
use login::Login;
use mailstore::{AccountMail, MailStore};
use serde_json::json;
use ui::{Cx, Error, Html, Page, Reply};

/// The paths that [`router`] serves.
pub const PATHS: [&str; 4] = ["/", "/mail/{*path}", "/assets/{name}", "/preferences"];

/// The webmail, as a service for [`PATHS`].
pub fn router(login: Login, store: MailStore) -> Router {
    let pages = Router::new()
        .route("/", get(page))
        .route("/mail/manifest.json", get(manifest));
    let routes = login.require(pages.with_state((login.clone(), store)));
    let catalogues: Vec<_> = CATALOGUES.iter().map(|(_, text)| *text).collect();
    ui::serve(
        "",
        &catalogues,
        routes.route("/mail/{version}/{*name}", get(assets::serve)),
    )
}

#[derive(Template)]
#[template(path = "head.html")]
struct Head {
    base: String,
    scripts: Vec<&'static str>,
    /// JSON without `<`, so that it cannot end its element.
    boot: String,
}

async fn page(State((login, store)): State<(Login, MailStore)>, cx: Cx) -> Reply {
    let Ok(Some(session)) = login.api_session(cx.headers()).await else {
        return Err(Error::new(cx.t("failure.try_again")).status(StatusCode::SERVICE_UNAVAILABLE));
    };
    let boot = json!({
        "accountId": format!("A{}", session.account.id),
        "address": session.account.address.to_string(),
        "csrf": cx.csrf(),
        "secret": session.storage_secret(),
        "inboxId": inbox_id(&store.account(&session.account)).await,
        "texts": cx.messages(),
    });
    let head = Head {
        base: assets::base(),
        scripts: assets::first_scripts(),
        boot: boot.to_string().replace('<', "\\u003c"),
    };
    let page = Page::application(&cx, Html::render(&head)).with(ui::link("/account/", cx.t("common.needs_script")));
    Ok((
        [
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_DNS_PREFETCH_CONTROL, "off"),
        ],
        page.reply()?,
    )
        .into_response())
}

/// It saves the first view a round trip, so it is not worth a wait.
async fn inbox_id(mail: &AccountMail) -> Option<String> {
    let found = tokio::time::timeout(INBOX_TIMEOUT, mail.mailbox_by_name(&MailboxName::inbox())).await;
    Some(format!("F{}", found.ok()?.ok()??.guid))
}

async fn manifest(cx: Cx) -> impl IntoResponse {
    let brand = cx.brand();
    let icon = format!("{}/icon.png", assets::base());
    let manifest = json!({
        "id": "/",
        "name": brand.name.as_deref().unwrap_or("Everpost"),
        "start_url": "/",
        "scope": "/",
        "display": "standalone",
        "theme_color": brand.header_color.as_deref().unwrap_or("#15203a"),
        "icons": [{"src": icon, "sizes": "512x512", "type": "image/png", "purpose": "any maskable"}],
        "protocol_handlers": [{"protocol": "mailto", "url": "/?compose=%s"}],
    });
    ([(header::CONTENT_TYPE, "application/manifest+json")], Json(manifest))
}

const CATALOGUES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/messages.rs"));
const INBOX_TIMEOUT: Duration = Duration::from_millis(200);
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:; \
    connect-src 'self'; frame-src 'self' blob:; manifest-src 'self'; form-action 'self'; base-uri 'none'; \
    frame-ancestors 'none'";
