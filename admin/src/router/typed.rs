//! Checks each handler's types against its endpoint, then erases them so that axum's code is compiled once.

use std::fmt::Display;
use std::sync::Arc;

use admin_api::{Endpoint, Method};
use admin_error::AdminError;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Path, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use core_types::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};

/// A router that checks the types of each handler against its endpoint.
pub(super) struct Routes(pub(super) Router<Context>);

impl Routes {
    /// Compiled once for each endpoint, so it only erases the handler's type.
    pub(super) fn serve<P: ?Sized, Q, R: Serialize + 'static, Arguments, H: Serves<P, Q, R, Arguments>>(
        self,
        endpoint: Endpoint<P, Q, R>,
        handler: H,
    ) -> Self {
        let handler = BoxHandler {
            has_parameter: H::HAS_PARAMETER,
            has_body: H::HAS_BODY,
            start: Box::new(move |input| respond(handler.start(input))),
        };
        self.route(endpoint.method, &endpoint.path, handler)
    }

    fn route(self, method: Method, path: &str, handler: BoxHandler) -> Self {
        let handler = Arc::new(handler);
        let handler = move |State(context): State<Context>, request: Request| handler.call(context, request);
        let method = match method {
            Method::Get => MethodFilter::GET,
            Method::Post => MethodFilter::POST,
            Method::Put => MethodFilter::PUT,
            Method::Delete => MethodFilter::DELETE,
        };
        Self(self.0.route(path, on(method, handler)))
    }
}

/// A handler without its types.
struct BoxHandler {
    has_parameter: bool,
    has_body: bool,
    start: Box<dyn Fn(Input) -> BoxFuture<'static, Response> + Send + Sync>,
}

impl BoxHandler {
    async fn call(self: Arc<Self>, context: Context, request: Request) -> Response {
        let (mut head, body) = request.into_parts();
        let mut input = Input {
            // A request that came through `Api` brings a context with its caller.
            context: head.extensions.remove::<Context>().unwrap_or(context),
            parameter: String::new(),
            body: Bytes::new(),
        };
        if self.has_parameter {
            match Path::<String>::from_request_parts(&mut head, &()).await {
                Ok(Path(parameter)) => input.parameter = parameter,
                Err(rejection) => return rejection.into_response(),
            }
        }
        if self.has_body {
            match Bytes::from_request(Request::from_parts(head, body), &()).await {
                Ok(bytes) => input.body = bytes,
                Err(rejection) => return rejection.into_response(),
            }
        }
        (self.start)(input).await
    }
}

/// The arguments of a handler. Those that it does not take are empty.
pub(super) struct Input {
    context: Context,
    parameter: String,
    body: Bytes,
}

/// The future of a handler, or the reason why its request body is invalid.
type Started<R> = Result<BoxFuture<'static, Answer<R>>, AdminError>;

fn respond<R: Serialize + 'static>(started: Started<R>) -> BoxFuture<'static, Response> {
    Box::pin(async move {
        match started {
            Ok(answer) => answer.await.into_response(),
            Err(error) => error.into_response(),
        }
    })
}

/// A handler for an `Endpoint<P, Q, R>`. `Arguments` only keeps the four implementations apart.
#[diagnostic::on_unimplemented(
    message = "this handler does not fit `Endpoint<{P}, {Q}, {R}>`",
    note = "it takes `State`, then `Path<String>` and `Body` if the endpoint has them, and returns `Answer<{R}>`"
)]
pub(super) trait Serves<P: ?Sized, Q, R, Arguments>: Send + Sync + 'static {
    const HAS_PARAMETER: bool = false;
    const HAS_BODY: bool = false;

    fn start(&self, input: Input) -> Started<R>;
}

impl<H, F, R> Serves<(), (), R, ()> for H
where
    H: Fn(State<Context>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer<R>> + Send + 'static,
{
    fn start(&self, input: Input) -> Started<R> {
        Ok(Box::pin(self(State(input.context))))
    }
}

impl<H, F, P: ?Sized + Display, R> Serves<P, (), R, Path<()>> for H
where
    H: Fn(State<Context>, Path<String>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer<R>> + Send + 'static,
{
    const HAS_PARAMETER: bool = true;

    fn start(&self, input: Input) -> Started<R> {
        Ok(Box::pin(self(State(input.context), Path(input.parameter))))
    }
}

impl<H, F, Q: DeserializeOwned, R> Serves<(), Q, R, Body<()>> for H
where
    H: Fn(State<Context>, Body<Q>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer<R>> + Send + 'static,
{
    const HAS_BODY: bool = true;

    fn start(&self, input: Input) -> Started<R> {
        let body = Body::parse(&input.body)?;
        Ok(Box::pin(self(State(input.context), body)))
    }
}

impl<H, F, P: ?Sized + Display, Q: DeserializeOwned, R> Serves<P, Q, R, (Path<()>, Body<()>)> for H
where
    H: Fn(State<Context>, Path<String>, Body<Q>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer<R>> + Send + 'static,
{
    const HAS_PARAMETER: bool = true;
    const HAS_BODY: bool = true;

    fn start(&self, input: Input) -> Started<R> {
        let body = Body::parse(&input.body)?;
        Ok(Box::pin(self(State(input.context), Path(input.parameter), body)))
    }
}
