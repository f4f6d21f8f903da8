//! `everpost search`: the full-text index of a node.

use admin_api::endpoints;
use admin_api::search::SearchState;
use admin_client::Failure;
use admin_client::output::{self, octets};

use super::Session;
use crate::cli::Search;

impl Session {
    pub(super) async fn search_index(&self, command: Search) -> Result<(), Failure> {
        match command {
            Search::Status => self.search_status().await,
            Search::Rebuild => {
                let done = "the index is being rebuilt; `everpost search status` shows its progress";
                self.change(endpoints::REBUILD_SEARCH, &(), done).await
            }
        }
    }

    async fn search_status(&self) -> Result<(), Failure> {
        let status = self.client.call(endpoints::SEARCH_STATUS).await?;
        if self.json {
            return output::json(&status);
        }
        let state = match status.state {
            SearchState::Off => "off",
            SearchState::Loading => "loading",
            SearchState::Indexing => "indexing",
            SearchState::Ready => "ready",
            SearchState::DiskLow => "disk-low",
        };
        let (indexed, pending) = (status.indexed.to_string(), status.pending.to_string());
        let row = vec![state.to_owned(), indexed, pending, octets(status.bytes)];
        output::table(&["STATE", "INDEXED", "PENDING", "SIZE"], &[row], "");
        if status.state == SearchState::DiskLow {
            output::note("indexing resumes when 1 GiB of the disk is free");
        }
        Ok(())
    }
}
