//! What can go wrong with a request, and the one table that maps it to HTTP and to exit codes.

mod conversions;

use admin_types::{Failure, FailureDetail};
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

/// Why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct AdminError {
    /// The kind.
    pub kind: Kind,
    /// A sentence for people.
    pub message: String,
}

/// Kinds of failure; each has its HTTP status and exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The request is malformed.
    Usage,
    /// There is no such object.
    NoSuchObject,
    /// The cluster, or a majority of it, cannot be reached.
    Unreachable,
    /// The object exists already, or a quota would be passed.
    Exists,
    /// The object is not in the state that the request expects.
    Conflict,
    /// The outcome is not known, or it may work later.
    TryAgain,
    /// It is not allowed as things stand.
    NotAllowed,
    /// A server, target or feature that the request names cannot be used.
    Unusable,
    /// The node failed.
    Failed,
}

impl Kind {
    fn row(self) -> (StatusCode, u8, &'static str) {
        match self {
            Self::Usage => (StatusCode::BAD_REQUEST, 2, "usage"),
            Self::NoSuchObject => (StatusCode::NOT_FOUND, 67, "no_such_object"),
            Self::Unreachable => (StatusCode::SERVICE_UNAVAILABLE, 69, "unreachable"),
            Self::Exists => (StatusCode::CONFLICT, 73, "exists"),
            Self::Conflict => (StatusCode::CONFLICT, 75, "conflict"),
            Self::TryAgain => (StatusCode::SERVICE_UNAVAILABLE, 75, "try_again"),
            Self::NotAllowed => (StatusCode::FORBIDDEN, 77, "not_allowed"),
            Self::Unusable => (StatusCode::UNPROCESSABLE_ENTITY, 1, "failed"),
            Self::Failed => (StatusCode::INTERNAL_SERVER_ERROR, 1, "failed"),
        }
    }

    /// The HTTP status.
    #[must_use]
    pub fn status(self) -> StatusCode {
        self.row().0
    }

    /// The exit code of the command line.
    #[must_use]
    pub fn exit_code(self) -> u8 {
        self.row().1
    }
}

impl AdminError {
    /// A failure with its sentence.
    #[must_use]
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
        }
    }

    /// The body of the answer.
    #[must_use]
    pub fn failure(&self) -> Failure {
        let (_, exit_code, kind) = self.kind.row();
        Failure {
            error: FailureDetail {
                exit_code,
                kind: kind.to_owned(),
                message: self.message.clone(),
            },
        }
    }
}

impl IntoResponse for AdminError {
    fn into_response(self) -> Response {
        (self.kind.status(), Json(self.failure())).into_response()
    }
}
