//! Web logins: the authorization code flow (OpenID Connect Core 3.1) with PKCE (RFC 7636).
//!
//! The browser keeps a random cookie, from which the state, the nonce and the code verifier derive.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_types::oidc::OidcProvider;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use core_types::{Address, BoxFuture};
use ring::digest::{SHA256, digest};
use sso::{Begun, Choice, Realm, https_url};
use url::form_urlencoded;

use crate::claims::{audiences, is_issuer, text};
use crate::client::Client;
use crate::{Error, Oidc, excerpt, invalid, providers, require};

impl Oidc {
    /// The providers of a realm.
    pub async fn choices(&self, realm: Realm) -> Vec<Choice> {
        let all = providers::all(&self.directory).await.unwrap_or_default();
        let choice = |OidcProvider { name, label, .. }| Choice { name, label };
        all.into_iter()
            .filter(|provider| uses(realm, provider))
            .map(choice)
            .collect()
    }

    /// Begins a login. The provider sends the browser back to `redirect_uri`, with `?provider=NAME` appended.
    /// `force_login` asks it to authenticate the user even if it has a session.
    pub fn begin<'a>(
        &'a self,
        provider: &'a str,
        realm: Realm,
        redirect_uri: &'a str,
        force_login: bool,
    ) -> BoxFuture<'a, Result<Begun, Error>> {
        Box::pin(async move {
            let client = self.client(provider, realm).await?;
            let provider = &client.provider;
            let mut url = https_url(&Box::pin(client.metadata()).await?.authorization_endpoint)?;
            let cookie = format!(
                "{}.{}",
                provider.name,
                URL_SAFE_NO_PAD.encode(self.entropy.bytes::<32>())
            );
            // `preferred_username` and `upn` come with the profile.
            let scope = if provider.address_claim.is_some() {
                "openid email profile"
            } else {
                "openid email"
            };
            url.query_pairs_mut()
                .append_pair("response_type", "code")
                .append_pair("client_id", &provider.client_id)
                .append_pair("redirect_uri", &own_redirect_uri(redirect_uri, &provider.name))
                .append_pair("scope", scope)
                .append_pair("state", &derive(realm, &cookie, "state"))
                .append_pair("nonce", &derive(realm, &cookie, "nonce"))
                .append_pair("code_challenge", &sha256(&derive(realm, &cookie, "verifier")))
                .append_pair("code_challenge_method", "S256")
                // With `max_age`, the ID token must have `auth_time` (OpenID Connect Core 3.1.2.1).
                .extend_pairs(
                    [("prompt", "login"), ("max_age", "0")]
                        .into_iter()
                        .filter(|_| force_login),
                );
            Ok(Begun {
                url: url.into(),
                cookie,
            })
        })
    }

    /// Ends a login with the query that the browser came back with. Returns the verified address, and when the provider
    /// has authenticated its user.
    pub fn finish<'a>(
        &'a self,
        realm: Realm,
        redirect_uri: &'a str,
        cookie: &'a str,
        query: &'a str,
    ) -> BoxFuture<'a, Result<(Address, Option<u64>), Error>> {
        Box::pin(async move {
            let query = BTreeMap::from_iter(form_urlencoded::parse(query.as_bytes()).into_owned());
            let parameter = |name: &str| query.get(name).map(String::as_str);
            let is_ours = parameter("state") == Some(derive(realm, cookie, "state").as_str());
            let parts = cookie.split_once('.').filter(|_| is_ours);
            let (name, _) = parts.ok_or_else(|| invalid(sso::OTHER_BROWSER))?;
            let client = self.client(name, realm).await?;
            let is_same = parameter("provider") == Some(name)
                && parameter("iss").is_none_or(|issuer| is_issuer(&client.provider, issuer));
            require(is_same, "the response is from another provider")?;
            let code = parameter("code").ok_or_else(|| {
                let error = excerpt(parameter("error").unwrap_or_default());
                Error::Invalid(format!("the provider refused the login: {error}"))
            })?;
            Box::pin(client.redeem(code, &own_redirect_uri(redirect_uri, name), realm, cookie)).await
        })
    }

    async fn client(&self, name: &str, realm: Realm) -> Result<Arc<Client>, Error> {
        let provider = self.find(name).await?;
        if !uses(realm, &provider) {
            return Err(sso::no_such_provider(providers::PROTOCOL, name));
        }
        self.clients.of(provider)
    }
}

impl Client {
    async fn redeem(
        &self,
        code: &str,
        redirect_uri: &str,
        realm: Realm,
        cookie: &str,
    ) -> Result<(Address, Option<u64>), Error> {
        let (metadata, verifier) = (self.metadata().await?, derive(realm, cookie, "verifier"));
        let fields = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", verifier.as_str()),
        ];
        let tokens = self.post(&metadata, &metadata.token_endpoint, &fields).await?;
        let id_token = text(&tokens, "id_token").ok_or_else(|| invalid("the provider sent no ID token"))?;
        // OpenID Connect Core 3.1.3.7.
        let claims = self.verify_jwt(id_token).await?;
        let id = self.provider.client_id.as_str();
        let is_for_us = audiences(&claims).contains(&id) && text(&claims, "azp").is_none_or(|party| party == id);
        require(is_for_us, "the ID token is for another client")?;
        let is_fresh = text(&claims, "nonce") == Some(derive(realm, cookie, "nonce").as_str());
        require(is_fresh, "the ID token is from another login")?;
        let seconds = claims.get("auth_time").and_then(serde_json::Value::as_u64);
        let address = self.address(&claims, text(&tokens, "access_token")).await?;
        Ok((address, seconds.map(|seconds| seconds.saturating_mul(1000))))
    }
}

fn uses(realm: Realm, provider: &OidcProvider) -> bool {
    match realm {
        Realm::Users => provider.users,
        Realm::Administrators => provider.administrators,
    }
}

fn derive(realm: Realm, cookie: &str, purpose: &str) -> String {
    sha256(&format!("{purpose} {} {cookie}", realm as u8))
}

/// RFC 9700 4.4.2.2: with a URI for each provider, one cannot obtain the codes of another.
fn own_redirect_uri(base: &str, provider: &str) -> String {
    format!("{base}?provider={provider}")
}

fn sha256(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}
