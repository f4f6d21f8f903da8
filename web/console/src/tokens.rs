//! The page for API tokens.

use admin_api::tokens::{NewToken, TokenState};
use admin_api::{Authority, Role, endpoints, policy};
use axum::{Extension, Router};
use login::Session;
use ui::{Button, Card, Cx, Error, Field, Form, Page, Reply, Table, Tone, row};

use crate::administrators::{ROLES, chosen_role, tenant_field};
use crate::routing::post;

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/tokens", axum::routing::get(list))
        .route("/tokens/add", axum::routing::post(add))
        .route("/tokens/remove", post(remove))
}

async fn list(cx: Cx, Extension(session): Extension<Session>) -> Reply {
    let table = table(&cx).await?;
    let tenants = tenant_field(&cx).await?;
    let form = Form::new(&cx, "/tokens/add", cx.t("tokens.create"))
        .field(
            Field::text("name", cx.t("common.name"))
                .hint(cx.t("tokens.name_hint"))
                .required(),
        )
        .field(role_field(&cx))
        .field(tenants)
        .field(Field::number("days", cx.t("tokens.days")).value("90").required());
    Page::new(&cx, cx.t("nav.tokens"))
        .intro(cx.t("tokens.intro"))
        .action(ui::link_button("/openapi.json", "OpenAPI"))
        .with(Card::plain().with(table))
        .with(Card::new(cx.t("tokens.new")).with(session.ask_password(&cx, form)))
        .reply()
}

async fn table(cx: &Cx) -> Result<Table, Error> {
    let tokens = cx.call(endpoints::TOKENS).await?;
    let headings = [
        "common.name",
        "tokens.administrator",
        "administrators.role",
        "administrators.tenant",
        "tokens.expires",
        "common.state",
        "common.actions",
    ];
    let mut table = Table::new(cx, &headings.map(|key| cx.t(key))).empty(cx.t("tokens.none"));
    for token in tokens {
        let role = ROLES.iter().find(|(role, ..)| *role == token.role);
        let role = role.map(|(_, _, label, _)| cx.t(label)).unwrap_or_default();
        let tenant = token.tenant.unwrap_or_else(|| cx.t("administrators.cluster"));
        let state = match token.state {
            TokenState::Active => ui::badge(Tone::Good, cx.t("tokens.active")),
            TokenState::Expired => ui::badge(Tone::Neutral, cx.t("tokens.expired")),
            TokenState::Suspended => ui::badge(Tone::Warning, cx.t("tokens.suspended")),
        };
        let revoke = Button::new(cx, "/tokens/remove", cx.t("tokens.revoke"))
            .hidden("id", token.id)
            .confirm(cx.tf("tokens.confirm", &[("name", &token.name)]));
        let expires = ui::time(token.expires);
        table.push(row![
            token.name,
            token.administrator,
            role,
            tenant,
            expires,
            state,
            revoke
        ]);
    }
    Ok(table.paged())
}

/// The roles that the caller can give to a token, with the weakest first.
fn role_field(cx: &Cx) -> Field {
    let can_give = |role: Role| match cx.caller().map(|caller| &caller.authority) {
        Some(own @ Authority::Administrator { tenant, .. }) => {
            let tenant = tenant.clone();
            policy::covers(own, &Authority::Administrator { role, tenant })
        }
        _ => false,
    };
    let roles = ROLES.into_iter().rev().filter(|(role, ..)| can_give(*role));
    let field = Field::select("role", cx.t("administrators.role"));
    roles.fold(field, |field, (_, value, label, _)| field.option(value, cx.t(label)))
}

async fn add(cx: Cx, Extension(session): Extension<Session>) -> Reply {
    session.confirm(&cx).await?;
    let new = NewToken {
        name: cx.required("name")?,
        administrator: None,
        role: Some(chosen_role(&cx)?),
        tenant: cx.optional("tenant"),
        valid_seconds: cx.number("days")?.map(|days| days.saturating_mul(24 * 60 * 60)),
    };
    let issued = cx.send(endpoints::ADD_TOKEN, &new).await?;
    let host = cx.headers().get("host").and_then(|host| host.to_str().ok());
    let example = format!(
        "everpost --url https://{} --token-file FILE domain list",
        host.unwrap_or_default()
    );
    let card = Card::new(issued.token.name)
        .with(ui::notice(Tone::Warning, cx.t("tokens.once")))
        .with(ui::copy(&cx, issued.secret))
        .with(ui::paragraph(cx.t("tokens.usage")))
        .with(ui::pre(example));
    Page::new(&cx, cx.t("tokens.new"))
        .back("/tokens", cx.t("nav.tokens"))
        .with(card)
        .reply()
}

async fn remove(cx: Cx) -> Reply {
    let id = cx.required("id")?;
    cx.call(endpoints::REMOVE_TOKEN.at(&id)).await?;
    cx.done("/tokens", "tokens.revoked")
}
