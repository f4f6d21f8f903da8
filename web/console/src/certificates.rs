//! The certificate that clients get, and those that are ordered by ACME.

use admin_api::certificates::{self, Certificate, Certificates, LETS_ENCRYPT, Renew};
use admin_api::objects::ObjectKind;
use admin_api::{Setting, endpoints};
use axum::Router;
use ui::{Button, Card, Cx, Facts, Field, Form, Html, Page, Reply, Table, Tone, row};

use crate::routing::{get, post};
use crate::{may, setting_form};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/certificates", get(list))
        .route("/certificates/switch", post(switch))
        .route("/certificates/renew", post(renew))
        .route("/certificates/settings", post(save_settings))
}

async fn list(cx: Cx) -> Reply {
    let version = cx
        .api()?
        .version(ObjectKind::Setting, certificates::ACME_DIRECTORY.name)
        .await?;
    let (status, acme) = tokio::try_join!(cx.call(endpoints::STATUS), cx.call(endpoints::CERTIFICATES))?;
    let settings = setting_form::form(&cx, "/certificates/settings", SETTINGS).await?;
    let mut page = Page::new(&cx, cx.t("nav.certificates"));
    if let Some(served) = status.certificate {
        let issuer = match served.self_signed {
            true => ui::badge(Tone::Warning, cx.t("certificates.self_signed")),
            false => ui::badge(Tone::Good, cx.t("certificates.signed")),
        };
        let facts = Facts::new()
            .fact(cx.t("common.type"), issuer)
            .fact(cx.t("certificates.expires"), ui::time(served.expires));
        page = page.with(Card::new(cx.t("certificates.served")).with(facts));
    }
    let mut card = Card::new(cx.t("certificates.acme"));
    if acme.directory.is_some() || !acme.certificates.is_empty() {
        let table = table(&cx, &acme, acme.directory.is_some());
        card = card.with(ui::poll(&cx, "certificates", 10, table));
    }
    let switch = match acme.directory {
        Some(url) => Form::new(&cx, "/certificates/switch", cx.t("certificates.disable"))
            .with(Facts::new().fact(cx.t("certificates.authority"), ui::code(url)))
            .confirm(cx.t("certificates.confirm_disable")),
        None => {
            let url = Field::text("directory", cx.t("certificates.authority")).hint(cx.t("certificates.terms"));
            Form::new(&cx, "/certificates/switch", cx.t("certificates.enable"))
                .field(url.value(LETS_ENCRYPT).required())
        }
    };
    page.with(card.with(switch.version(version).enabled(may(&cx, &endpoints::SET_SETTING))))
        .with(Card::new(cx.t("nav.settings")).with(settings))
        .reply()
}

fn table(cx: &Cx, certificates: &Certificates, is_on: bool) -> Table {
    let headings = [
        "common.name",
        "common.state",
        "certificates.expires",
        "certificates.next_order",
        "common.actions",
    ];
    let mut table = Table::new(cx, &headings.map(|key| cx.t(key))).paged();
    for (label, certificate) in certificates.labelled() {
        let Certificate { name, state, .. } = certificate;
        let tone = match state.as_str() {
            "valid" => Tone::Good,
            "failing" | "expired" => Tone::Bad,
            _ => Tone::Neutral,
        };
        let renew = Button::new(cx, "/certificates/renew", cx.t("certificates.renew"))
            .hidden("name", name)
            .when(is_on && state != "unused" && may(cx, &endpoints::RENEW_CERTIFICATES));
        let badge = ui::badge(tone, cx.t_or(&format!("certificate_state.{state}"), state));
        let state = ui::lines(row![
            badge,
            certificate.error.as_ref().map(Html::from),
            certificate.explanation_url.as_ref().map(ui::muted)
        ]);
        table.push(row![
            &label,
            state,
            certificate.expires.map(ui::time),
            certificate.next_order.map(ui::time),
            renew
        ]);
    }
    table
}

async fn switch(cx: Cx) -> Reply {
    let setting = Setting {
        name: certificates::ACME_DIRECTORY.name.to_owned(),
        value: cx.optional("directory"),
    };
    cx.versioned()?.send(endpoints::SET_SETTING, &setting).await?;
    cx.back("common.saved")
}

async fn renew(cx: Cx) -> Reply {
    let renew = Renew {
        name: Some(cx.required("name")?),
        new_key: false,
    };
    cx.send(endpoints::RENEW_CERTIFICATES, &renew).await?;
    cx.back("certificates.ordered")
}

async fn save_settings(cx: Cx) -> Reply {
    setting_form::save(&cx, SETTINGS).await?;
    cx.back("common.saved")
}

const SETTINGS: &[setting_form::Entry] = &[
    (
        certificates::ACME_CONTACT,
        "certificates.contact",
        "certificates.contact_hint",
    ),
    (
        certificates::ACME_EXTRA_NAMES,
        "certificates.extra_names",
        "certificates.names_hint",
    ),
    (
        certificates::ACME_SKIP_NAMES,
        "certificates.skip_names",
        "certificates.names_hint",
    ),
];
