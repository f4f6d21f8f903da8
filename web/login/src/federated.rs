//! Logging in through an OpenID Connect or SAML provider, which stands in for the password only.

use admin_api::Authority;
use admin_api::tenants::contains;
use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use core_types::Address;
use directory::RecordError;
use identity::sessions::{Person, Subject};
use identity::{administrators, factors, secrets};
use ui::{Card, Cx, Error, Html, Page, Reply, Tone};

use crate::visit::{Cookie, Visit, unavailable};
use crate::{Realm, log_in};

/// Links, because the content security policy keeps a form from redirecting to another site.
pub(crate) async fn buttons(visit: &Visit) -> Option<Html> {
    let node = &visit.login.node;
    let mut buttons = Vec::new();
    for (path, choices) in [
        ("/login/oidc", node.oidc.choices(realm(visit)).await),
        ("/login/saml", node.saml.choices(&site(visit)).await),
    ] {
        for sso::Choice { name, label } in choices {
            let url = ui::url(&visit.path(path), &[("provider", &name), ("next", &visit.destination)]);
            let label = label.unwrap_or(name);
            buttons.push(ui::link_button(url, visit.cx.tf("login.with", &[("provider", &label)])));
        }
    }
    (!buttons.is_empty()).then(|| ui::inline(buttons))
}

pub(crate) async fn begin(cx: Cx, Extension(visit): Extension<Visit>) -> Reply {
    let client = &visit.login.node.oidc;
    let begun = client
        .begin(
            cx.value("provider"),
            realm(&visit),
            &callback(&visit),
            forces_login(&visit),
        )
        .await;
    leave(&visit, Cookie::Oidc, begun)
}

pub(crate) async fn finish(cx: Cx, Extension(mut visit): Extension<Visit>) -> Reply {
    restore_destination(&mut visit);
    let (_, query) = cx.uri().split_once('?').unwrap_or_default();
    let (client, cookie) = (&visit.login.node.oidc, visit.cookie(Cookie::Oidc));
    let response = match client.finish(realm(&visit), &callback(&visit), cookie, query).await {
        Ok((address, authenticated)) => admit(&visit, &address, authenticated, None).await?,
        Err(error) => failure(&visit, error.to_string())?,
    };
    Ok(visit.set_cookie(response, Cookie::Oidc, ""))
}

pub(crate) async fn begin_saml(cx: Cx, Extension(visit): Extension<Visit>) -> Reply {
    let client = &visit.login.node.saml;
    let begun = client
        .begin(cx.value("provider"), &site(&visit), forces_login(&visit))
        .await;
    leave(&visit, Cookie::Saml, begun)
}

/// The assertion consumer service. The provider's form has no CSRF token; the assertion must match the cookie instead.
pub(crate) async fn finish_saml(cx: Cx, Path(name): Path<String>, Extension(mut visit): Extension<Visit>) -> Reply {
    restore_destination(&mut visit);
    let (client, cookie) = (&visit.login.node.saml, visit.cookie(Cookie::Saml));
    let response = match client
        .finish(&name, &site(&visit), cookie, cx.raw("SAMLResponse"), visit.peer)
        .await
    {
        Ok(Some(assertion)) => admit(&visit, &assertion.address, assertion.authenticated, Some(&assertion)).await?,
        Ok(None) => {
            let next = log_in::local_url(&cx, cx.value("RelayState"));
            ui::redirect(&ui::url(
                &visit.path("/login/saml"),
                &[("provider", &name), ("next", next)],
            ))?
        }
        Err(error) => refuse_saml(&visit, "", &error)?,
    };
    Ok(visit.set_cookie(response, Cookie::Saml, ""))
}

pub(crate) async fn saml_metadata(cx: Cx, Path(name): Path<String>, Extension(visit): Extension<Visit>) -> Reply {
    match visit.login.node.saml.metadata(&name).await {
        Ok(metadata) => ui::download("everpost.xml", "application/samlmetadata+xml", metadata.into_bytes()),
        Err(sso::Error::NoSuchProvider(..)) => Err(Error::new(cx.t("common.not_found")).status(StatusCode::NOT_FOUND)),
        Err(error) => Err(unavailable(&cx)(error)),
    }
}

/// Whether the login is for an application that does not accept an earlier one (OpenID Connect Core 3.1.2.1).
fn forces_login(visit: &Visit) -> bool {
    let query = visit.destination.strip_prefix("/oidc/authorize?");
    query.is_some_and(|query| query.split('&').any(|pair| pair == "prompt=login"))
}

