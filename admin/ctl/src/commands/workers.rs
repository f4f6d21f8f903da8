//! `worker list`: the background workers of a node.

use admin_api::{self as api, endpoints};
use admin_client::Failure;
use admin_client::output::{self, duration};

use super::Session;

impl Session {
    pub(super) async fn workers(&self) -> Result<(), Failure> {
        let workers = self.client.call(endpoints::WORKERS).await?;
        if self.json {
            return output::json(&workers);
        }
        let ago = |millis: Option<u64>| millis.map_or_else(|| "-".to_owned(), |age| format!("{} ago", duration(age)));
        let row = |worker: &api::Worker| {
            let error = worker.last_error.as_ref();
            vec![
                worker.name.clone(),
                worker.state.clone(),
                worker.runs.to_string(),
                worker.errors.to_string(),
                ago(worker.last_run_millis),
                error.map_or_else(String::new, |text| format!("{}: {text}", ago(worker.last_error_millis))),
            ]
        };
        let headings = ["WORKER", "STATE", "RUNS", "ERRORS", "LAST RUN", "LAST ERROR"];
        output::table(&headings, &workers.iter().map(row).collect::<Vec<_>>(), "no workers");
        Ok(())
    }
}
