//! `trace`: what happened to messages.

use admin_api::endpoints;
use admin_api::trace::TraceSearch;

use super::Session;
use crate::cli::Trace;
use crate::{Failure, output};

impl Session {
    pub(super) async fn trace(&self, options: Trace) -> Result<(), Failure> {
        let search = TraceSearch { from: options.from };
        output::json(&self.client.send(endpoints::TRACE, &search).await?)
    }
}
