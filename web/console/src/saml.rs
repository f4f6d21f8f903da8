//! The pages of SAML identity providers. They are below those of OpenID Connect, whose menu entry they share.

use admin_api::endpoints;
use admin_api::objects::ObjectKind;
use admin_api::saml::SamlProvider;
use admin_api::values::decode_text;
use axum::Router;
use axum::http::StatusCode;
use ui::{Card, Cx, Error, Facts, Field, Form, Page, Reply, Table, row};

use crate::routing::{get, post};
use crate::stale;

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/oidc/saml", get(list))
        .route("/oidc/saml/show", get(show))
        .route("/oidc/saml/metadata", get(metadata))
        .route("/oidc/saml/add", post(add))
        .route("/oidc/saml/save", post(save))
        .route("/oidc/saml/test", post(test))
        .route("/oidc/saml/remove", post(remove))
}

async fn list(cx: Cx) -> Reply {
    let headings = ["common.name", "saml.issuer", "oidc.domains", "common.actions"].map(|key| cx.t(key));
    let mut table = Table::new(&cx, &headings).empty(cx.t("oidc.none"));
    for provider in cx.call(endpoints::SAML_PROVIDERS).await? {
        let name = provider.name.as_str();
        table.push(row![
            ui::link(page_of(name), name),
            &provider.issuer,
            provider.domains.join(", "),
            crate::oidc::actions(&cx, "/oidc/saml", name, stale::fingerprint(&provider))
        ]);
    }
    let name = Field::text("name", cx.t("common.name")).hint(cx.t("oidc.name_hint"));
    let form = Form::new(&cx, "/oidc/saml/add", cx.t("common.add")).field(name.required());
    crate::oidc::page(&cx)
        .intro(cx.t("saml.intro"))
        .with(Card::plain().with(table))
        .with(Card::new(cx.t("oidc.add")).with(fields(&cx, form, SamlProvider::default())))
        .reply()
}

async fn show(cx: Cx) -> Reply {
    let name = cx.required("name")?;
    let version = cx.api()?.version(ObjectKind::Saml, &name).await?;
    let provider = find(&cx).await?.ok_or_else(|| missing(&cx))?;
    let mut own = Facts::new().fact(cx.t("saml.entity_id"), ui::copy(&cx, provider.entity_id.clone()));
    for site in provider.sites() {
        own = own.fact(cx.t("saml.consumer_url"), ui::copy(&cx, provider.consumer_url(&site)));
    }
    let download = ui::link_button(
        ui::url("/oidc/saml/metadata", &[("name", &name)]),
        cx.t("saml.download"),
    );
    let imported = Facts::new()
        .fact(cx.t("saml.issuer"), ui::code(provider.issuer.clone()))
        .fact(cx.t("saml.sso_url"), ui::code(provider.sso_url.clone()))
        .fact(cx.t("saml.certificates"), provider.certificates.len().to_string());
    let form = Form::new(&cx, "/oidc/saml/save", cx.t("common.save"))
        .hidden("name", &name)
        .version(version);
    Page::new(&cx, &name)
        .back("/oidc/saml", cx.t("nav.oidc"))
        .with(Card::new(cx.t("saml.register")).action(download).with(own))
        .with(Card::new(cx.t("saml.provider")).with(imported))
        .with(Card::new(cx.t("common.edit")).with(fields(&cx, form, provider)))
        .reply()
}

async fn metadata(cx: Cx) -> Reply {
    let metadata = cx.call(endpoints::SAML_METADATA.at(&cx.required("name")?)).await?;
    ui::download("everpost.xml", "application/samlmetadata+xml", metadata.into_bytes())
}

async fn add(cx: Cx) -> Reply {
    if find(&cx).await?.is_some() {
        return Err(Error::field("name", cx.t("oidc.exists")));
    }
    let provider = entered(&cx, SamlProvider::default())?;
    cx.send(endpoints::SET_SAML_PROVIDER, &provider).await?;
    cx.done(&page_of(&provider.name), "common.added")
}

