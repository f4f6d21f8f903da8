//! The real environment of a node: the operating system's sockets, the data directory and the index.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use core_types::{BlockingPool, KvEngine, KvError, limits};
use listener::tcp::{self, TcpOptions};
use listener::{BoxStream, ProbeSource, Probes};
use parking_lot::Mutex;
use platform::{LockError, RealDisk, SystemClock, SystemEntropy, TokioPool};
use pnet_datalink::NetworkInterface;
use raft::index::{Quarantined, RedbEngine, SledEngine, Values, WriteBack, quarantine};
use relay::{Dns, Outbound};
use tokio::time::Instant;
use transport::{Resolver, Socket, SystemResolver};

use admin_client::Exit;
use cluster::StartError;
use cluster::environment::{AnyListener, Environment, Network, Tuning};
use config::{Config, IndexEngine};

use crate::keys;
use crate::warm_pool::WarmPool;

/// The sockets of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemNetwork;

#[async_trait]
impl Network for SystemNetwork {
    fn cluster_socket(&self, address: SocketAddr) -> io::Result<Socket> {
        let socket = std::net::UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        Ok(Socket::Std(socket))
    }

    fn uplink_socket(&self, address: SocketAddr, device: Option<&str>) -> io::Result<Socket> {
        source_of(address.ip(), device).udp(address.port()).map(Socket::Std)
    }

    async fn listen(&self, address: SocketAddr) -> io::Result<AnyListener> {
        let listener = tokio::net::TcpListener::bind(address).await?;
        socket2::SockRef::from(&listener).listen(crate::listen::BACKLOG.into())?;
        tcp::prepare(&listener)?;
        Ok(Box::new(listener))
    }

    async fn connect_probe(&self, address: SocketAddr, probes: &Probes) -> io::Result<(BoxStream, ProbeSource)> {
        let socket = match address {
            SocketAddr::V4(_) => tokio::net::TcpSocket::new_v4()?,
            SocketAddr::V6(_) => tokio::net::TcpSocket::new_v6()?,
        };
        let mut source = address;
        source.set_port(0);
        socket.bind(source)?;
        socket.set_nodelay(true)?;

        let source = probes.register(socket.local_addr()?);
        Ok((Box::new(socket.connect(address).await?), source))
    }

    fn resolver(&self) -> Arc<dyn Resolver> {
        Arc::new(SystemResolver)
    }

    fn outbound(&self) -> Arc<dyn Outbound> {
        Arc::new(Self)
    }

    fn uplink_outbound(&self, source: IpAddr, device: Option<&str>) -> Arc<dyn Outbound> {
        Arc::new(Bound(source_of(source, device)))
    }

    fn dns(&self, servers: &[SocketAddr]) -> io::Result<Arc<dyn Dns>> {
        Ok(Arc::new(dns::Resolver::new(servers)?))
    }

    fn local_addresses(&self) -> Vec<IpAddr> {
        let interfaces = pnet_datalink::interfaces().into_iter();
        let all = interfaces
            .flat_map(|interface| interface.ips)
            .map(|network| network.ip());
        all.filter(|address| !matches!(address, IpAddr::V6(address) if address.is_unicast_link_local()))
            .collect()
    }

    fn validating_dns(&self, servers: &[SocketAddr], dnssec: dns::Dnssec) -> io::Result<Arc<dyn Dns>> {
        Ok(Arc::new(dns::Resolver::with_dnssec(servers, dnssec)?))
    }

    fn uplink_dns(
        &self,
        servers: &[SocketAddr],
        dnssec: dns::Dnssec,
        source: IpAddr,
        device: Option<&str>,
        traffic: &dns::TrafficCounter,
    ) -> io::Result<Arc<dyn Dns>> {
        let source = dns::Source {
            traffic: traffic.clone(),
            ..source_of(source, device)
        };
        Ok(Arc::new(dns::Resolver::with_source(servers, dnssec, Some(&source))?))
    }

