//! Asks a node over its admin socket.

use std::path::{Path, PathBuf};
use std::time::Duration;

use admin_api::{Endpoint, Failure as ApiFailure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::UnixStream;

use crate::{Exit, Failure};

/// The name of the socket in a node's data directory.
pub const SOCKET: &str = "admin.sock";

/// A node's admin socket.
#[derive(Clone, Debug)]
pub struct Client {
    socket: PathBuf,
}

impl Client {
    /// The socket of the node with this data directory, whether it answers or not.
    #[must_use]
    pub fn of_node(data_dir: &Path) -> Self {
        Self {
            socket: data_dir.join(SOCKET),
        }
    }

    /// The socket of the node whose data directory this is; of a quickstart's directory, of the first node that answers.
    ///
    /// # Errors
    /// [`Exit::Unreachable`] when there is none; [`Exit::NotAllowed`] when this user may not open it.
    pub async fn find(dir: &Path) -> Result<Self, Failure> {
        let mut candidates = vec![dir.join(SOCKET)];
        if let Ok(entries) = std::fs::read_dir(dir) {
            let mut nodes: Vec<_> = entries.flatten().map(|entry| entry.path().join(SOCKET)).collect();
            nodes.sort();
            candidates.extend(nodes);
        }
        let mut is_denied = false;
        for socket in candidates {
            match UnixStream::connect(&socket).await {
                Ok(_) => return Ok(Self { socket }),
                Err(error) => is_denied |= error.kind() == std::io::ErrorKind::PermissionDenied,
            }
        }
        if is_denied {
            let text = format!(
                "this user may not open the admin socket in {}: run the command as root, or as the user that the node runs as",
                dir.display()
            );
            return Err(Failure::new(Exit::NotAllowed, text));
        }
        Err(Failure::new(
            Exit::Unreachable,
            format!(
                "no running node has its admin socket in {}: start the node, or specify its data directory with --dir \
                 or its configuration file with --config",
                dir.display()
            ),
        ))
    }

    /// Calls an endpoint that takes no request body.
    ///
    /// # Errors
    /// What the node answered, or [`Exit::Unreachable`].
    pub async fn call<R: DeserializeOwned>(&self, endpoint: Endpoint<(), (), R>) -> Result<R, Failure> {
        self.send(endpoint, &()).await
    }

    /// Calls an endpoint with its request body.
    ///
    /// # Errors
    /// What the node answered, or [`Exit::Unreachable`].
    pub async fn send<Q: Serialize, R: DeserializeOwned>(
        &self,
        endpoint: Endpoint<(), Q, R>,
        request: &Q,
    ) -> Result<R, Failure> {
        let mut body = serde_json::to_vec(request).map_err(|error| Failure::new(Exit::Failed, error.to_string()))?;
        // `()` stands for no body.
        if body == b"null" {
            body.clear();
        }
        decode(&self.request(endpoint, "application/json", body.into()).await?)
    }

    /// Calls an endpoint whose request or response is not JSON. Both bodies pass as they are; [`decode`] reads a JSON
    /// response.
    ///
    /// # Errors
    /// What the node answered, or [`Exit::Unreachable`].
    pub async fn send_bytes<Q, R>(&self, endpoint: Endpoint<(), Q, R>, body: Bytes) -> Result<Bytes, Failure> {
        self.request(endpoint, "application/octet-stream", body).await
    }

    async fn request<Q, R>(
        &self,
        endpoint: Endpoint<(), Q, R>,
        content_type: &str,
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        tokio::time::timeout(
            REQUEST_TIMEOUT,
            self.exchange(endpoint.method.as_str(), &endpoint.path, content_type, body),
        )
        .await
        .unwrap_or_else(|_| {
            Err(Failure::new(
                Exit::TryAgain,
                "the node did not answer in time: check `everpost status`, and run the command again",
            ))
        })
    }

    async fn exchange(&self, method: &str, path: &str, content_type: &str, body: Bytes) -> Result<Bytes, Failure> {
        let lost = |error: String| Failure::new(Exit::Unreachable, format!("{}: {error}", self.socket.display()));
        let stream = UnixStream::connect(&self.socket)
            .await
            .map_err(|error| lost(error.to_string()))?;
        let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|error| lost(error.to_string()))?;
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "localhost")
            .header("content-type", content_type)
            .body(Full::new(body))
            .map_err(|error| Failure::new(Exit::Usage, error.to_string()))?;
        let answer = async {
            // Taken in, so that the connection ends with the answer.
            let mut sender = sender;
            let response = sender
                .send_request(request)
                .await
                .map_err(|error| lost(error.to_string()))?;
            let status = response.status();
            let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX)
                .collect()
                .await
                .map_err(|error| lost(error.to_string()))?;
            Ok((status, body.to_bytes()))
        };
        let (answered, _) = tokio::join!(answer, connection);
        let (status, bytes) = answered?;
        if status.is_success() {
            return Ok(bytes);
        }
        let failure: ApiFailure = decode(&bytes)?;
        Err(Failure::new(
            Exit::of_code(failure.error.exit_code),
            failure.error.message,
        ))
    }
}

/// Reads the JSON body of a response.
///
/// # Errors
/// [`Exit::Failed`] if it is not a `T`.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body)
        .map_err(|error| Failure::new(Exit::Failed, format!("invalid response from the node: {error}")))
}

/// Octets of an answer: a list of many thousand accounts.
const ANSWER_BYTES_MAX: usize = 256 * 1024 * 1024;
/// How long an answer may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
