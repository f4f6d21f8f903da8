//! What `setting set login.scram` reports.

use admin_api::endpoints;
use admin_client::{Client, Failure, output};

/// Lists the accounts that cannot log in with SCRAM, after the line `done`.
pub(super) async fn report(client: &Client, json: bool, done: &str) -> Result<(), Failure> {
    let missing = client.call(endpoints::WITHOUT_VERIFIER).await?;
    if json {
        return output::json(&serde_json::json!({ "done": true, "without_verifier": missing }));
    }
    output::line(done);
    let rows = Vec::from_iter(missing.iter().map(|address| vec![address.clone()]));
    output::table(&["WITHOUT A VERIFIER"], &rows, "every account has a verifier");
    if !missing.is_empty() {
        output::note(
            "SCRAM logins of these accounts fail until they have logged in with PLAIN or LOGIN, or their password \
             is set with `everpost account passwd`",
        );
    }
    Ok(())
}
