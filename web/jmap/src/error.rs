//! Maps failures to the errors of an object, a method call or a request (RFC 8620 3.6).

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use directory::{LookupError, RecordError};
use jmap_proto::{MethodError, SetError};
use mailstore::StoreError;
use serde_json::Value;
use state::Refusal;

/// The arguments of a method's response, or its error.
pub(crate) type Reply = Result<Value, Error>;

/// A method error, to which `?` converts the errors of the lower layers.
#[derive(Clone, Debug)]
pub(crate) struct Error(pub(crate) MethodError);

impl From<MethodError> for Error {
    fn from(error: MethodError) -> Self {
        Self(error)
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        let kind = match &error {
            StoreError::Denied | StoreError::Refused(Refusal::NeedsLevel(_)) => "forbidden",
            StoreError::Refused(Refusal::NoSuchAccount) => "accountNotFound",
            StoreError::Unavailable(_)
            | StoreError::Full
            | StoreError::BlobMissing(_)
            | StoreError::Refused(
                Refusal::NeedsMajority
                | Refusal::Held(_)
                | Refusal::Moved(_)
                | Refusal::RecordConflict(_)
                | Refusal::StateChanged,
            ) => "serverUnavailable",
            StoreError::Unknown => "serverPartialFail",
            StoreError::TooLarge(_) => "requestTooLarge",
            StoreError::Refused(_) => "serverFail",
            StoreError::Internal(_) => {
                tracing::error!(%error, "a JMAP request failed");
                return Self(MethodError::new("serverFail").describe("internal error; see the server's log"));
            }
        };
        Self(MethodError::new(kind).describe(error))
    }
}

impl From<LookupError> for Error {
    fn from(error: LookupError) -> Self {
        StoreError::from(error).into()
    }
}

impl From<RecordError> for Error {
    fn from(error: RecordError) -> Self {
        StoreError::Unavailable(error.to_string()).into()
    }
}

impl From<Error> for SetError {
    fn from(error: Error) -> Self {
        error.0.into()
    }
}

/// The error of one object in a /set.
pub(crate) fn set_error(error: StoreError) -> SetError {
    let kind = match &error {
        StoreError::TooLarge(_) => "tooLarge",
        StoreError::Refused(Refusal::OverQuota | Refusal::Limit(_)) => "overQuota",
        StoreError::Refused(Refusal::NoSuchMailbox | Refusal::NoSuchObject(_)) => "notFound",
        StoreError::Refused(Refusal::InboxStays | Refusal::InUse(_)) => "forbidden",
        StoreError::Refused(
            Refusal::AlreadyExists | Refusal::IntoItself | Refusal::BadName(_) | Refusal::Invalid(_),
        ) => "invalidProperties",
        _ => return Error::from(error).into(),
    };
    SetError::new(kind).describe(error)
}

/// The problem details (RFC 7807) of a request that failed as a whole.
#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) kind: String,
    pub(crate) detail: String,
    pub(crate) limit: Option<&'static str>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl ToString) -> Self {
        let detail = detail.to_string().chars().take(DETAIL_CHARS_MAX).collect();
        Self {
            status,
            kind: "about:blank".to_owned(),
            detail,
            limit: None,
        }
    }

    /// One of the types of RFC 8620 3.6.1.
    pub(crate) fn request(kind: &str, detail: impl ToString) -> Self {
        Self {
            kind: format!("urn:ietf:params:jmap:error:{kind}"),
            ..Self::new(StatusCode::BAD_REQUEST, detail)
        }
    }

    /// The request exceeds a limit of the session object.
    pub(crate) fn limit(name: &'static str) -> Self {
        Self {
            limit: Some(name),
            ..Self::request("limit", format!("the request exceeds {name}"))
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        let always = [
            ("type", Value::from(self.kind.as_str())),
            ("status", self.status.as_u16().into()),
            ("detail", self.detail.as_str().into()),
        ];
        always
            .into_iter()
            .chain(self.limit.map(|name| ("limit", name.into())))
            .collect()
    }
}

impl From<Error> for Problem {
    fn from(Error(MethodError { kind, description }): Error) -> Self {
        let status = match kind {
            "accountNotFound" => StatusCode::NOT_FOUND,
            "forbidden" | "accountReadOnly" => StatusCode::FORBIDDEN,
            "serverUnavailable" | "serverPartialFail" => StatusCode::SERVICE_UNAVAILABLE,
            "serverFail" => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, description.as_deref().unwrap_or(kind))
    }
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Refused(Refusal::OverQuota) => Self {
                kind: "urn:everpost:error:overQuota".to_owned(),
                ..Self::new(StatusCode::PAYLOAD_TOO_LARGE, error)
            },
            error => Error::from(error).into(),
        }
    }
}

impl From<memory::Busy> for Error {
    fn from(busy: memory::Busy) -> Self {
        Self(MethodError::new("serverUnavailable").describe(busy))
    }
}

/// Only for a request that has changed nothing, since the webmail repeats it.
impl From<memory::Busy> for Problem {
    fn from(busy: memory::Busy) -> Self {
        Self {
            kind: "urn:everpost:error:busy".to_owned(),
            ..Self::new(StatusCode::SERVICE_UNAVAILABLE, busy)
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let headers = [(header::CONTENT_TYPE, "application/problem+json")];
        (self.status, headers, self.to_json().to_string()).into_response()
    }
}

/// A detail may quote input of any length.
const DETAIL_CHARS_MAX: usize = 1000;
