//! Administrators, tenants, API tokens, web sessions and second factors.

pub mod administrators;
pub mod app_tokens;
pub mod factors;
pub mod secrets;
pub mod sessions;
pub mod tenants;
pub mod tokens;
pub mod webauthn;
