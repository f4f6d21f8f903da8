//! The pages for administrators, and the reset of a user's second factor.

use admin_api::administrators::{AdministratorChange, LoginLink, NewAdministrator};
use admin_api::objects::ObjectKind;
use admin_api::{Authority, Role, endpoints};
use axum::{Extension, Router};
use login::Session;
use ui::{Button, Card, Cx, Error, Facts, Field, Form, Html, Page, Reply, Table, Tone, row};

use crate::routing::{get, post};

pub(crate) fn routes() -> Router {
    Router::new()
        .route(LIST, get(list))
        .route("/administrators/add", axum::routing::post(add))
        .route("/administrators/show", get(show))
        .route("/administrators/change", post(change))
        .route("/administrators/reset", axum::routing::post(reset))
        .route("/administrators/remove", post(remove))
        .route("/accounts/reset-second-factor", post(reset_second_factor))
}

/// For an account's page. It is empty if the account has no second factor.
pub(crate) async fn second_factor_card(cx: &Cx, address: &str) -> Html {
    let factors = cx.call(endpoints::SECOND_FACTORS.at(address)).await.unwrap_or_default();
    let facts = Facts::new()
        .fact(cx.t("security.app"), on_off(cx, factors.totp))
        .fact(cx.t("administrators.keys"), factors.webauthn_count)
        .fact(cx.t("security.recovery"), factors.recovery_count);
    let reset = Button::new(cx, "/accounts/reset-second-factor", cx.t("administrators.reset"))
        .hidden("address", address)
        .confirm(cx.tf("administrators.confirm_factor", &[("name", address)]))
        .when(crate::may(cx, &endpoints::RESET_SECOND_FACTORS));
    let card = Card::new(cx.t("login.second_factor")).action(reset).with(facts);
    card.when(factors.totp || factors.webauthn_count > 0).into()
}

async fn list(cx: Cx) -> Reply {
    let administrators = cx.call(endpoints::ADMINISTRATORS).await?;
    let tenants = tenant_field(&cx).await?;
    let headings = [
        "login.name",
        "administrators.role",
        "administrators.tenant",
        "common.state",
        "login.second_factor",
    ];
    let mut table = Table::new(&cx, &headings.map(|key| cx.t(key))).paged();
    for person in administrators {
        let name = if cx.caller().is_some_and(|caller| caller.name == person.name) {
            ui::link("/security", cx.tf("administrators.you", &[("name", &person.name)]))
        } else {
            ui::link(ui::url("/administrators/show", &[("name", &person.name)]), &person.name)
        };
        let state = match person.state.as_str() {
            "active" => ui::badge(Tone::Good, cx.t("administrators.active")),
            "invited" => ui::badge(Tone::Info, cx.t("administrators.invited")),
            _ => ui::badge(Tone::Neutral, cx.t("administrators.disabled")),
        };
        let role = ROLES.iter().find(|(role, ..)| *role == person.role);
        let role = role.map(|(_, _, label, _)| cx.t(label)).unwrap_or_default();
        let tenant = person.tenant.unwrap_or_else(|| cx.t("administrators.cluster"));
        table.push(row![name, role, tenant, state, on_off(&cx, person.second_factor)]);
    }
    let form = Form::new(&cx, "/administrators/add", cx.t("common.add"))
        .field(
            Field::text("name", cx.t("login.name"))
                .hint(cx.t("administrators.name_hint"))
                .required(),
        )
        .field(role_field(&cx, Role::ReadOnly))
        .field(tenants);
    Page::new(&cx, cx.t("nav.administrators"))
        .intro(cx.t("administrators.intro"))
        .with(Card::plain().with(table))
        .with(Card::new(cx.t("administrators.add")).with(form))
        .reply()
}

async fn show(cx: Cx) -> Reply {
    let name = cx.required("name")?;
    let api = cx.api()?;
    let version = api.version(ObjectKind::Administrator, &name).await?;
    let person = cx.call(endpoints::ADMINISTRATOR.at(&name)).await?;
    let tenants = tenant_field(&cx).await?;
    let form = Form::new(&cx, "/administrators/change", cx.t("common.save"))
        .hidden("name", &name)
        .version(&version)
        .field(role_field(&cx, person.role))
        .field(tenants.value(person.tenant.unwrap_or_default()))
        .field(Field::checkbox(
            "disabled",
            cx.t("administrators.disable"),
            person.state == "disabled",
        ));
    let reset = Button::new(&cx, "/administrators/reset", cx.t("administrators.reset"))
        .hidden("name", &name)
        .confirm(cx.t("administrators.reset_intro"));
    let remove = Button::new(&cx, "/administrators/remove", cx.t("common.remove"))
        .version(version)
        .hidden("name", &name)
        .confirm(cx.tf("common.confirm_remove", &[("name", &name)]));
    Page::new(&cx, person.name)
        .back(LIST, cx.t("nav.administrators"))
        .action(remove)
        .with(Card::plain().with(form))
        .with(
            Card::new(cx.t("administrators.lost"))
                .intro(cx.t("administrators.reset_intro"))
                .action(reset),
        )
        .reply()
}

