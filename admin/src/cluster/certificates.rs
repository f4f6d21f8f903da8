//! The handlers of ACME certificates.

use acme::RenewError;
use admin_api::certificates::{Certificates, Renew};
use admin_api::values::trim;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use axum::http::Uri;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_domain;
use crate::request::replica;

pub(crate) async fn list(State(context): State<Context>) -> Answer<Certificates> {
    let store = &context.store;
    // Without a quorum, the local replica still shows what this node serves.
    replica::catch_up(&context.store).await;
    Ok(Json(acme::list(store.directory(), store.clock().now()).await?))
}

pub(crate) async fn renew(State(context): State<Context>, Body(renew): Body<Renew>) -> Answer<Vec<String>> {
    let name = renew.name.map(|name| parse_domain(trim(&name))).transpose()?;
    let requested = acme::request_renewal(context.store.directory(), name.as_ref(), renew.new_key).await;
    requested.map(Json).map_err(|error| match error {
        RenewError::Off => AdminError::new(Kind::NotAllowed, error.to_string()),
        RenewError::NoSuchName(_) => AdminError::new(Kind::NoSuchObject, error.to_string()),
        RenewError::Record(error) => error.into(),
    })
}

/// Whether a setting's value is an `https` URL. One with a password is not, as settings are listed.
pub(crate) fn is_https_url(text: &str) -> bool {
    let is_https = |url: Uri| url.scheme_str() == Some("https") && url.host().is_some_and(|host| !host.is_empty());
    !text.contains('@') && text.parse().is_ok_and(is_https)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn settings_are_checked_and_decide_what_is_listed_and_renewed() {
        let (_test, context, _) = crate::testing::site().await;
        let set = async |name: &str, value: &str| {
            let (name, value) = (name.to_owned(), Some(value.to_owned()));
            let set = crate::settings::set(State(context.clone()), Body(admin_api::Setting { name, value }));
            set.await.map(drop).map_err(|error| error.kind)
        };
        let renew = async |name: &str| {
            let (name, new_key) = (Some(name.to_owned()), false);
            let renewed = renew(State(context.clone()), Body(Renew { name, new_key })).await;
            renewed.map(|names| names.0).map_err(|error| error.kind)
        };
        assert_eq!(renew("mail.example.test").await, Err(Kind::NotAllowed));
        for (name, value) in [
            ("acme.directory", "http://ca.test/dir"),
            ("acme.directory", "https://ann:secret@ca.test/"),
            ("acme.challenge", "tls-alpn-01"),
            ("acme.extra_names", "*.example.test"),
            ("acme.extra_names", " "),
        ] {
            assert_eq!(set(name, value).await, Err(Kind::Usage), "{value}");
        }
        set("acme.directory", " https://ca.test/dir\r").await.unwrap();
        set("acme.challenge", "DNS-01").await.unwrap();
        set("acme.extra_names", "IMAP.other.test. smtp.other.test")
            .await
            .unwrap();
        set("acme.skip_names", "example.test").await.unwrap();
        let listed = list(State(context.clone())).await.unwrap().0.certificates;
        let names: Vec<_> = listed.iter().map(|certificate| certificate.name.as_str()).collect();
        assert_eq!(names, ["imap.other.test", "smtp.other.test"]);
        assert_eq!(renew("IMAP.other.test").await.unwrap(), ["imap.other.test"]);
        assert_eq!(renew("mail.example.test").await, Err(Kind::NoSuchObject));
    }
}
