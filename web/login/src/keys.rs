//! WebAuthn in pages. The options travel in a hidden field, and the script adds the key's response to the form.

use std::collections::BTreeSet;
use std::net::IpAddr;

use axum::Extension;
use axum::http::header;
use axum::response::IntoResponse;
use core_types::Domain;
use identity::factors::{Factors, Proof};
use identity::sessions::{Person, Token};
use identity::webauthn::{ALGORITHMS, Ceremony};
use serde_json::{Value, json};
use ui::{Card, Cx, Error, Field, Form, Html, Reply, Tone};

use crate::visit::Visit;
use crate::{Session, log_in, security};

pub(crate) const SCRIPT_PATH: &str = "/login/webauthn.js";

pub(crate) async fn script() -> impl IntoResponse {
    (
        [(header::CONTENT_TYPE, "text/javascript; charset=utf-8")],
        include_str!("../assets/webauthn.js"),
    )
}

pub(crate) async fn ask(cx: Cx, Extension(session): Extension<Session>) -> Reply {
    let Session { visit, person, .. } = &session;
    let seed = security::seed(&session, "key")?;
    let rp_id = rp_id(visit).await?;
    let handle = visit.key.sign(&["user handle", cx.base(), &person.name]);
    let options = json!({
        "challenge": identity::secrets::encode(&seed),
        "rp": { "id": rp_id, "name": rp_id },
        "user": { "id": handle, "name": person.name, "displayName": person.name },
        "pubKeyCredParams": ALGORITHMS.map(|algorithm| json!({ "type": "public-key", "alg": algorithm })),
        "excludeCredentials": credentials(person, &rp_id),
        "authenticatorSelection": { "userVerification": "discouraged" },
    });
    let name = Field::text("name", cx.t("common.name")).hint(cx.t("security.key_name"));
    let form = Form::new(&cx, visit.path("/security/key"), cx.t("security.add_key")).hidden("nonce", cx.value("nonce"));
    let form = with_options(
        &cx,
        session.ask_password(&cx, form.field(name.required().autofocus())),
        &options,
    );
    security::subpage(visit, cx.t("security.add_key"))
        .intro(cx.tf("security.key_intro", &[("domain", &rp_id)]))
        .with(security::mail_notice(&session))
        .with(Card::plain().with(form))
        .script(visit.path(SCRIPT_PATH))
        .reply()
}

pub(crate) async fn add(cx: Cx, Extension(session): Extension<Session>) -> Reply {
    session.confirm(&cx).await?;
    if session.person.factors.keys.len() >= KEYS_MAX {
        return Err(Error::new(cx.t("security.too_many_keys")));
    }
    let rp_id = rp_id(&session.visit).await?;
    let challenge = identity::secrets::encode(&security::seed(&session, "key")?);
    let ceremony = Ceremony {
        origin: &session.visit.origin,
        rp_id: &rp_id,
        challenge: &challenge,
    };
    let registered = ceremony.register(cx.value("client_data"), cx.value("attestation"));
    let (id, mut key) = registered.ok_or_else(|| Error::new(cx.t("login.wrong_key")))?;
    key.name = cx
        .required("name")?
        .chars()
        .filter(|c| !c.is_control())
        .take(NAME_CHARS_MAX)
        .collect();
    let add = |factors: &mut Factors| {
        if factors.keys.len() < KEYS_MAX {
            factors.keys.insert(id.clone(), key.clone());
        }
    };
    security::add_factor(&session, "WebAuthn", &add).await
}

/// One button for each domain that the person has keys for, since a request can name only one.
pub(crate) fn login_forms(visit: &Visit, person: &Person, challenge: &Token) -> Vec<Html> {
    let cx = &visit.cx;
    let form = |rp_id: &str| -> Html {
        if !is_within(&visit.host, rp_id) {
            return ui::notice(Tone::Info, cx.tf("login.key_elsewhere", &[("domain", rp_id)]));
        }
        let options = json!({
            "challenge": login_challenge(visit, challenge),
            "rpId": rp_id,
            "allowCredentials": credentials(person, rp_id),
            "userVerification": "discouraged",
        });
        let form =
            Form::new(cx, visit.path("/login/key"), cx.t("login.use_key")).hidden("next", log_in::destination(cx));
        let card = Card::plain().with(ui::paragraph(cx.tf("login.key_for", &[("domain", rp_id)])));
        card.with(with_options(cx, form, &options)).into()
    };
    let domains: BTreeSet<&str> = person.factors.keys.values().map(|key| key.rp_id.as_str()).collect();
    domains.into_iter().map(form).collect()
}

pub(crate) fn check_assertion(visit: &Visit, person: &Person, challenge: &Token) -> Option<Proof> {
    let cx = &visit.cx;
    let id = cx.value("credential");
    let key = person
        .factors
        .keys
        .get(id)
        .filter(|key| is_within(&visit.host, &key.rp_id))?;
    let challenge = login_challenge(visit, challenge);
    let ceremony = Ceremony {
        origin: &visit.origin,
        rp_id: &key.rp_id,
        challenge: &challenge,
    };
    let counter = ceremony.verify(
        key,
        cx.value("client_data"),
        cx.value("authenticator_data"),
        cx.value("signature"),
    )?;
    Some(Proof::Key(id.to_owned(), counter))
}

/// The domain for a new key. Under the cluster's own domain it is that domain, so that the key works on every node.
async fn rp_id(visit: &Visit) -> Result<String, Error> {
    if visit.host.starts_with('[') || visit.host.parse::<IpAddr>().is_ok() {
        return Err(Error::new(visit.cx.t("security.key_needs_name")));
    }
    if let Ok(Some(names)) = visit.directory().host_names().await {
        let client = names.client.as_str();
        let (_, parent) = client.split_once('.').unwrap_or_default();
        // Browsers refuse a public suffix. A domain whose mail is hosted here is none.
        if let Ok(domain) = Domain::parse(parent)
            && parent.contains('.')
            && is_within(&visit.host, parent)
            && visit.directory().is_local(&domain).await.unwrap_or(false)
        {
            return Ok(parent.to_owned());
        }
        if is_within(&visit.host, client) {
            return Ok(client.to_owned());
        }
    }
    Ok(visit.host.clone())
}

fn is_within(host: &str, domain: &str) -> bool {
    host.strip_suffix(domain)
        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

fn login_challenge(visit: &Visit, challenge: &Token) -> String {
    visit.key.sign(&["assertion", &challenge.id])
}

fn credentials(person: &Person, rp_id: &str) -> Value {
    let keys = person.factors.keys.iter().filter(|(_, key)| key.rp_id == rp_id);
    keys.map(|(id, _)| json!({ "type": "public-key", "id": id })).collect()
}

fn with_options(cx: &Cx, form: Form, options: &Value) -> Form {
    form.hidden("webauthn", options.to_string())
        .hidden("webauthn_failure", cx.t("login.key_failed"))
}

/// Keys of one person. They share one record.
const KEYS_MAX: usize = 10;
/// The length of a key's name.
const NAME_CHARS_MAX: usize = 64;