async fn add(cx: Cx, Extension(session): Extension<Session>) -> Reply {
    let request = NewAdministrator {
        name: cx.required("name")?,
        role: chosen_role(&cx)?,
        tenant: cx.optional("tenant"),
    };
    show_link(&cx, &session, &cx.send(endpoints::ADD_ADMINISTRATOR, &request).await?)
}

async fn change(cx: Cx) -> Reply {
    let change = AdministratorChange {
        role: Some(chosen_role(&cx)?),
        tenant: Some(cx.value("tenant").to_owned()),
        disabled: Some(cx.checked("disabled")),
    };
    cx.versioned()?
        .send(endpoints::CHANGE_ADMINISTRATOR.at(&cx.required("name")?), &change)
        .await?;
    cx.done(LIST, "common.saved")
}

async fn reset(cx: Cx, Extension(session): Extension<Session>) -> Reply {
    let link = cx
        .call(endpoints::RESET_ADMINISTRATOR.at(&cx.required("name")?))
        .await?;
    show_link(&cx, &session, &link)
}

async fn remove(cx: Cx) -> Reply {
    cx.versioned()?
        .call(endpoints::REMOVE_ADMINISTRATOR.at(&cx.required("name")?))
        .await?;
    cx.done(LIST, "common.removed")
}

async fn reset_second_factor(cx: Cx) -> Reply {
    cx.call(endpoints::RESET_SECOND_FACTORS.at(&cx.required("address")?))
        .await?;
    cx.back("common.done")
}

fn show_link(cx: &Cx, session: &Session, link: &LoginLink) -> Reply {
    let card = Card::plain()
        .with(ui::paragraph(
            cx.tf("administrators.link_intro", &[("name", &link.name)]),
        ))
        .with(ui::copy(cx, format!("{}{}", session.origin(), link.path)));
    Page::new(cx, cx.t("administrators.link"))
        .back(LIST, cx.t("nav.administrators"))
        .with(card)
        .reply()
}

/// The caller's own tenant, then those below it.
pub(crate) async fn tenant_field(cx: &Cx) -> Result<Field, Error> {
    let tenants = cx.call(endpoints::TENANTS).await?;
    let (own, label) = match cx.caller().map(|caller| &caller.authority) {
        Some(Authority::Administrator { tenant: Some(own), .. }) => (own.as_str(), own.clone()),
        _ => ("", cx.t("administrators.cluster")),
    };
    let field = Field::select("tenant", cx.t("administrators.tenant")).option(own, label);
    let below = tenants.iter().filter(|tenant| tenant.name != own);
    Ok(below.fold(field, |field, tenant| field.option(&tenant.name, &tenant.name)))
}

fn role_field(cx: &Cx, current: Role) -> Field {
    let mut field = Field::radios("role", cx.t("administrators.role"));
    for (role, value, label, rights) in ROLES {
        field = field.option(value, format!("{}: {}", cx.t(label), cx.t(rights)));
        if role == current {
            field = field.value(value);
        }
    }
    field
}

pub(crate) fn chosen_role(cx: &Cx) -> Result<Role, Error> {
    let found = ROLES.iter().find(|(_, value, ..)| *value == cx.value("role"));
    found
        .map(|(role, ..)| *role)
        .ok_or_else(|| Error::field("role", cx.t("common.nothing_selected")))
}

fn on_off(cx: &Cx, is_on: bool) -> String {
    cx.t(if is_on { "common.on" } else { "common.off" })
}

const LIST: &str = "/administrators";

/// Each role with its value in forms, and the messages for its name and its rights.
pub(crate) const ROLES: [(Role, &str, &str, &str); 5] = [
    (Role::Owner, "owner", "roles.owner", "rights.owner"),
    (Role::UserAdmin, "user-admin", "roles.users", "rights.users"),
    (Role::MailAdmin, "mail-admin", "roles.mail", "rights.mail"),
    (Role::MailReader, "mail-reader", "roles.reader", "rights.reader"),
    (Role::ReadOnly, "read-only", "roles.read_only", "rights.read_only"),
];
