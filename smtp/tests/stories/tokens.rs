//! AUTH with bearer tokens. `node/tests/logins/test_single_sign_on.py` has real ones.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::Address;
use directory::{BearerTokens, Directory, LookupError};
use mailstore::testing::TestStore;
use smtp::Role;

use super::support::Setup;

const MAIL: &str = "MAIL FROM:<user1@example.test>";

/// Accepts the tokens that start with `good`.
struct Provider;

#[async_trait::async_trait]
impl BearerTokens for Provider {
    async fn is_offered(&self, _: &Directory) -> bool {
        true
    }

    async fn verify(&self, _: &Directory, _: Option<&Address>, token: &str) -> Result<Option<Address>, LookupError> {
        Ok(Address::parse("user1@example.test")
            .ok()
            .filter(|_| token.starts_with("good")))
    }
}

fn auth(token: &str) -> String {
    let message = format!("user=user1@example.test\x01auth=Bearer {token}\x01\x01");
    format!("AUTH XOAUTH2 {}", STANDARD.encode(message))
}

#[tokio::test(start_paused = true)]
async fn smtp_auth_xoauth2_junk() {
    let test = TestStore::new(1).await;
    test.store.directory().set_bearer_tokens(Arc::new(Provider));
    let mut client = Setup::new(&test, Role::Submission).greeted().await;
    let (junk, too_long, long) = (auth("junk"), auth(&"good".repeat(4000)), auth(&"good".repeat(3000)));
    client
        .script(&[
            (&junk, "334"),
            ("", "535 5.7.8"),
            (&too_long, "535 5.7.8"),
            (MAIL, "530"),
        ])
        .await;
    client.script(&[(&long, "235"), (MAIL, "250")]).await;
}
