//! The message trace.

use serde::{Deserialize, Serialize};

/// For [`crate::endpoints::TRACE`]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TraceSearch {
    /// The envelope sender.
    pub from: Option<String>,
}

/// The answer to a [`TraceSearch`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {}