    fn recursor(&self, root_hints: &[IpAddr]) -> Option<Arc<dyn dns::Recursion>> {
        Some(Arc::new(dns::Recursor::new(root_hints, None)))
    }

    fn uplink_recursor(
        &self,
        root_hints: &[IpAddr],
        source: IpAddr,
        device: Option<&str>,
        traffic: &dns::TrafficCounter,
    ) -> Option<Arc<dyn dns::Recursion>> {
        let source = dns::Source {
            traffic: traffic.clone(),
            ..source_of(source, device)
        };
        Some(Arc::new(dns::Recursor::new(root_hints, Some(source))))
    }

    fn name_servers(&self, configured: &[SocketAddr]) -> Vec<SocketAddr> {
        match configured {
            [] => dns::system_servers(),
            _ => configured.to_vec(),
        }
    }

    fn is_on_link(&self, address: IpAddr) -> bool {
        interfaces()
            .iter()
            .flat_map(|interface| &interface.ips)
            .any(|subnet| subnet.contains(address))
    }

    fn router(&self, source: IpAddr, device: Option<&str>) -> Option<IpAddr> {
        let uplink = config::Uplink {
            name: String::new(),
            listen: SocketAddr::new(source, 0),
            device: device.map(str::to_owned),
            advertised: None,
            metered: false,
            hostname: None,
            gateway: None,
            dns: Vec::new(),
            floating: None,
        };
        routing_tables()?.line(&uplink)?.gateway
    }

    fn is_system_route(&self, to: IpAddr, source: IpAddr, device: Option<&str>) -> bool {
        // Connecting a UDP socket chooses its address, and sends nothing.
        let chosen = |source: dns::Source| {
            let socket = source.udp(0).ok()?;
            socket.connect((to, DISCARD_PORT)).ok()?;
            Some(socket.local_addr().ok()?.ip())
        };
        let any = if to.is_ipv6() {
            IpAddr::from([0_u16; 8])
        } else {
            IpAddr::from([0_u8; 4])
        };
        let Some(system) = chosen(source_of(any, None)) else {
            return false;
        };
        if source.is_ipv6() == to.is_ipv6() {
            return chosen(source_of(source, device)) == Some(system);
        }
        interfaces().iter().any(|interface| {
            let has = |address: IpAddr| interface.ips.iter().any(|network| network.ip() == address);
            has(system) && (has(source) || device == Some(&interface.name))
        })
    }
}

/// The network interfaces, at most a second old. Each DNS query needs them.
pub(crate) fn interfaces() -> Arc<[NetworkInterface]> {
    static CACHE: Mutex<Option<(Instant, Arc<[NetworkInterface]>)>> = Mutex::new(None);
    let mut cache = CACHE.lock();
    cache.take_if(|(at, _)| at.elapsed() >= Duration::from_secs(1));
    Arc::clone(
        &cache
            .get_or_insert_with(|| (Instant::now(), pnet_datalink::interfaces().into()))
            .1,
    )
}

/// The routing tables, at most a second old.
fn routing_tables() -> Option<Arc<routing::Host>> {
    static CACHE: Mutex<Option<(Instant, Option<Arc<routing::Host>>)>> = Mutex::new(None);
    let mut cache = CACHE.lock();
    cache.take_if(|(at, _)| at.elapsed() >= Duration::from_secs(1));
    let (_, host) = cache.get_or_insert_with(|| (Instant::now(), routing::Host::read().ok().map(Arc::new)));
    host.clone()
}

fn source_of(address: IpAddr, device: Option<&str>) -> dns::Source {
    let device = device.map(str::to_owned);
    dns::Source {
        address,
        device,
        traffic: dns::TrafficCounter::default(),
    }
}

#[async_trait]
impl Outbound for SystemNetwork {
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream> {
        self.connect_with(address, TcpOptions::default()).await
    }

    async fn connect_with(&self, address: SocketAddr, options: TcpOptions) -> io::Result<BoxStream> {
        Ok(Box::new(tcp::connect(address, options).await?))
    }
}

