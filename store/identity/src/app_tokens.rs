//! An app password and its account's address as one bearer token, for JMAP clients that take no password.
//!
//! Nothing is stored: the token is checked and revoked as the app password is.

use crate::secrets;

/// The token of an app password.
#[must_use]
pub fn encode(address: &str, password: &str) -> String {
    let pair = format!("{address}:{}", password.replace(' ', ""));
    format!("{PREFIX}{}", secrets::encode(pair.as_bytes()))
}

/// `ADDRESS:PASSWORD`, or `None` for another kind of token.
#[must_use]
pub fn decode(token: &str) -> Option<String> {
    String::from_utf8(secrets::decode(token.strip_prefix(PREFIX)?)?).ok()
}

const PREFIX: &str = "epapp_";
