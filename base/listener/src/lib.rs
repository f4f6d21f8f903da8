//! Client connections as the servers see them.
//!
//! A server is handed a [`Connection`] and does not know whether a socket, a TLS session or a simulation is behind it.
//!
//! Not here: any protocol; the addresses to listen on (`node` binds them and hands in [`Listener`]s).

mod binding;
mod fingerprint;
mod handshake;
mod limiter;
mod listener;
mod output;
pub mod pem;
mod probes;
mod proxy;
mod shutdown;
mod stream;
pub mod tcp;
mod tls;

pub use binding::channel_bindings;
pub use fingerprint::Fingerprint;
pub use limiter::{Limiter, Permit};
pub use listener::{Listener, serve_listener};
pub use output::{Output, OutputError};
pub use probes::{ProbeSource, Probes};
pub use proxy::{LOCAL_PROXY_HEADER, ProxyListener, client_behind};
pub use shutdown::{Shutdown, Stopper};
pub use stream::{BoxStream, Connection, Listening, PlainLogin, Stream};
pub use tls::{CertificateInfo, LoadError, ServerCertificate, ServerTls, TlsError};
