//! Typed requests between nodes.
//!
//! A service declares a [`Protocol`], implements [`Handler`] for it, and becomes a [`Service`](crate::Service) through
//! [`impl_service!`](crate::impl_service). Other nodes reach it with [`Protocol::call`].

use std::time::Duration;

use bytes::Bytes;
use core_types::NodeId;
use core_types::codec::{self, CodecError};
use core_types::limits::FRAME_BYTES_MAX;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::rpc::{CallError, Class, Refused, Rpc, ServiceId};

/// The messages of one service and their encoding. By default that is [`codec`].
pub trait Protocol {
    /// What a caller sends.
    type Request: Serialize + DeserializeOwned + Send + Sync;
    /// What the handler returns.
    type Response: Serialize + DeserializeOwned + Send;

    /// The id under which the handler is registered.
    const SERVICE: ServiceId;
    /// The first byte of every message.
    const VERSION: u8;
    /// The size limit of a request, without the version byte.
    const REQUEST_BYTES_MAX: u64 = FRAME_BYTES_MAX;
    /// The size limit of a response, without the version byte.
    const RESPONSE_BYTES_MAX: u64 = FRAME_BYTES_MAX;

    /// Encodes a request.
    ///
    /// # Errors
    /// It is too large.
    fn encode_request(request: &Self::Request) -> Result<Bytes, CodecError> {
        codec::encode(Self::VERSION, request, Self::REQUEST_BYTES_MAX).map(Bytes::from)
    }

    /// Decodes a request.
    ///
    /// # Errors
    /// Any [`CodecError`].
    fn decode_request(bytes: &[u8]) -> Result<Self::Request, CodecError> {
        codec::decode(Self::VERSION, bytes, Self::REQUEST_BYTES_MAX)
    }

    /// Encodes a response.
    ///
    /// # Errors
    /// It is too large.
    fn encode_response(response: &Self::Response) -> Result<Bytes, CodecError> {
        codec::encode(Self::VERSION, response, Self::RESPONSE_BYTES_MAX).map(Bytes::from)
    }

    /// Decodes a response.
    ///
    /// # Errors
    /// Any [`CodecError`].
    fn decode_response(bytes: &[u8]) -> Result<Self::Response, CodecError> {
        codec::decode(Self::VERSION, bytes, Self::RESPONSE_BYTES_MAX)
    }

    /// The second half of [`Self::call`], for a caller that sends the encoded request itself.
    ///
    /// # Errors
    /// [`RequestError`].
    fn decode_result(result: Result<Bytes, CallError>) -> Result<Self::Response, RequestError> {
        Self::decode_response(&result?).map_err(RequestError::Decode)
    }

    /// Sends a request to a node and waits for the response, like [`Rpc::call`].
    ///
    /// # Errors
    /// [`RequestError`].
    fn call(
        rpc: &dyn Rpc,
        to: NodeId,
        class: Class,
        request: &Self::Request,
        timeout: Duration,
    ) -> impl Future<Output = Result<Self::Response, RequestError>> + Send {
        async move {
            let bytes = Self::encode_request(request).map_err(RequestError::Encode)?;
            Self::decode_result(rpc.call(to, class, Self::SERVICE, bytes, timeout).await)
        }
    }
}

/// The server side of a protocol.
pub trait Handler<P: Protocol> {
    /// Answers one request.
    ///
    /// # Errors
    /// [`Refused`] reaches the caller as [`CallError::Refused`].
    fn handle(&self, from: NodeId, request: P::Request) -> impl Future<Output = Result<P::Response, Refused>> + Send;
}

/// Implements [`Service`](crate::Service) for a [`Handler`]: `impl_service!(Type, Protocol)`.
///
/// A blanket implementation would compile the handler and its codecs again in each crate that registers the service.
#[macro_export]
macro_rules! impl_service {
    ($handler:ty, $protocol:ty) => {
        const _: () = {
            use $crate::protocol::macro_support::{Bytes, NodeId, async_trait};
            use $crate::{Handler, Protocol, Refused, Service};

            #[async_trait]
            impl Service for $handler {
                async fn serve(&self, from: NodeId, request: Bytes) -> Result<Bytes, Refused> {
                    let request = <$protocol>::decode_request(&request).map_err(Refused::because)?;
                    let response = Handler::<$protocol>::handle(self, from, request).await?;
                    <$protocol>::encode_response(&response).map_err(Refused::because)
                }
            }
        };
    };
}

#[doc(hidden)]
pub mod macro_support {
    pub use async_trait::async_trait;
    pub use bytes::Bytes;
    pub use core_types::NodeId;
}

/// Why a typed request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The request cannot be encoded. Nothing was sent.
    #[error(transparent)]
    Encode(CodecError),
    /// The node has not registered the service. A version that predates the whole service answers in the same way.
    #[error("{}", Self::STARTING)]
    Starting(String),
    /// The node cannot decode the request: its version is older than the request.
    #[error("the node's version does not support the request: {0}")]
    Unknown(String),
    /// The call failed or was refused for another reason.
    #[error(transparent)]
    Call(CallError),
    /// The response cannot be decoded. The request may have been carried out.
    #[error(transparent)]
    Decode(CodecError),
}

impl RequestError {
    /// The text of [`Self::Starting`].
    pub const STARTING: &str = "it is starting";
}

impl From<CallError> for RequestError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(reason) if reason.starts_with(NO_SERVICE) => Self::Starting(reason),
            CallError::Refused(reason) if UNDECODABLE.iter().any(|text| reason.contains(text)) => Self::Unknown(reason),
            error => Self::Call(error),
        }
    }
}

/// For callers that treat all refusals alike. A message that cannot be decoded counts as refused.
impl From<RequestError> for CallError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Call(error) => error,
            RequestError::Starting(reason) | RequestError::Unknown(reason) => Self::Refused(reason),
            RequestError::Encode(CodecError::TooLarge(limit)) => Self::TooLarge(limit),
            RequestError::Encode(error) | RequestError::Decode(error) => Self::Refused(error.to_string()),
        }
    }
}

/// How the transport's refusal begins if the node lacks the service.
pub(crate) const NO_SERVICE: &str = "unsupported by node";
/// A refusal carries no code. These are the texts of [`CodecError`] in every release that may be a peer.
const UNDECODABLE: [&str; 3] = ["malformed: ", "unknown format version ", "unknown version "];

#[cfg(test)]
mod tests;
