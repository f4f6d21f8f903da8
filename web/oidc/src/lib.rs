//! The OpenID Connect client, and the validation of bearer tokens.
