//! Administrators, tenants, applications, web sessions and second factors.

pub mod administrators;
pub mod app_tokens;
pub mod applications;
pub mod factors;
pub mod id_token_keys;
pub mod secrets;
pub mod sessions;
pub mod tenants;
pub mod webauthn;