/// Connections that leave by one uplink.
struct Bound(dns::Source);

#[async_trait]
impl Outbound for Bound {
    async fn connect(&self, address: SocketAddr) -> io::Result<BoxStream> {
        self.connect_with(address, TcpOptions::default()).await
    }

    async fn connect_with(&self, address: SocketAddr, options: TcpOptions) -> io::Result<BoxStream> {
        Ok(Box::new(tcp::connect_from(self.0.tcp()?, address, options).await?))
    }
}

/// Opens the environment of this computer. Needs a multi-threaded tokio runtime.
///
/// # Errors
/// [`StartError`] when the data directory is held by another process, or the index cannot be opened.
pub(crate) async fn open(config: &Config) -> Result<Environment, StartError> {
    let key = keys::load(config).map_err(StartError::Configuration)?;
    let disk = Arc::new(open_data_dir(&config.data_dir).await?);
    let plaintext = keys::open_disk(config, disk.clone(), key.as_ref()).map_err(StartError::Configuration)?;
    if let Some(key) = &key {
        tracing::info!(key_id = key.id(), "the data directory is encrypted");
    }
    // Without an identity the path may be a typo, and the start fails anyway.
    if disk.root().join(cluster::files::IDENTITY).exists()
        && let Err(error) = disk.make_private()
    {
        let data_dir = disk.root().display();
        tracing::warn!(%data_dir, %error, "other users can list the data directory; give the node its own, with mode 0700");
    }
    let pool = Arc::new(WarmPool::new(TokioPool::new(tokio::runtime::Handle::current())));
    let directory = disk.root().join("index");
    let caches = config.cache_sizes();
    let timeout = index_timeout(&directory);
    let values = keys::index_values(key);
    let engine = open_index(&directory, config.index_engine, caches.index, values, &*pool, timeout).await?;
    let engine = WriteBack::start(engine, pool.clone(), caches.index_flush);
    engine.check_space_on(disk);
    let environment = Environment {
        disk: plaintext,
        pool,
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy),
        engine,
        network: Arc::new(SystemNetwork),
        tuning: Tuning::default(),
    };
    #[cfg(feature = "failpoints")]
    let environment = crate::failpoints::arm(environment, &config.data_dir)?;
    Ok(environment)
}

/// Opens the data directory. After a kill -9 the last thread of the dead process may hold the lock a moment longer than
/// the process is seen: so the lock is tried for a while.
async fn open_data_dir(data_dir: &Path) -> Result<RealDisk, LockError> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match RealDisk::open(data_dir) {
            Err(LockError::InUse(_)) if Instant::now() < deadline => {
                tokio::time::sleep(LOCK_POLL).await;
            }
            opened => return opened,
        }
    }
}

/// Opens the index, and gives one up that does not come to an end with it: on what a damaged one holds, sled may wait or
/// loop for ever. That it is only slow is possible, too, and costs the time to make the index anew.
async fn open_index(
    directory: &Path,
    engine: IndexEngine,
    cache_bytes: u64,
    values: Values,
    pool: &dyn BlockingPool,
    timeout: Duration,
) -> Result<Arc<dyn KvEngine>, StartError> {
    let failed = |error: KvError| StartError::Storage("index", error.to_string());
    let (sender, opened) = tokio::sync::oneshot::channel();
    let path = directory.to_owned();
    pool.execute(Box::new(move || {
        let _ = sender.send(open_engine(&path, engine, cache_bytes, &values));
    }));
    let Ok(opened) = tokio::time::timeout(timeout, opened).await else {
        let reason = format!("it was not opened within {} s", timeout.as_secs());
        let aside = quarantine(directory, reason).map_err(failed)?;
        return Err(StartError::IndexStuck(aside.reason));
    };
    let ended = |_| StartError::Storage("index", "the thread that opened it ended".to_owned());
    let (engine, aside) = opened.map_err(ended)?.map_err(failed)?;
    if let Some(aside) = aside {
        tracing::error!(path = %aside.directory.display(), reason = aside.reason, "the index was corrupt and is being rebuilt");
    }
    Ok(engine)
}

