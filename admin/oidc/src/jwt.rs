//! Signed tokens (RFC 7519) and the keys that verify them (RFC 7517). Only public keys are used.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::Value;

use crate::claims::{is_issuer, text};
use crate::client::Client;
use crate::{Error, invalid, require};

/// A signing key of a provider.
pub(crate) struct Key {
    id: Option<String>,
    /// Entra ID names none.
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

impl Key {
    /// The usable keys of a key set. Keycloak's also has keys for encryption.
    pub(crate) fn all_of(set: &Value) -> Vec<Self> {
        let keys = set.get("keys").and_then(Value::as_array).into_iter().flatten();
        keys.filter_map(Self::parse).take(KEYS_MAX).collect()
    }

    fn parse(jwk: &Value) -> Option<Self> {
        let part = |name: &str| Some(text(jwk, name)?.trim_end_matches('='));
        let key = match (text(jwk, "use").unwrap_or("sig"), text(jwk, "kty")?) {
            ("sig", "RSA") => DecodingKey::from_rsa_components(part("n")?, part("e")?),
            ("sig", "EC") => DecodingKey::from_ec_components(part("x")?, part("y")?),
            ("sig", "OKP") => DecodingKey::from_ed_components(part("x")?),
            _ => return None,
        };
        Some(Self {
            id: text(jwk, "kid").map(str::to_owned),
            algorithm: text(jwk, "alg").map(str::parse).transpose().ok()?,
            key: key.ok()?,
        })
    }
}

/// The issuer that a token names, unverified; `None` if it is no JWT.
pub(crate) fn named_issuer(token: &str) -> Option<String> {
    let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    text(&serde_json::from_slice(&payload).ok()?, "iss").map(str::to_owned)
}

impl Client {
    /// The claims of a token whose signature, issuer and time are right. The caller checks the audience.
    pub(crate) async fn verify_jwt(&self, token: &str) -> Result<Value, Error> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| invalid("the token is not a signed JWT"))?;
        // The library would read the system's clock.
        let mut validation = Validation::new(header.alg);
        (validation.validate_exp, validation.validate_aud) = (false, false);
        validation.required_spec_claims.clear();
        let decode = |key: &Key| {
            let fits =
                (header.kid.is_none() || header.kid == key.id) && key.algorithm.is_none_or(|own| own == header.alg);
            let decoded = fits.then(|| jsonwebtoken::decode::<Value>(token, &key.key, &validation))?;
            Some(decoded.ok()?.claims)
        };
        let mut claims = self.metadata().await?.keys.iter().find_map(decode);
        if claims.is_none() {
            // OpenID Connect Core 10.1.1: the provider may have a new key.
            claims = self.refresh().await?.keys.iter().find_map(decode);
        }
        let claims = claims.ok_or_else(|| invalid("no key of the provider has signed the token"))?;
        let is_ours = text(&claims, "iss").is_some_and(|issuer| is_issuer(&self.provider, issuer));
        require(is_ours, "the token is from another issuer")?;
        let now = f64::from(self.clock.now().seconds());
        let time = |name: &str| claims.get(name).and_then(Value::as_f64);
        require(
            time("exp").is_some_and(|end| now < end + LEEWAY_SECONDS),
            "the token has expired",
        )?;
        require(
            time("nbf").is_none_or(|start| start <= now + LEEWAY_SECONDS),
            "the token is not valid yet",
        )?;
        Ok(claims)
    }
}

/// How far the provider's clock may differ.
const LEEWAY_SECONDS: f64 = 60.0;
/// Keys of one provider. A token that names none is tried with each.
const KEYS_MAX: usize = 32;
