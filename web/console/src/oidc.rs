//! The pages of OpenID Connect providers.

use admin_api::endpoints;
use admin_api::objects::ObjectKind;
use admin_api::oidc::OidcProvider;
use axum::Router;
use axum::http::StatusCode;
use ui::{Button, Card, Cx, Error, Facts, Field, Form, Html, Page, Reply, Table, row};

use crate::routing::{get, post};
use crate::stale;

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/oidc", get(list))
        .route("/oidc/show", get(show))
        .route("/oidc/add", post(add))
        .route("/oidc/save", post(save))
        .route("/oidc/test", post(test))
        .route("/oidc/remove", post(remove))
}

/// The page that lists the providers of either protocol.
pub(crate) fn page(cx: &Cx) -> Page {
    Page::new(cx, cx.t("nav.oidc"))
        .tab("/oidc", "OpenID Connect")
        .tab("/oidc/saml", "SAML")
}

/// The buttons in a provider's row.
pub(crate) fn actions(cx: &Cx, base: &str, name: &str, fingerprint: String) -> Html {
    let test = Button::new(cx, format!("{base}/test"), cx.t("oidc.test")).hidden("name", name);
    let remove = Button::new(cx, format!("{base}/remove"), cx.t("common.remove"))
        .version(fingerprint)
        .hidden("name", name)
        .confirm(cx.tf("common.confirm_remove", &[("name", name)]));
    ui::inline(row![test, remove])
}

async fn list(cx: Cx) -> Reply {
    let headings = ["common.name", "oidc.issuer", "oidc.domains", "common.actions"].map(|key| cx.t(key));
    let mut table = Table::new(&cx, &headings).empty(cx.t("oidc.none"));
    for provider in cx.call(endpoints::OIDC_PROVIDERS).await? {
        let name = provider.name.as_str();
        table.push(row![
            ui::link(page_of(name), name),
            &provider.issuer,
            provider.domains.join(", "),
            actions(&cx, "/oidc", name, stale::fingerprint(&provider))
        ]);
    }
    let name = Field::text("name", cx.t("common.name")).hint(cx.t("oidc.name_hint"));
    let form = Form::new(&cx, "/oidc/add", cx.t("common.add")).field(name.required());
    let new = OidcProvider {
        users: true,
        ..OidcProvider::default()
    };
    page(&cx)
        .intro(cx.t("oidc.intro"))
        .with(Card::plain().with(table))
        .with(Card::new(cx.t("oidc.add")).with(fields(&cx, form, new)))
        .reply()
}

async fn show(cx: Cx) -> Reply {
    let name = cx.required("name")?;
    let version = cx.api()?.version(ObjectKind::Oidc, &name).await?;
    let missing = || Error::new(cx.t("oidc.missing")).status(StatusCode::NOT_FOUND);
    let provider = find(&cx, &name).await?.ok_or_else(missing)?;
    let host = cx.headers().get("host").and_then(|host| host.to_str().ok());
    let uri = |base: &str| format!("https://{base}/login/oidc/callback?provider={}", provider.name);
    let uris = Facts::new()
        .fact(cx.t("oidc.administrators"), ui::copy(&cx, uri(host.unwrap_or("HOST"))))
        .fact(cx.t("oidc.users"), ui::code(uri("HOST/account")));
    let form = Form::new(&cx, "/oidc/save", cx.t("common.save"))
        .hidden("name", &name)
        .version(version);
    Page::new(&cx, &name)
        .back("/oidc", cx.t("nav.oidc"))
        .with(Card::new(cx.t("oidc.uris")).intro(cx.t("oidc.uris_hint")).with(uris))
        .with(Card::new(cx.t("common.edit")).with(fields(&cx, form, provider)))
        .reply()
}

async fn add(cx: Cx) -> Reply {
    let provider = entered(&cx)?;
    if find(&cx, &provider.name).await?.is_some() {
        return Err(Error::field("name", cx.t("oidc.exists")));
    }
    cx.send(endpoints::SET_OIDC_PROVIDER, &provider).await?;
    cx.done(&page_of(&provider.name), "common.added")
}

async fn save(cx: Cx) -> Reply {
    let provider = entered(&cx)?;
    cx.versioned()?.send(endpoints::SET_OIDC_PROVIDER, &provider).await?;
    cx.done(&page_of(&provider.name), "common.saved")
}

async fn test(cx: Cx) -> Reply {
    cx.call(endpoints::TEST_OIDC_PROVIDER.at(&cx.required("name")?)).await?;
    cx.done("/oidc", "oidc.tested")
}

async fn remove(cx: Cx) -> Reply {
    let name = cx.required("name")?;
    let client = stale::pin(&cx, ObjectKind::Oidc, &name).await?;
    stale::check_row(&cx, endpoints::OIDC_PROVIDERS).await?;
    client.call(endpoints::REMOVE_OIDC_PROVIDER.at(&name)).await?;
    cx.done("/oidc", "common.removed")
}

async fn find(cx: &Cx, name: &str) -> Result<Option<OidcProvider>, Error> {
    let providers = cx.call(endpoints::OIDC_PROVIDERS).await?;
    Ok(providers.into_iter().find(|provider| provider.name == name))
}

fn fields(cx: &Cx, form: Form, provider: OidcProvider) -> Form {
    let label = |name: &str| cx.t(&format!("oidc.{name}"));
    let hint = |name: &str| cx.t(&format!("oidc.{name}_hint"));
    let text = |name: &str, value: String| Field::text(name, label(name)).value(value).hint(hint(name));
    let checkbox = |name: &str, is_on| Field::checkbox(name, label(name), is_on);
    let secret = Field::password("client_secret", label("client_secret")).hint(hint("client_secret"));
    let authority = Field::textarea("ca_certificates", label("ca_certificates")).hint(hint("ca_certificates"));
    form.field(text("issuer", provider.issuer).required())
        .field(text("client_id", provider.client_id).required())
        .field(secret.autocomplete("new-password"))
        .field(text("domains", provider.domains.join(", ")).required())
        .field(checkbox("users", provider.users))
        .field(checkbox("administrators", provider.administrators))
        .field(checkbox("mail", provider.mail))
        .field(text("label", provider.label.unwrap_or_default()))
        .field(text("audiences", provider.audiences.join(", ")))
        .field(text("address_claim", provider.address_claim.unwrap_or_default()))
        .field(authority.value(provider.ca_certificates.unwrap_or_default()))
}

fn entered(cx: &Cx) -> Result<OidcProvider, Error> {
    Ok(OidcProvider {
        name: cx.required("name")?.to_ascii_lowercase(),
        issuer: cx.required("issuer")?,
        client_id: cx.required("client_id")?,
        client_secret: cx.optional("client_secret"),
        domains: cx.list("domains"),
        label: cx.optional("label"),
        users: cx.checked("users"),
        administrators: cx.checked("administrators"),
        mail: cx.checked("mail"),
        audiences: cx.value("audiences").split(',').map(str::to_owned).collect(),
        address_claim: cx.optional("address_claim"),
        ca_certificates: cx.optional("ca_certificates"),
    })
}

fn page_of(name: &str) -> String {
    ui::url("/oidc/show", &[("name", name)])
}
