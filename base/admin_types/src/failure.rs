//! The body of a failed admin request.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Any failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Failure {
    /// What failed.
    pub error: FailureDetail,
}

/// The inside of [`Failure`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureDetail {
    /// The exit code that the command line gives: see `docs/reference/cli.md`.
    pub exit_code: u8,
    /// A word for programs, such as `no_such_object`.
    pub kind: String,
    /// A sentence for people.
    pub message: String,
}