async fn save(cx: Cx) -> Reply {
    let provider = entered(&cx, find(&cx).await?.ok_or_else(|| missing(&cx))?)?;
    cx.versioned()?.send(endpoints::SET_SAML_PROVIDER, &provider).await?;
    cx.done(&page_of(&provider.name), "common.saved")
}

async fn test(cx: Cx) -> Reply {
    cx.call(endpoints::TEST_SAML_PROVIDER.at(&cx.required("name")?)).await?;
    cx.done("/oidc/saml", "saml.tested")
}

async fn remove(cx: Cx) -> Reply {
    let name = cx.required("name")?;
    let client = stale::pin(&cx, ObjectKind::Saml, &name).await?;
    stale::check_row(&cx, endpoints::SAML_PROVIDERS).await?;
    client.call(endpoints::REMOVE_SAML_PROVIDER.at(&name)).await?;
    cx.done("/oidc/saml", "common.removed")
}

async fn find(cx: &Cx) -> Result<Option<SamlProvider>, Error> {
    let providers = cx.call(endpoints::SAML_PROVIDERS).await?;
    Ok(providers
        .into_iter()
        .find(|provider| provider.name.eq_ignore_ascii_case(cx.value("name"))))
}

fn missing(cx: &Cx) -> Error {
    Error::new(cx.t("oidc.missing")).status(StatusCode::NOT_FOUND)
}

fn fields(cx: &Cx, form: Form, provider: SamlProvider) -> Form {
    let text = |area: &str, name: &str, value: String| {
        let hint = cx.t(&format!("{area}.{name}_hint"));
        Field::text(name, cx.t(&format!("{area}.{name}")))
            .value(value)
            .hint(hint)
    };
    let authority =
        Field::textarea("ca_certificates", cx.t("oidc.ca_certificates")).hint(cx.t("oidc.ca_certificates_hint"));
    form.field(text("saml", "metadata_url", provider.metadata_url.unwrap_or_default()))
        .field(Field::file("metadata", cx.t("saml.metadata")).hint(cx.t("saml.metadata_hint")))
        .field(text("oidc", "domains", provider.domains.join(", ")).required())
        .field(text("saml", "user_hosts", provider.user_hosts.join(", ")))
        .field(text("saml", "console_hosts", provider.console_hosts.join(", ")))
        .field(text("oidc", "label", provider.label.unwrap_or_default()))
        .field(text("saml", "entity_id", provider.entity_id))
        .field(text(
            "saml",
            "address_attribute",
            provider.address_attribute.unwrap_or_default(),
        ))
        .field(Field::checkbox(
            "encryption",
            cx.t("saml.encryption"),
            provider.encryption,
        ))
        .field(Field::checkbox(
            "allow_sha1",
            cx.t("saml.allow_sha1"),
            provider.allow_sha1,
        ))
        .field(authority.value(provider.ca_certificates.unwrap_or_default()))
}

fn entered(cx: &Cx, old: SamlProvider) -> Result<SamlProvider, Error> {
    let metadata = cx.file("metadata").map(decode_text).transpose();
    Ok(SamlProvider {
        name: cx.required("name")?.to_ascii_lowercase(),
        domains: cx.list("domains"),
        user_hosts: cx.list("user_hosts"),
        console_hosts: cx.list("console_hosts"),
        label: cx.optional("label"),
        entity_id: cx.value("entity_id").to_owned(),
        metadata: metadata.map_err(|reason| Error::field("metadata", reason))?,
        metadata_url: cx.optional("metadata_url"),
        ca_certificates: cx.optional("ca_certificates"),
        address_attribute: cx.optional("address_attribute"),
        encryption: cx.checked("encryption"),
        allow_sha1: cx.checked("allow_sha1"),
        ..old
    })
}

fn page_of(name: &str) -> String {
    ui::url("/oidc/saml/show", &[("name", name)])
}
