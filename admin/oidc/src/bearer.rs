//! The access tokens of mail clients: a JWT is verified here (RFC 9068), any other by introspection (RFC 7662).

use async_trait::async_trait;
use core_types::Address;
use directory::{BearerTokens, Directory, LookupError};
use serde_json::Value;

use crate::claims::{audiences, has_domain, is_issuer, text};
use crate::client::{Client, Clients};
use crate::{Error, invalid, jwt, providers, require};

#[async_trait]
impl BearerTokens for Clients {
    async fn is_offered(&self, directory: &Directory) -> bool {
        providers::any_for_mail(directory).await
    }

    async fn verify(
        &self,
        directory: &Directory,
        named: Option<&Address>,
        token: &str,
    ) -> Result<Option<Address>, LookupError> {
        match self.owner(directory, named, token).await {
            Ok(address) => Ok(Some(address)),
            Err(Error::Invalid(reason)) => {
                tracing::info!(user = named.map(ToString::to_string), reason, "token refused");
                Ok(None)
            }
            Err(error) => Err(LookupError(error.to_string())),
        }
    }
}

impl Clients {
    async fn owner(&self, directory: &Directory, named: Option<&Address>, token: &str) -> Result<Address, Error> {
        let issuer = jwt::named_issuer(token);
        let mut candidates = providers::all(directory).await?;
        candidates.retain(|provider| {
            provider.mail
                && named.is_none_or(|address| has_domain(provider, address))
                && issuer.as_ref().is_none_or(|issuer| is_issuer(provider, issuer))
        });
        // A token must not be shown to the provider of another domain.
        let is_attributed = issuer.is_some() || named.is_some() || candidates.len() <= 1;
        require(is_attributed, "the client names no user, and the token no issuer")?;
        let mut failure = invalid("no provider has the token's issuer and the user's domain");
        for provider in candidates {
            match self.of(provider)?.owner(token, issuer.is_some()).await {
                Ok(address) => return Ok(address),
                Err(error) if matches!(failure, Error::Invalid(_)) => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }
}

impl Client {
    async fn owner(&self, token: &str, is_jwt: bool) -> Result<Address, Error> {
        let claims = if is_jwt {
            self.verify_jwt(token).await?
        } else {
            self.introspect(token).await?
        };
        require(
            is_access_token(&claims, is_jwt.then_some(token)),
            "the token is not a bearer access token",
        )?;
        let mut named = audiences(&claims);
        if named.is_empty() {
            named.extend(text(&claims, "client_id"));
        }
        let accepted = match self.provider.audiences.as_slice() {
            [] => std::slice::from_ref(&self.provider.client_id),
            accepted => accepted,
        };
        let is_for_us = accepted.iter().any(|audience| named.contains(&audience.as_str()));
        require(is_for_us, "the token is for another audience")?;
        self.address(&claims, Some(token)).await
    }

    async fn introspect(&self, token: &str) -> Result<Value, Error> {
        let metadata = self.metadata().await?;
        let url = metadata.introspection_endpoint.as_deref();
        let url = url.ok_or_else(|| invalid("the token is no JWT, and the provider has no introspection"))?;
        let claims = self
            .post(&metadata, url, &[("token", token), ("token_type_hint", "access_token")])
            .await?;
        require(
            claims.get("active") == Some(&Value::Bool(true)),
            "the token is not active",
        )?;
        Ok(claims)
    }
}

/// An ID token has the same signature and may have the same audience, but has no scope. A token with `cnf` is bound to
/// a key (RFC 7800), which SASL cannot prove.
fn is_access_token(claims: &Value, jwt: Option<&str>) -> bool {
    let is_typed = |jwt| {
        let kind = jsonwebtoken::decode_header(jwt).ok().and_then(|header| header.typ);
        kind.is_some_and(|kind| kind.to_ascii_lowercase().ends_with("at+jwt"))
    };
    let mut kinds = ["typ", "token_type", "token_use"]
        .into_iter()
        .filter_map(|name| text(claims, name));
    kinds.all(|kind| matches!(kind.to_ascii_lowercase().as_str(), "bearer" | "access" | "access_token"))
        && (claims.get("scope").is_some() || claims.get("scp").is_some() || jwt.is_none_or(is_typed))
        && claims.get("cnf").is_none()
}
