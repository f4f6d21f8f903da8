//! Calls the admin API within a node, with the same authorization and audit as a request from outside.

use std::borrow::Cow;
use std::sync::Arc;

use core_types::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::objects::{ObjectKind, ObjectName};
use crate::{Caller, Endpoint, Failure, FailureDetail, Method};

/// A request of an authenticated caller.
#[derive(Clone, Debug)]
pub struct Request {
    /// The HTTP method.
    pub method: Method,
    /// The path, percent-encoded.
    pub path: String,
    /// The body; empty for none.
    pub body: Vec<u8>,
    /// The version that the object must still have (`If-Match`).
    pub version: Option<String>,
    /// The id that the account in the path must still have.
    pub account_id: Option<String>,
}

impl Request {
    /// The header with [`Self::account_id`].
    pub const ACCOUNT_ID_HEADER: &'static str = "everpost-account-id";
}

/// The response to a [`Request`].
#[derive(Clone, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The endpoint's response, or a [`Failure`].
    pub body: Vec<u8>,
    /// Remarks on a success.
    pub notes: Notes,
}

/// What a caller should know about a successful request. HTTP carries it in headers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// The object was already as requested.
    pub is_unchanged: bool,
    /// A consequence that the caller may not have meant, in ASCII.
    pub warning: Option<String>,
}

impl Notes {
    /// The header that is `true` if nothing changed.
    pub const UNCHANGED_HEADER: &str = "everpost-unchanged";
    /// The header of the warning.
    pub const WARNING_HEADER: &str = "everpost-warning";
}

/// The server of the admin API.
pub trait Service: Send + Sync + 'static {
    /// Authorizes a request, carries it out and records it in the audit log.
    fn handle(&self, caller: Caller, request: Request) -> BoxFuture<'_, Response>;
}

/// The future of a call.
pub type Pending<'a, T> = BoxFuture<'a, Result<T, FailureDetail>>;

/// The admin API as one caller sees it.
#[derive(Clone)]
pub struct Client {
    service: Arc<dyn Service>,
    caller: Caller,
    version: Option<String>,
}

impl Client {
    /// A client that acts as `caller`.
    #[must_use]
    pub fn new(service: Arc<dyn Service>, caller: Caller) -> Self {
        Self {
            service,
            caller,
            version: None,
        }
    }

    /// The server that it calls.
    #[must_use]
    pub fn service(&self) -> Arc<dyn Service> {
        Arc::clone(&self.service)
    }

    /// For whom it acts.
    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The current version of an object. Ask for it before reading the values that a form shows.
    pub async fn version(&self, kind: ObjectKind, name: &str) -> Result<String, FailureDetail> {
        let name = name.to_owned();
        let object = ObjectName { kind, name };
        Ok(self.send(crate::endpoints::OBJECT_VERSION, &object).await?.version)
    }

    /// A client whose changes are refused unless their object has this version.
    #[must_use]
    pub fn if_version(&self, version: &str) -> Self {
        Self {
            version: Some(version.to_owned()),
            ..self.clone()
        }
    }

    /// Calls an endpoint that takes no request body.
    pub fn call<'a, R: DeserializeOwned + 'a>(&'a self, endpoint: Endpoint<(), (), R>) -> Pending<'a, R> {
        decoded(self.exchange(endpoint.method, endpoint.path, Ok(Vec::new())))
    }

    /// Calls an endpoint with its request body.
    pub fn send<'a, Q: Serialize, R: DeserializeOwned + 'a>(
        &'a self,
        endpoint: Endpoint<(), Q, R>,
        request: &Q,
    ) -> Pending<'a, R> {
        decoded(self.exchange(endpoint.method, endpoint.path, serde_json::to_vec(request)))
    }

    /// As [`Self::send`], but returns the response's warning instead of its body.
    pub fn send_for_warning<Q: Serialize, R>(
        &self,
        endpoint: Endpoint<(), Q, R>,
        request: &Q,
    ) -> Pending<'_, Option<String>> {
        let response = self.exchange(endpoint.method, endpoint.path, serde_json::to_vec(request));
        Box::pin(async move { Ok(response.await?.notes.warning) })
    }

    fn exchange(
        &self,
        method: Method,
        path: Cow<'static, str>,
        body: serde_json::Result<Vec<u8>>,
    ) -> Pending<'_, Response> {
        Box::pin(async move {
            let request = Request {
                method,
                path: path.into_owned(),
                body: body.map_err(failed)?,
                version: self.version.clone(),
                account_id: None,
            };
            let response = self.service.handle(self.caller.clone(), request).await;
            match response.status {
                200..300 => Ok(response),
                _ => Err(decode::<Failure>(&response.body)?.error),
            }
        })
    }
}

fn decoded<'a, R: DeserializeOwned + 'a>(response: Pending<'a, Response>) -> Pending<'a, R> {
    Box::pin(async move { decode(&response.await?.body) })
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, FailureDetail> {
    serde_json::from_slice(body).map_err(failed)
}

fn failed(error: serde_json::Error) -> FailureDetail {
    FailureDetail {
        exit_code: 1,
        kind: "failed".to_owned(),
        message: format!("invalid JSON in a call of the admin API: {error}"),
    }
}