/// Sends the browser to the provider.
fn leave(visit: &Visit, cookie: Cookie, begun: Result<sso::Begun, sso::Error>) -> Reply {
    match begun {
        Ok(begun) => {
            let response = visit.set_cookie(ui::redirect(&begun.url)?, cookie, &begun.cookie);
            let destination = secrets::encode(visit.destination.as_bytes());
            Ok(visit.set_cookie(response, Cookie::Destination, &destination))
        }
        Err(error) => failure(visit, error.to_string()),
    }
}

fn restore_destination(visit: &mut Visit) {
    let wanted = secrets::decode(visit.cookie(Cookie::Destination)).unwrap_or_default();
    visit.destination = log_in::local_url(&visit.cx, &String::from_utf8_lossy(&wanted)).to_owned();
}

/// Logs in the owner of an address that a provider has proven.
async fn admit(
    visit: &Visit,
    address: &Address,
    authenticated: Option<u64>,
    assertion: Option<&saml::Assertion>,
) -> Reply {
    let Some(person) = person(visit, address).await.map_err(unavailable(&visit.cx))? else {
        let (name, protocol) = (address.to_string(), protocol(assertion.is_some()));
        visit.note_refusal(
            &name,
            &format!("unknown, disabled or of another tenant, after {protocol}"),
        );
        return failure(visit, visit.cx.tf("login.no_access", &[("name", &name)]));
    };
    let mut token = visit.login.sessions.token(&person, true);
    token.authenticated = authenticated;
    if let Some(assertion) = assertion {
        let (scope, name) = factors::place(&person.subject);
        if let Err(error) = visit.login.node.saml.spend(assertion, &scope, name).await {
            return refuse_saml(visit, &person.name, &error);
        }
        token.is_saml = true;
    }
    log_in::after_first_factor(visit, &person, token).await
}

/// The protocol's name for the audit log.
pub(crate) fn protocol(is_saml: bool) -> &'static str {
    if is_saml { "SAML" } else { "OpenID Connect" }
}

fn refuse_saml(visit: &Visit, name: &str, error: &sso::Error) -> Reply {
    if let sso::Error::Record(error) = error {
        return Err(unavailable(&visit.cx)(error));
    }
    visit.note_refusal(name, &format!("SAML: {error}"));
    failure(visit, error.to_string())
}

async fn person(visit: &Visit, address: &Address) -> Result<Option<Person>, RecordError> {
    let subject = match visit.login.realm {
        Realm::Administrators => {
            // Beyond ASCII, lower case would make one name of two addresses: U+212A becomes `k`.
            let address = address.to_string().to_ascii_lowercase();
            administrators::parse_name(&address)
                .filter(|name| *name == address)
                .map(Subject::Administrator)
        }
        Realm::Users => {
            let found = visit.directory().web_account_by_address(address).await?;
            found.map(|found| Subject::User(found.account.id))
        }
    };
    let Some(subject) = subject else { return Ok(None) };
    if let Subject::Administrator(name) = &subject
        && administrators::find(visit.directory(), name)
            .await?
            .is_some_and(|it| it.is_reset)
    {
        return Ok(None);
    }
    let person = visit.login.sessions.person(&subject).await?;
    // A tenant controls the addresses of its domains, so they prove no rights outside its subtree.
    let holder = identity::tenants::of_domain(visit.directory(), &address.domain).await?;
    Ok(person.filter(|person| match &person.authority {
        Authority::Administrator { tenant, .. } => contains(holder.as_deref(), tenant.as_deref()),
        Authority::User => true,
    }))
}

fn failure(visit: &Visit, reason: String) -> Reply {
    let cx = &visit.cx;
    let card = Card::plain()
        .with(ui::notice(Tone::Bad, reason))
        .with(ui::link_button(log_in::step_url(visit, "/login"), cx.t("common.back")));
    let mut response = Page::new(cx, cx.t("login.failed")).with(card).reply()?;
    *response.status_mut() = StatusCode::FORBIDDEN;
    Ok(response)
}

/// The URL above the login page.
fn site(visit: &Visit) -> String {
    format!("{}{}", visit.origin, visit.cx.base())
}

fn callback(visit: &Visit) -> String {
    site(visit) + "/login/oidc/callback"
}

fn realm(visit: &Visit) -> sso::Realm {
    match visit.login.realm {
        Realm::Administrators => sso::Realm::Administrators,
        Realm::Users => sso::Realm::Users,
    }
}
