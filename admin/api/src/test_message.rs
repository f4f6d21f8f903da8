//! The message that tests delivery to an account.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response of [`crate::endpoints::SEND_TEST_MESSAGE`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestMessage {
    /// Its Message-ID, by which the trace finds it.
    pub message_id: String,
    /// Whether it is delivered. Otherwise it is queued, as for an account at another site.
    pub delivered: bool,
}