/// Blocks.
fn open_engine(
    directory: &Path,
    engine: IndexEngine,
    cache_bytes: u64,
    values: &Values,
) -> Result<(Arc<dyn KvEngine>, Option<Quarantined>), KvError> {
    match engine {
        IndexEngine::Sled => {
            let boot_id = std::fs::read_to_string(BOOT_ID).unwrap_or_default();
            let boot_id = Some(boot_id.trim()).filter(|id| !id.is_empty());
            let (engine, aside) = SledEngine::open_with(directory, cache_bytes, boot_id, values)?;
            engine.watch(end_process)?;
            Ok((Arc::new(engine), aside))
        }
        IndexEngine::Redb => {
            let (engine, aside) = RedbEngine::open_with(directory, cache_bytes, values)?;
            Ok((Arc::new(engine), aside))
        }
    }
}

/// Ends the process from a thread that is none of the runtime's, which has none left that could stop the node: its other
/// threads hang with the index. The next start makes the index anew where it is damaged.
fn end_process(reason: &str) {
    tracing::error!(
        reason,
        "the index is unresponsive and blocks the node; the process exits"
    );
    std::process::exit(Exit::Failed as i32);
}

/// How long an index of this size may take to be opened. It is read as a whole after a power failure.
fn index_timeout(directory: &Path) -> Duration {
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let bytes: u64 = files.map(|file| file.metadata().map_or(0, |about| about.len())).sum();
    limits::INDEX_OPEN_TIME + Duration::from_secs(bytes / limits::INDEX_OPEN_BYTES_PER_SECOND)
}

const DISCARD_PORT: u16 = 9;
/// Where Linux keeps a random id of the present boot. Without it every unclean start verifies the index.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// How long the lock of the data directory is waited for.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two attempts at the lock.
const LOCK_POLL: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_index_that_is_never_opened_is_set_aside() {
        let data_dir = tempfile::tempdir().unwrap();
        let directory = data_dir.path().join("index");
        std::fs::create_dir(&directory).unwrap();
        // Whoever opens it waits for a writer, for ever.
        let pipe = directory.join("conf");
        let mode = rustix::fs::Mode::RUSR | rustix::fs::Mode::WUSR;
        rustix::fs::mknodat(rustix::fs::CWD, &pipe, rustix::fs::FileType::Fifo, mode, 0).unwrap();
        let pool = TokioPool::new(tokio::runtime::Handle::current());
        let open = |timeout| {
            open_index(
                &directory,
                IndexEngine::Sled,
                1 << 20,
                Values::default(),
                &pool,
                timeout,
            )
        };
        // Long enough for the thread to reach the pipe on a busy machine.
        let stuck = open(Duration::from_secs(5)).await.err();
        assert!(matches!(stuck, Some(StartError::IndexStuck(_))), "{stuck:?}");
        assert!(data_dir.path().join("index.damaged-1/conf").exists());
        assert!(!directory.exists());
        // The next start makes it anew.
        open(Duration::from_secs(60)).await.unwrap();
        // The thread that waits would keep the runtime from ending.
        // Opening the pipe for both directions does not block if that thread never got there.
        let _ = std::fs::File::options()
            .read(true)
            .write(true)
            .open(data_dir.path().join("index.damaged-1/conf"));
    }

    #[test]
    fn a_large_index_may_take_longer() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(index_timeout(directory.path()), limits::INDEX_OPEN_TIME);
        let db = std::fs::File::create(directory.path().join("db")).unwrap();
        db.set_len(10 * limits::INDEX_OPEN_BYTES_PER_SECOND).unwrap();
        assert_eq!(
            index_timeout(directory.path()),
            limits::INDEX_OPEN_TIME + Duration::from_secs(10)
        );
    }
}
