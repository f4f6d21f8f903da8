//! `everpost alert`: tests the destinations of alerts.

use admin_api::alerts::AlertTested;
use admin_api::endpoints;
use admin_client::{Exit, Failure, output};

use super::Session;
use crate::cli::Alert;

impl Session {
    pub(super) async fn alert(&self, Alert::Test: Alert) -> Result<(), Failure> {
        let results = self.client.call(endpoints::TEST_ALERTS).await?;
        if self.json {
            output::json(&results)?;
        } else {
            let row = |result: &AlertTested| {
                let outcome = result.error.as_deref().unwrap_or("accepted");
                vec![result.destination.clone(), outcome.to_owned()]
            };
            output::table(
                &["DESTINATION", "RESULT"],
                &results.iter().map(row).collect::<Vec<_>>(),
                "",
            );
        }
        if results.iter().all(|result| result.error.is_none()) {
            return Ok(());
        }
        let text = if self.json {
            ""
        } else {
            "the test alert did not reach every destination"
        };
        Err(Failure::new(Exit::Failed, text))
    }
}
