//! Binding the sockets for clients and handing their connections to the servers.

pub(crate) mod holder;
mod traffic;

use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;

use core_types::BoxFuture;
use core_types::limits::{CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX};
use listener::{Connection, Limiter, Listening, ProxyListener, ServerTls, serve_listener};
use management::{Backend, Edges};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use smtp::Role;
use tokio::net::{TcpListener, TcpSocket, UnixListener, UnixStream};
use tokio::task::JoinSet;

use cluster::environment::AnyListener;
use cluster::{Cluster, StartError};
use config::PlainLogin;

use self::traffic::CountingListener;

const POP3_BUSY: &[u8] = b"-ERR [SYS/TEMP] Too many connections, try again later\r\n";

/// The service and the limiter of each listener.
type Limiters = Vec<(&'static str, Limiter)>;

/// Binds everything that the configuration names.
pub(crate) fn bind_all<'a>(
    backend: &'a Backend,
    tls: &'a Arc<ServerTls>,
    smtp: smtp::Context,
    self_service: Option<axum::Router>,
    listeners: &'a mut JoinSet<()>,
) -> BoxFuture<'a, Result<Limiters, StartError>> {
    Box::pin(async move {
        let (cluster, search) = (&backend.cluster, &backend.search);
        let mut bind = Binding {
            edges: Arc::clone(&backend.edges),
            cluster: Arc::clone(cluster),
            tls: Arc::clone(tls),
            limiter: Limiter::new(connections_max(), CONNECTIONS_PER_ADDRESS_MAX),
            bound: Vec::new(),
        };
        let roles = [
            ("smtp", false, Role::Relay),
            ("submission", false, Role::Submission),
            ("submissions", true, Role::Submission),
            ("lmtp", false, Role::Lmtp),
        ];
        for (service, implicit_tls, role) in roles {
            let context = smtp::Context {
                role,
                known_clients: smtp::KnownClients::default(),
                ..smtp.clone()
            };
            let serve = move |connection: Connection| smtp::serve(connection, context.clone());
            bind.serve(service, implicit_tls, smtp::BUSY, serve, listeners).await?;
        }
        let imap = imap::Context::new(cluster.store.clone()).with_search(search.clone());
        for (service, implicit_tls) in [("imap", false), ("imaps", true)] {
            let context = imap.clone();
            let serve = move |connection: Connection| imap::serve(connection, context.clone());
            bind.serve(service, implicit_tls, imap::BUSY, serve, listeners).await?;
        }
        let pop3 = pop3::Context::new(cluster.store.clone(), &cluster.config.hostname);
        for (service, implicit_tls) in [("pop3", false), ("pop3s", true)] {
            let context = pop3.clone();
            let serve = move |connection: Connection| pop3::serve(connection, context.clone());
            bind.serve(service, implicit_tls, POP3_BUSY, serve, listeners).await?;
        }
        let context = managesieve::Context::new(cluster.store.clone(), cluster.log.pool());
        let serve = move |connection: Connection| managesieve::serve(connection, context.clone());
        bind.serve("managesieve", false, managesieve::BUSY, serve, listeners)
            .await?;
        let context = web_context(cluster);
        let mut https = web::https_router(context.clone());
        if let Some(pages) = self_service {
            https = https.merge(pages);
        }
        let (proxies, http) = (http_proxies(&cluster.config), web::http_router(context.clone()));
        let proxied = proxies.only(https.clone(), http.clone());
        let https = proxies.in_front_of(web::with_hsts(https, context.directory, Arc::clone(tls)));
        let routers = [
            ("https", true, https),
            ("http", false, http),
            ("proxied", false, proxied),
        ];
        for (service, implicit_tls, router) in routers {
            let budget = cluster.request_memory.clone();
            let serve = move |connection: Connection| web::serve(connection, router.clone(), &budget);
            bind.serve(service, implicit_tls, web::BUSY, serve, listeners).await?;
        }
        Ok(bind.bound)
    })
}

pub(crate) fn http_proxies(config: &config::Config) -> web::Proxies {
    web::Proxies {
        networks: config.listen.http_proxies.clone(),
        writes_forwarded: config.listen.forwarded_header == config::ForwardedHeader::Forwarded,
    }
}

