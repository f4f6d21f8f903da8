//! Binding the sockets for mail programs and handing their connections to the servers.

use std::net::SocketAddr;
use std::sync::Arc;

use core_types::limits::{CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX};
use futures_util::future::BoxFuture;
use listener::{Connection, Limiter, Listening, ServerTls, serve_listener};
use rustix::process::{Resource, getrlimit};
use smtp::Role;
use tokio::task::JoinSet;

use cluster::{Cluster, StartError};
use config::PlainLogin;

const POP3_BUSY: &[u8] = b"-ERR [SYS/TEMP] Too many connections, try again later\r\n";

/// Binds everything that the configuration names.
pub(crate) fn bind_all<'a>(
    cluster: &'a Arc<Cluster>,
    tls: &'a Arc<ServerTls>,
    listeners: &'a mut JoinSet<()>,
) -> BoxFuture<'a, Result<(), StartError>> {
    Box::pin(async move {
        let bind = Binding {
            cluster: Arc::clone(cluster),
            tls: Arc::clone(tls),
            limiter: Limiter::new(connections_max(), CONNECTIONS_PER_ADDRESS_MAX),
        };
        let listen = &cluster.config.listen;
        let hostname: Arc<str> = cluster.config.hostname.as_str().into();
        let roles = [
            ("smtp", listen.smtp, false, Role::Relay),
            ("submission", listen.submission, false, Role::Submission),
            ("submissions", listen.submissions, true, Role::Submission),
            ("lmtp", listen.lmtp, false, Role::Lmtp),
        ];
        for (service, address, implicit_tls, role) in roles {
            let context = smtp::Context {
                store: cluster.store.clone(),
                hostname: Arc::clone(&hostname),
                role,
            };
            let serve = move |connection: Connection| smtp::serve(connection, context.clone());
            bind.serve(service, address, implicit_tls, smtp::BUSY, serve, listeners)
                .await?;
        }
        let imap = imap::Context::new(cluster.store.clone());
        for (service, address, implicit_tls) in [("imap", listen.imap, false), ("imaps", listen.imaps, true)] {
            let context = imap.clone();
            let serve = move |connection: Connection| imap::serve(connection, context.clone());
            bind.serve(service, address, implicit_tls, imap::BUSY, serve, listeners)
                .await?;
        }
        let pop3 = pop3::Context::new(cluster.store.clone(), &cluster.config.hostname);
        for (service, address, implicit_tls) in [("pop3", listen.pop3, false), ("pop3s", listen.pop3s, true)] {
            let context = pop3.clone();
            let serve = move |connection: Connection| pop3::serve(connection, context.clone());
            bind.serve(service, address, implicit_tls, POP3_BUSY, serve, listeners)
                .await?;
        }
        Ok(())
    })
}

/// [`CONNECTIONS_MAX`], or fewer where the process may not have so many files open: each connection is one, and so is each message while it is
/// written.
fn connections_max() -> usize {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let files = usize::try_from(files).unwrap_or(usize::MAX);
    CONNECTIONS_MAX.min(files - FILES_KEPT.min(files / 2))
}

/// Open files that are kept for everything but connections: blobs that are read and written, log, index, other nodes.
const FILES_KEPT: usize = 1500;

struct Binding {
    cluster: Arc<Cluster>,
    tls: Arc<ServerTls>,
    limiter: Limiter,
}

impl Binding {
    async fn serve<F: Future<Output = ()> + Send + 'static>(
        &self,
        service: &'static str,
        address: Option<SocketAddr>,
        implicit_tls: bool,
        busy: &'static [u8],
        serve: impl Fn(Connection) -> F + Send + Sync + 'static,
        listeners: &mut JoinSet<()>,
    ) -> Result<(), StartError> {
        let Some(address) = address else { return Ok(()) };
        let listener = self
            .cluster
            .network
            .listen(address)
            .await
            .map_err(|error| StartError::Bind {
                service,
                address,
                error,
            })?;
        tracing::debug!(service, %address, "listening");
        let plain_login = match self.cluster.config.plain_login {
            PlainLogin::Loopback => listener::PlainLogin::Loopback,
            PlainLogin::Never => listener::PlainLogin::Never,
            PlainLogin::Always => listener::PlainLogin::Always,
        };
        let listening = Listening {
            tls: Some(Arc::clone(&self.tls)),
            implicit_tls,
            plain_login,
        };
        listeners.spawn(serve_listener(
            listener,
            listening,
            self.limiter.listener(),
            busy,
            self.cluster.shutdown.clone(),
            serve,
        ));
        Ok(())
    }
}
