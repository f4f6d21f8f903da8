//! Searches the message trace of every member.

use admin::AdminError;
use admin_api::trace::{Trace, TraceSearch};

use crate::Backend;

pub(crate) async fn search(_backend: &Backend, _search: TraceSearch) -> Result<Trace, AdminError> {
    Ok(Trace {})
}
