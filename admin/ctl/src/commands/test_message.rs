//! `test-message`

use admin_api::endpoints;
use admin_client::{Failure, output};

use super::Session;

impl Session {
    pub(super) async fn test_message(&self, address: &str) -> Result<(), Failure> {
        let sent = self.client.call(endpoints::SEND_TEST_MESSAGE.at(address)).await?;
        if self.json {
            return output::json(&sent);
        }
        let outcome = if sent.delivered { "delivered" } else { "queued" };
        output::line(&format!(
            "{outcome}: see `everpost trace --message-id {}`",
            sent.message_id
        ));
        Ok(())
    }
}
