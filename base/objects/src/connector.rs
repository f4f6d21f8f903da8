//! The HTTP client for S3, with the process's trusted roots and uplinks.
//!
//! `reqwest` opens its own sockets, so it serves only requests that the environment sends through a proxy.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use core_types::BoxFuture;
use http_body_util::BodyExt;
use hyper::Uri;
use hyper::header::{HeaderValue, USER_AGENT};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use listener::BoxStream;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use outbound::ClientTls;
use outbound::dial::{self, Traffic};
use outbound::tls::{Certificate, trusted_roots, verifying_config};
use tokio::time::timeout;

/// Of the options, it reads only whether HTTP is allowed.
#[derive(Debug)]
pub(crate) struct Connector(pub(crate) Traffic);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let failed = |source: Box<dyn Error + Send + Sync>| object_store::Error::Generic { store: "S3", source };
        let tls = verifying_config(trusted_roots()).map_err(|error| failed(error.into()))?;
        let proxied = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .https_only(options.get_config_value(&ClientConfigKey::AllowHttp).as_deref() != Some("true"))
            .http1_only()
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT)
            .build();
        let dial = Dial {
            tls: Arc::new(ClientTls::new(None).map_err(|error| failed(error.into()))?),
            traffic: self.0,
        };
        Ok(HttpClient::new(Service {
            direct: Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .build(dial),
            proxied: HttpClient::new(proxied.map_err(|error| failed(error.into()))?),
            proxies: Matcher::from_env(),
        }))
    }
}

#[derive(Debug)]
struct Service {
    direct: Client<Dial, HttpRequestBody>,
    proxied: HttpClient,
    proxies: Matcher,
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        request
            .headers_mut()
            .insert(USER_AGENT, HeaderValue::from_static(AGENT));
        if self.proxies.intercept(request.uri()).is_some() {
            return self.proxied.execute(request).await;
        }
        let exchange = async {
            let response = self.direct.request(request).await;
            let (head, body) = response.map_err(broken)?.into_parts();
            let body = body.collect().await.map_err(broken)?.to_bytes();
            Ok(HttpResponse::from_parts(head, body.into()))
        };
        let ended = timeout(REQUEST_TIMEOUT, exchange).await;
        ended.map_err(|elapsed| HttpError::new(HttpErrorKind::Timeout, io::Error::from(elapsed)))?
    }
}

fn broken(error: impl Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Request, error)
}

/// Opens the connections of the pool.
#[derive(Clone)]
struct Dial {
    tls: Arc<ClientTls>,
    traffic: Traffic,
}

impl Dial {
    async fn open(self, url: Uri) -> io::Result<Stream> {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_plain = url.scheme_str() == Some("http");
        let port = url.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
        let (mut stream, _) = dial::connect_host(host, port, self.traffic).await?;
        if !is_plain {
            let secured = self.tls.connect(stream, host, Certificate::Good).await;
            stream = secured.map_err(io::Error::other)?.stream;
        }
        Ok(Stream(TokioIo::new(stream)))
    }
}

impl tower::Service<Uri> for Dial {
    type Response = Stream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Stream>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let opening = self.clone().open(url);
        Box::pin(async { timeout(CONNECT_TIMEOUT, opening).await? })
    }
}

struct Stream(TokioIo<BoxStream>);

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

const AGENT: &str = concat!("everpost/", env!("CARGO_PKG_VERSION"));
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for a large message on a slow link.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
