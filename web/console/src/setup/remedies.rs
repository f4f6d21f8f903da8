//! The forms that cure each cause of a failed step of the go-live check.

use std::net::IpAddr;

use admin_api::certificates::{ACME_DIRECTORY, LETS_ENCRYPT};
use admin_api::edges::NewEdge;
use admin_api::go_live::{Cause, GoLive, Step, StepName, StepState};
use admin_api::objects::ObjectKind;
use admin_api::settings::{DNS_ADDRESS_LOOKUP, SMART_HOST_SPF, spf_terms};
use admin_api::{Setting, endpoints};
use axum::Router;
use ui::{Button, Cx, Error, Field, Form, Html, Reply, row};

use super::{go_live, provider};
use crate::routing::post;
use crate::{alerts, backups, relay};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/go-live/edge", post(add_edge))
        .route("/go-live/address-lookup", post(set_address_lookup))
        .route("/go-live/spf", post(set_spf))
}

/// What the administrator can do about a step.
pub(super) async fn of(cx: &Cx, result: &GoLive, step: &Step) -> Result<Html, Error> {
    let (domain, here) = (result.domain.as_str(), go_live::url(&result.domain));
    let is_any = |causes: &[Cause]| causes.iter().any(|cause| step.is(*cause));
    let records = || {
        ui::link(
            ui::url("/setup/dns", &[("domain", domain), ("check", "on")]),
            cx.t("go_live.records"),
        )
    };
    let parts = match step.name {
        StepName::Outbound => outbound(cx, result, step).await?,
        StepName::Alerts => row![
            Button::new(cx, "/go-live/alert", cx.t("go_live.send_alert"))
                .hidden("domain", domain)
                .when(!step.is(Cause::AlertsOff)),
            match step.is(Cause::AlertAccepted) {
                true => Html::default(),
                false => ui::details(cx.t("go_live.choose_alerts"), alerts::form(cx, &here).await?),
            },
        ],
        _ if step.state == StepState::Ok => Vec::new(),
        StepName::Dns if step.is(Cause::OfficeOffline) => Vec::new(),
        StepName::Dns if step.is(Cause::NoPublicAddress) => public_address(cx),
        StepName::Dns if step.is(Cause::SpfRelayUnknown) => row![spf(cx, step)],
        StepName::Dns if step.is(Cause::SpfOmitsRelay) => row![
            step.values.get("record").map(|record| ui::copy(cx, record)),
            ui::details(cx.t("go_live.spf_other"), spf(cx, step)),
            provider::offer(cx, domain, &here),
        ],
        StepName::Dns => row![records(), provider::offer(cx, domain, &here)],
        StepName::ReverseDns if step.is(Cause::ReverseUnconfirmed) => row![records()],
        StepName::ReverseDns if step.state == StepState::Failed => row![relay(cx, &here).await?, edge(cx)],
        StepName::Certificate => row![certificate(cx, result, step).await?],
        StepName::Inbound if is_any(&[Cause::NothingArrives, Cause::InboundClosed]) => row![edge(cx)],
        StepName::Inbound if step.is(Cause::InboundRefused) => {
            let from = result.outside_address.as_deref().unwrap_or_default();
            row![ui::link(ui::url("/trace", &[("from", from)]), cx.t("nav.trace"))]
        }
        StepName::ReverseDns | StepName::Inbound => Vec::new(),
        StepName::Backup => row![
            (!step.is(Cause::NoBackup)).then(|| ui::link("/backups", cx.t("nav.backups"))),
            ui::details(cx.t("go_live.choose_backup"), backups::form(cx, &here).await?),
        ],
    };
    Ok(parts.into())
}

/// The ways to a public address for a server behind a router.
pub(super) fn public_address(cx: &Cx) -> Vec<Html> {
    row![address_lookup(cx), edge(cx)]
}

async fn outbound(cx: &Cx, result: &GoLive, step: &Step) -> Result<Vec<Html>, Error> {
    let (form, here) = (message(cx, result).await?, go_live::url(&result.domain));
    if step.is(Cause::NotSent) {
        return Ok(row![form]);
    }
    let again = ui::details(cx.t("go_live.send_again"), form);
    if step.state == StepState::Ok {
        return Ok(row![again]);
    }
    Ok(row![
        step.is(Cause::QueueStuck)
            .then(|| ui::link("/queue", cx.t("nav.queue"))),
        relay(cx, &here).await?,
        (!step.is(Cause::RelayFails)).then(|| edge(cx)),
        again,
    ])
}

async fn message(cx: &Cx, result: &GoLive) -> Result<Form, Error> {
    let accounts = super::accounts_of(cx).await?.accounts;
    let outside = Field::email("outside", cx.t("go_live.outside"))
        .hint(cx.t("go_live.outside_hint"))
        .value(result.outside_address.clone().unwrap_or_default());
    let mut form = Form::new(cx, "/go-live/message", cx.t("go_live.send"))
        .hidden("domain", &result.domain)
        .field(outside.required());
    if !accounts.is_empty() {
        let inside = Field::select("inside", cx.t("messages.sender"));
        let inside = accounts
            .iter()
            .fold(inside, |it, one| it.option(&one.address, &one.address));
        form = form.field(inside.value(result.inside_address.clone().unwrap_or_default()));
    }
    Ok(form)
}

