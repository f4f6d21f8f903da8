//! The JSON bodies of requests and responses.

use admin_error::AdminError;
use axum::Json;
use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;

use crate::error::invalid;
use crate::request::context::Context;

pub(crate) type Answer<T> = Result<Json<T>, AdminError>;

/// A JSON request body. Unlike axum's `Json`, it ignores the content type and fails with an [`AdminError`].
pub(crate) struct Body<T>(pub(crate) T);

impl<T: DeserializeOwned> Body<T> {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, AdminError> {
        serde_json::from_slice(bytes).map(Self).map_err(invalid)
    }
}

impl<T: DeserializeOwned> FromRequest<Context> for Body<T> {
    type Rejection = Response;

    async fn from_request(request: Request, context: &Context) -> Result<Self, Response> {
        let bytes = Bytes::from_request(request, context)
            .await
            .map_err(IntoResponse::into_response)?;
        Self::parse(&bytes).map_err(IntoResponse::into_response)
    }
}

/// Shown in place of a value that can hold a secret.
pub(crate) const HIDDEN: &str = "***";
