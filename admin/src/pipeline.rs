//! The one path of every request: authorization, version check, handler, audit.

use std::sync::Arc;

use admin_api::local::{Request, Response, Service};
use admin_api::{Caller, Description, Method};
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::header::CONTENT_TYPE;
use core_types::BoxFuture;
use mailstore::MailStore;
use percent_encoding::percent_decode_str;
use tower::ServiceExt;

use crate::auditing::{self, versions::Locks};
use crate::server::Context;
use crate::{AdminError, Kind, Node, handlers};

/// The admin API of a node.
#[derive(Clone)]
pub struct Api {
    context: Context,
    router: Router,
    locks: Locks,
}

impl Api {
    /// Builds the API. Clones are cheap.
    #[must_use]
    pub fn new(store: MailStore, node: Arc<dyn Node>) -> Self {
        let context = Context::new(store, node);
        let router = crate::router::router(context.clone());
        let locks = Locks::default();
        Self { context, router, locks }
    }

    async fn process(self, caller: Caller, request: Request) -> Result<Response, AdminError> {
        let endpoint = find(request.method.as_str(), &request.path).await?;
        let parameter = endpoint.parameter_in(&request.path).map(decode).transpose()?;
        let mut call = Call {
            context: Context { caller, ..self.context },
            endpoint,
            parameter,
            path: request.path,
            body: request.body.into(),
            version: request.version,
            locks: self.locks,
            router: self.router,
        };
        let _turn = match crate::authorize::authorize(&mut call).await {
            Ok(turn) => turn,
            Err(error) => {
                auditing::refused(&call, &error).await;
                return Err(error);
            }
        };
        Ok(auditing::run(&call).await)
    }
}

impl Service for Api {
    fn handle(&self, caller: Caller, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move {
            // In a task of its own, so that a client who leaves cannot part a change from its audit event.
            let processed = tokio::spawn(Box::pin(self.clone().process(caller, request))).await;
            let processed = processed.unwrap_or_else(|error| Err(AdminError::new(Kind::Failed, error.to_string())));
            processed.unwrap_or_else(error_response)
        })
    }
}

/// A request on its way through the API.
pub(crate) struct Call {
    pub(crate) context: Context,
    pub(crate) endpoint: &'static Description,
    /// The path parameter, decoded.
    pub(crate) parameter: Option<String>,
    /// The path, percent-encoded.
    pub(crate) path: String,
    pub(crate) body: Bytes,
    /// The version that the object must still have.
    pub(crate) version: Option<String>,
    pub(crate) locks: Locks,
    router: Router,
}

impl Call {
    /// Runs the endpoint's handler.
    pub(crate) async fn run(&self) -> Response {
        self.dispatch(self.endpoint.method, &self.path, self.body.clone()).await
    }

    /// Runs any handler for the same caller, without authorization or audit.
    pub(crate) async fn dispatch(&self, method: Method, path: &str, body: Bytes) -> Response {
        let request = axum::http::Request::builder().method(method.as_str()).uri(path);
        let request = match request.extension(self.context.clone()).body(Body::from(body)) {
            Ok(request) => request,
            Err(error) => return error_response(AdminError::new(Kind::Usage, format!("invalid path: {error}"))),
        };
        let Ok(response) = self.router.clone().oneshot(request).await;
        let (head, body) = response.into_parts();
        let is_json = head
            .headers
            .get(CONTENT_TYPE)
            .is_some_and(|value| value == "application/json");
        let body = match to_bytes(body, usize::MAX).await {
            Ok(body) if is_json || head.status.is_success() => body.into(),
            // The extractors of axum refuse in plain text.
            Ok(text) => error_response(AdminError::new(Kind::Usage, String::from_utf8_lossy(&text))).body,
            Err(error) => return error_response(AdminError::new(Kind::Failed, error.to_string())),
        };
        let status = head.status.as_u16();
        Response { status, body }
    }
}

/// The endpoint that a request line names.
pub(crate) async fn find(method: &str, path: &str) -> Result<&'static Description, AdminError> {
    let endpoints = Description::at_path(path);
    // The router would cut the path at either character, and reach another handler than the one that was authorized.
    if endpoints.is_empty() || path.contains(['?', '#']) {
        return Err(handlers::not_found().await);
    }
    let found = endpoints.into_iter().find(|found| found.method.as_str() == method);
    found.ok_or(handlers::wrong_method().await)
}

fn decode(segment: &str) -> Result<String, AdminError> {
    match percent_decode_str(segment).decode_utf8() {
        Ok(text) => Ok(text.into_owned()),
        Err(_) => Err(AdminError::new(Kind::Usage, "the path is not valid UTF-8")),
    }
}

pub(crate) fn error_response(error: AdminError) -> Response {
    Response {
        status: error.kind.status().as_u16(),
        body: serde_json::to_vec(&error.failure()).unwrap_or_default(),
    }
}