pub(crate) fn web_context(cluster: &Cluster) -> web::Context {
    let listen = &cluster.config.listen;
    web::Context {
        directory: cluster.store.directory().clone(),
        ports: Arc::new(listen.public_ports()),
        is_localhost: cluster.config.is_localhost(),
    }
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
/// A browser opens up to six connections, and an office has one address.
const HTTPS_CONNECTIONS_PER_ADDRESS_MAX: usize = 2000;

struct Binding {
    edges: Arc<Edges>,
    cluster: Arc<Cluster>,
    tls: Arc<ServerTls>,
    limiter: Limiter,
    bound: Limiters,
}

impl Binding {
    async fn serve<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        service: &'static str,
        implicit_tls: bool,
        busy: &'static [u8],
        serve: impl Fn(Connection) -> F + Clone + Send + Sync + 'static,
        listeners: &mut JoinSet<()>,
    ) -> Result<(), StartError> {
        let plain_login = match self.cluster.config.plain_login {
            PlainLogin::Loopback => listener::PlainLogin::Loopback,
            PlainLogin::Never => listener::PlainLogin::Never,
            PlainLogin::Always => listener::PlainLogin::Always,
        };
        let addresses = Vec::from_iter(self.cluster.config.listen.addresses(service));
        for &address in &addresses {
            let Some(listener) = bind(&self.cluster, service, address).await? else {
                continue;
            };
            // One proxy may pass on mail by TCP and web requests by HTTP.
            let proxies = self.cluster.config.listen.proxies.clone();
            let listener = ProxyListener::new(listener, move |peer| service != "proxied" && proxies.contains(peer));
            let has_tls = !self.cluster.config.listen.is_starttls_off(service, address);
            let listening = Listening {
                tls: has_tls.then(|| Arc::clone(&self.tls)),
                implicit_tls,
                plain_login,
            };
            let limiter = self.add_limiter(service);
            listeners.spawn(serve_listener(
                listener,
                listening,
                limiter,
                busy,
                self.cluster.shutdown.clone(),
                serve.clone(),
            ));
        }
        // A service that is bound to loopback only is not meant for other machines.
        if addresses.iter().any(|address| !address.ip().is_loopback())
            && let Some(forwarded) = self.edges.listen(service)
        {
            let listening = Listening {
                tls: Some(Arc::clone(&self.tls)),
                implicit_tls,
                plain_login: listener::PlainLogin::Never,
            };
            let serve = move |connection| -> BoxFuture<'static, ()> {
                Box::pin(directory::with_untrusted_address(serve(connection)))
            };
            let (limiter, shutdown) = (self.add_limiter(service), self.cluster.shutdown.clone());
            listeners.spawn(serve_listener(forwarded, listening, limiter, busy, shutdown, serve));
        }
        Ok(())
    }

    fn add_limiter(&mut self, service: &'static str) -> Limiter {
        let limiter = self.limiter.listener();
        let limiter = match service {
            "smtp" | "lmtp" | "http" => limiter,
            "https" | "proxied" => limiter.with_logins().raised_to(HTTPS_CONNECTIONS_PER_ADDRESS_MAX),
            _ => limiter.with_logins(),
        };
        self.bound.push((service, limiter.clone()));
        limiter
    }
}

/// `None` for the IPv6 half of a pair on a machine without IPv6.
pub(crate) async fn bind(
    cluster: &Cluster,
    service: &'static str,
    address: SocketAddr,
) -> Result<Option<AnyListener>, StartError> {
    let bound = if cluster.config.listen.is_ipv6_only(address) {
        match bind_ipv6_only(address) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) => {
                tracing::info!(service, %address, "not listening: this machine has no IPv6");
                return Ok(None);
            }
            bound => bound.map(|listener| Box::new(listener) as AnyListener),
        }
    } else {
        cluster.network.listen(address).await
    };
    let listener = bound.map_err(|error| StartError::Bind {
        service,
        address,
        error: with_cure(error, service),
    })?;
    tracing::debug!(service, %address, "listening");
    if cluster.config.uplinks.is_empty() {
        return Ok(Some(listener));
    }
    let uplinks = Arc::clone(&cluster.uplinks);
    Ok(Some(Box::new(CountingListener { listener, uplinks })))
}

/// Replaces only a socket on which nobody listens.
pub(crate) async fn bind_unix(path: &Path, mode: u32) -> io::Result<UnixListener> {
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    if is_socket && UnixStream::connect(path).await.is_err_and(is_refused) {
        std::fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
    Ok(listener)
}

fn bind_ipv6_only(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    socket2::SockRef::from(&socket).set_only_v6(true)?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    let listener = socket.listen(BACKLOG.into())?;
    listener::tcp::prepare(&listener)?;
    Ok(listener)
}

/// Room for the clients that reconnect at once after a restart. Linux caps it at `net.core.somaxconn`.
pub(crate) const BACKLOG: u16 = 4096;

fn with_cure(error: io::Error, service: &str) -> io::Error {
    let cure = match error.kind() {
        io::ErrorKind::AddrInUse => "stop the program that uses it (`ss -ltnp`)",
        io::ErrorKind::PermissionDenied => "grant CAP_NET_BIND_SERVICE for ports below 1024",
        io::ErrorKind::AddrNotAvailable => "add the address to an interface of this machine",
        _ => return error,
    };
    io::Error::new(error.kind(), format!("{error}: {cure}, or change listen.{service}"))
}