async fn relay(cx: &Cx, next: &str) -> Result<Html, Error> {
    let content = row![ui::paragraph(cx.t("go_live.relay_intro")), relay::form(cx, next).await?];
    Ok(ui::details(cx.t("go_live.use_relay"), content))
}

async fn certificate(cx: &Cx, result: &GoLive, step: &Step) -> Result<Html, Error> {
    let page = ui::link("/certificates", cx.t("nav.certificates"));
    if step.is(Cause::OrderFailed) {
        let again = Button::new(cx, "/certificates/renew", cx.t("go_live.order_again"));
        let name = step.values.get("name").unwrap_or(&result.hostname);
        return Ok(ui::inline(row![again.hidden("name", name), page]));
    }
    if step.state != StepState::Failed {
        return Ok(page);
    }
    let authority = Field::text("directory", cx.t("certificates.authority")).hint(cx.t("certificates.terms"));
    let form = Form::new(cx, "/certificates/switch", cx.t("certificates.enable"))
        .version(cx.api()?.version(ObjectKind::Setting, ACME_DIRECTORY.name).await?)
        .field(authority.value(LETS_ENCRYPT).required());
    Ok(ui::details(cx.t("go_live.order"), form))
}

fn address_lookup(cx: &Cx) -> Html {
    let url = Field::text("url", cx.t("go_live.lookup_url")).value(ADDRESS_LOOKUP);
    let form = Form::new(cx, "/go-live/address-lookup", cx.t("common.save"))
        .with(ui::paragraph(cx.t("go_live.lookup_intro")))
        .field(url.required());
    ui::details(cx.t("go_live.lookup"), form)
}

async fn set_address_lookup(cx: Cx) -> Reply {
    let setting = Setting {
        name: DNS_ADDRESS_LOOKUP.name.to_owned(),
        value: Some(cx.required("url")?),
    };
    cx.send(endpoints::SET_SETTING, &setting).await?;
    cx.back("common.saved")
}

/// Asks what the relay's provider wants in the SPF record.
fn spf(cx: &Cx, step: &Step) -> Form {
    let terms = Field::text("terms", cx.t("go_live.spf_terms")).hint(cx.t("go_live.spf_terms_hint"));
    Form::new(cx, "/go-live/spf", cx.t("common.save"))
        .hidden("relay", step.values.get("relay").map_or("", String::as_str))
        .field(terms.placeholder("include:_spf.example.net").required())
}

async fn set_spf(cx: Cx) -> Reply {
    let (relay, terms) = (cx.required("relay")?, cx.required("terms")?);
    if spf_terms(&terms).is_none() {
        return Err(Error::field("terms", cx.t("go_live.not_spf")));
    }
    // A setting's name cannot end in an address.
    let host = if relay.parse::<IpAddr>().is_ok() { "*" } else { &relay };
    let setting = Setting {
        name: format!("{}.{host}", SMART_HOST_SPF.name),
        value: Some(terms),
    };
    cx.send(endpoints::SET_SETTING, &setting).await?;
    cx.back("common.saved")
}

fn edge(cx: &Cx) -> Html {
    let hostname = Field::text("hostname", cx.t("go_live.edge_name")).hint(cx.t("go_live.edge_name_hint"));
    let form = Form::new(cx, "/go-live/edge", cx.t("go_live.pair"))
        .with(ui::paragraph(ui::with_code(&cx.t("go_live.edge_intro"))))
        .field(hostname.placeholder(format!("edge1.{}", cx.value("domain"))).required())
        .field(Field::text("addresses", cx.t("go_live.edge_address")).required())
        .field(
            Field::text("code", cx.t("go_live.edge_code"))
                .autocomplete("off")
                .required(),
        );
    ui::details(cx.t("go_live.use_edge"), form)
}

async fn add_edge(cx: Cx) -> Reply {
    let (hostname, addresses) = (cx.required("hostname")?, cx.required("addresses")?);
    let words = addresses.split([',', ' ']).filter(|word| !word.is_empty());
    let addresses: Result<Vec<IpAddr>, _> = words.map(str::parse).collect();
    let known = cx.call(endpoints::EDGES).await?;
    let mut names = (1..=known.len() + 1).map(|number| format!("edge{number}"));
    let name = names.find(|name| known.iter().all(|edge| edge.name != *name));
    let edge = NewEdge {
        name: name.unwrap_or_default(),
        hostname,
        addresses: addresses.map_err(|_| Error::field("addresses", cx.t("go_live.not_an_address")))?,
        port: None,
        secret: cx.required("code")?,
    };
    cx.send(endpoints::ADD_EDGE, &edge).await?;
    cx.back("go_live.paired")
}

/// It is only proposed: no node asks it until the administrator saves the form.
const ADDRESS_LOOKUP: &str = "https://api.cloudflare.com/cdn-cgi/trace";
