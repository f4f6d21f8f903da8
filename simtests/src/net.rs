//! turmoil's network as a node sees it: QUIC over its UDP, clients over its TCP.
//!
//! Cuts, loss, duplication, delay and reordering are made here, datagram by datagram, from the seed: turmoil's own fail rate
//! clears everything in flight on a link. Clients are not cut off: what they find is the other nodes' trouble.

pub mod connections;
pub mod internet;
pub mod line;
pub mod listeners;

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use async_trait::async_trait;
use cluster::environment::{AnyListener, Network};
use core_types::Entropy;
use futures_util::FutureExt;
use listener::{BoxStream, ProbeSource, Probes};
use oracle::schedule::{Fault, Link};
use parking_lot::{Mutex, MutexGuard};
use platform::SeededEntropy;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use relay::{Dns, Dnssec, Outbound};
use tokio::sync::mpsc;
use transport::{Resolver, Socket, Tuning};

use crate::outside::{Outside, Way};
use crate::trace::Trace;
use connections::Connections;
use internet::{Datagram, Internet, Route, Traffic, site_of};
use line::Line;
use listeners::{Breakage, Loopback, SimListener};

/// Octets of a datagram. Larger ones make a run faster, and are as good a test.
const MTU: u16 = 4000;
/// The longest queue before a link of limited bandwidth.
const QUEUE_MAX: Duration = Duration::from_millis(100);
/// The resolver of nodes whose outside world is behind lines.
const PUBLIC_RESOLVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 53)), 53);

/// The state of the network between the nodes: the faults that last just now. Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Weather(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    faults: Vec<Fault>,
    /// Machines by their addresses.
    machines: BTreeMap<IpAddr, u64>,
    /// Lines between sites by the sockets that are behind them.
    lines: BTreeMap<SocketAddr, u64>,
    /// How much longer a datagram is on its way to another site.
    distance: Duration,
    /// How many datagrams were hit, and by what.
    hits: BTreeMap<&'static str, u64>,
    /// What each machine has sent since [`Weather::take_sent`].
    sent: BTreeMap<u64, Traffic>,
    /// Where sites stand behind routers.
    internet: Option<Internet>,
    is_outside_behind_lines: bool,
    /// When the queue of each limited link is empty, by its two machines.
    queues: BTreeMap<(u64, u64), Duration>,
    /// The tasks that wait for a [`Line`].
    stalled: Vec<Waker>,
    broken_listener: Option<Breakage>,
}

/// Whether one of these faults loses what leaves by one line, or comes in by another.
fn cuts_line(faults: &[Fault], from: Option<u64>, to: Option<u64>) -> bool {
    faults.iter().any(|fault| match fault {
        Fault::LineCut { out, into } => {
            from.is_some_and(|line| out.contains(&line)) || to.is_some_and(|line| into.contains(&line))
        }
        _ => false,
    })
}

/// What lies before a datagram.
struct Passage {
    link: Link,
    distance: Duration,
    /// Where it goes through routers.
    route: Option<Route>,
}

impl Weather {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Where a machine is.
    pub fn place(&self, machine: u64, address: IpAddr) {
        self.state().machines.insert(address, machine);
    }

    /// Sites stand behind routers ([`internet`]); before any line is placed.
    pub fn set_routers(&self) {
        self.state().internet = Some(Internet::default());
    }

    /// From now on, a cut line also stops DNS and connections to the outside server.
    pub fn put_outside_behind_lines(&self) {
        self.state().is_outside_behind_lines = true;
    }

    /// See [`Self::put_outside_behind_lines`].
    #[must_use]
    pub fn is_outside_behind_lines(&self) -> bool {
        self.state().is_outside_behind_lines
    }

    /// Which line a socket of a machine is behind.
    pub fn place_line(&self, line: u64, machine: u64, socket: SocketAddr) {
        let mut state = self.state();
        match &mut state.internet {
            Some(internet) => internet.forward(line, (machine, socket.port())),
            None => _ = state.lines.insert(socket, line),
        }
    }

    /// What a node's configuration says of how other sites reach that socket.
    #[must_use]
    pub fn advertised(&self, line: u64, machine: u64, socket: SocketAddr) -> String {
        let public = |internet: &Internet| internet.public(line, (machine, socket.port()));
        let public = self.state().internet.as_ref().map_or(socket, public);
        if internet::is_fixed(line) {
            public.to_string()
        } else {
            format!(":{}", public.port())
        }
    }

    /// Gives lines other addresses; whether any has one.
    #[must_use]
    pub fn change_addresses(&self, lines: &[u64]) -> bool {
        let change = |internet: &mut Internet| lines.iter().filter(|line| internet.change_address(**line)).count() > 0;
        self.state().internet.as_mut().is_some_and(change)
    }

    /// Hands over what has come through routers by now.
    pub fn deliver(&self, now: Duration) {
        if let Some(internet) = &mut self.state().internet {
            internet.deliver(now);
        }
    }

    /// What has left through routers so far.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        self.state()
            .internet
            .as_ref()
            .map(|internet| internet.traffic)
            .unwrap_or_default()
    }

    /// What each machine has sent since the last call.
    #[must_use]
    pub fn take_sent(&self) -> Vec<Traffic> {
        std::mem::take(&mut self.state().sent).into_values().collect()
    }

    /// Sites are so far from each other.
    pub fn set_distance(&self, distance: Duration) {
        self.state().distance = distance;
    }

    /// What lies before so many octets from a socket of a machine, or the counter of what loses them.
    fn passage(&self, machine: u64, from: SocketAddr, to: SocketAddr, octets: usize) -> Result<Passage, &'static str> {
        let state = &mut *self.state();
        let sent = state.sent.entry(machine).or_default();
        sent.datagrams += 1;
        sent.octets += octets as u64;
        let host = state.machines.get(&to.ip()).copied();
        let is_cut = |line| cuts_line(&state.faults, Some(line), Some(line));
        let route = match &mut state.internet {
            Some(internet) if host.map(site_of) != Some(site_of(machine)) => {
                Some(internet.route((machine, from.port()), to, octets, is_cut)?)
            }
            _ => None,
        };
        let (out, into, host) = match route {
            Some(route) => (Some(route.out), Some(route.into), Some(route.to.0)),
            None => (state.lines.get(&from).copied(), state.lines.get(&to).copied(), host),
        };
        if cuts_line(&state.faults, out, into) {
            return Err("link.line_cut");
        }
        let link = Link::under(&state.faults, machine, host.unwrap_or(0));
        if link.cut {
            return Err("link.cut");
        }
        let is_far = host.is_some_and(|host| site_of(host) != site_of(machine));
        let mut distance = if is_far { state.distance } else { Duration::ZERO };
        if let Some(kib_per_second) = link.kib_per_second {
            let now = turmoil::sim_elapsed().unwrap_or_default();
            let empty_at = state.queues.entry((machine, host.unwrap_or(0))).or_default();
            if *empty_at > now + QUEUE_MAX {
                return Err("link.queue_full");
            }
            *empty_at =
                (*empty_at).max(now) + Duration::from_micros(octets as u64 * 1_000_000 / (kib_per_second.max(1) << 10));
            distance += *empty_at - now;
        }
        Ok(Passage { link, distance, route })
    }

    /// From now on these faults last.
    pub fn set(&self, faults: Vec<Fault>) {
        self.state().faults = faults;
        let stalled = std::mem::take(&mut self.state().stalled);
        stalled.into_iter().for_each(Waker::wake);
    }

    /// From now on this listener is broken, and no other.
    pub fn break_listener(&self, breakage: Option<Breakage>) {
        self.state().broken_listener = breakage;
    }

    fn hit(&self, by: &'static str) {
        *self.state().hits.entry(by).or_default() += 1;
    }

    /// How many datagrams were hit so far, by the names of the counters.
    #[must_use]
    pub fn hits(&self) -> BTreeMap<&'static str, u64> {
        self.state().hits.clone()
    }
}

/// The network of one node.
pub struct SimNetwork {
    /// The node's name.
    pub name: String,
    /// The machine's number.
    pub machine: u64,
    /// Its address.
    pub address: IpAddr,
    /// Faults.
    pub weather: Weather,
    /// Where mail for other domains goes.
    pub outside: Outside,
    /// Its ends of TCP connections.
    pub connections: Connections,
    /// Its connections to itself.
    pub loopback: Loopback,
    /// Where datagrams are noted.
    pub trace: Trace,
    /// Decides which datagrams are hit.
    pub seed: u64,
}

impl SimNetwork {
    fn way(&self, device: Option<&str>) -> Arc<Way> {
        Arc::new(Way {
            outside: self.outside.clone(),
            connections: self.connections.clone(),
            line: Line::of_device(&self.weather, device),
            is_public: self.weather.is_outside_behind_lines(),
        })
    }
}

#[async_trait]
impl Network for SimNetwork {
    fn cluster_socket(&self, address: SocketAddr) -> io::Result<Socket> {
        let local = SocketAddr::from(([0, 0, 0, 0], address.port()));
        let socket = turmoil::net::UdpSocket::bind(local)
            .now_or_never()
            .ok_or_else(|| io::Error::other("binding waits"))??;
        let bind = |internet: &mut Internet| Mutex::new(internet.bind((self.machine, address.port())));
        let routed = self.weather.state().internet.as_mut().map(bind);
        let udp = SimUdp {
            routed,
            socket: Arc::new(socket),
            readable: Mutex::new(None),
            name: self.name.clone(),
            machine: self.machine,
            local: SocketAddr::new(self.address, address.port()),
            weather: self.weather.clone(),
            trace: self.trace.clone(),
            entropy: SeededEntropy::new(self.seed),
        };
        Ok(Socket::Abstract(Arc::new(udp), Arc::new(quinn::TokioRuntime)))
    }

    fn uplink_socket(&self, address: SocketAddr, _: Option<&str>) -> io::Result<Socket> {
        self.cluster_socket(address)
    }

    async fn listen(&self, address: SocketAddr) -> io::Result<AnyListener> {
        Ok(Box::new(SimListener::bind(self, address.port()).await?))
    }

    async fn connect_probe(&self, address: SocketAddr, probes: &Probes) -> io::Result<(BoxStream, ProbeSource)> {
        self.loopback.connect(address.port(), probes)
    }

    fn resolver(&self) -> Arc<dyn Resolver> {
        Arc::new(Literal { machine: self.machine })
    }

    fn outbound(&self) -> Arc<dyn Outbound> {
        self.way(None)
    }

    fn uplink_outbound(&self, _: IpAddr, device: Option<&str>) -> Arc<dyn Outbound> {
        self.way(device)
    }

    fn dns(&self, _: &[SocketAddr]) -> io::Result<Arc<dyn Dns>> {
        Ok(self.way(None))
    }

    fn uplink_dns(
        &self,
        _: &[SocketAddr],
        _: Dnssec,
        _: IpAddr,
        device: Option<&str>,
        _: &uplink::TrafficCounter,
    ) -> io::Result<Arc<dyn Dns>> {
        Ok(self.way(device))
    }

    fn name_servers(&self, _: &[SocketAddr]) -> Vec<SocketAddr> {
        Vec::from_iter(self.weather.is_outside_behind_lines().then_some(PUBLIC_RESOLVER))
    }

    fn is_system_route(&self, _: IpAddr, _: IpAddr, device: Option<&str>) -> bool {
        device == Some(line::device_name(line::DEFAULT_LINE).as_str())
    }

    fn tuning(&self) -> Tuning {
        Tuning {
            mtu: Some(MTU),
            ..Tuning::default()
        }
    }
}

struct Literal {
    machine: u64,
}

#[async_trait]
impl Resolver for Literal {
    async fn resolve(&self, host_port: &str) -> io::Result<Vec<SocketAddr>> {
        let address = host_port
            .parse()
            .map_err(|_| io::Error::new(io::ErrorKind::NotFound, "no literal address"))?;
        Ok(vec![address])
    }

    /// Odd machines are refused by every peer that they cannot reach, dead or not, as behind a firewall that rejects.
    async fn is_refused(&self, _: SocketAddr) -> bool {
        self.machine % 2 == 1
    }
}

type Readable = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

struct SimUdp {
    socket: Arc<turmoil::net::UdpSocket>,
    readable: Mutex<Option<Readable>>,
    /// What comes through routers.
    routed: Option<Mutex<mpsc::Receiver<Datagram>>>,
    name: String,
    machine: u64,
    /// As others see it.
    local: SocketAddr,
    weather: Weather,
    trace: Trace,
    entropy: SeededEntropy,
}

impl fmt::Debug for SimUdp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimUdp({})", self.name)
    }
}

impl SimUdp {
    fn hit(&self, permille: u16) -> bool {
        permille > 0 && self.below(1000) < u64::from(permille)
    }

    fn below(&self, bound: u64) -> u64 {
        let entropy: &dyn Entropy = &self.entropy;
        entropy.below(bound)
    }

    fn got(&self, from: SocketAddr, octets: &[u8]) -> RecvMeta {
        self.trace.note(&self.name, "got", &from.to_string(), octets);
        RecvMeta {
            addr: from,
            len: octets.len(),
            stride: octets.len(),
            ecn: None,
            dst_ip: None,
        }
    }

    /// How late a datagram comes.
    fn delay(&self, link: &Link) -> Duration {
        let micros = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let spread = link.delay_max.saturating_sub(link.delay_min);
        if !link.delay_max.is_zero() {
            self.weather.hit("link.delayed");
        }
        let mut delay = link.delay_min;
        if !spread.is_zero() {
            delay += Duration::from_micros(self.below(micros(spread) + 1));
        }
        if self.hit(link.reorder_permille) {
            self.weather.hit("link.reordered");
            delay += Duration::from_micros(self.below(micros(link.reorder_by) + 1));
        }
        delay
    }
}

impl AsyncUdpSocket for SimUdp {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let to = transmit.destination;
        let Passage { link, distance, route } =
            match self
                .weather
                .passage(self.machine, self.local, to, transmit.contents.len())
            {
                Ok(passage) if !self.hit(passage.link.loss_permille) => passage,
                lost => {
                    self.weather.hit(lost.err().unwrap_or("link.lost"));
                    self.trace.note(&self.name, "lost", &to.to_string(), transmit.contents);
                    return Ok(());
                }
            };
        self.trace.note(&self.name, "sent", &to.to_string(), transmit.contents);
        let is_doubled = self.hit(link.duplicate_permille);
        if is_doubled {
            self.weather.hit("link.doubled");
        }
        let times = if is_doubled { 2 } else { 1 };
        for _ in 0..times {
            let delay = self.delay(&link) + distance;
            if let Some(route) = route
                && let Some(internet) = &mut self.weather.state().internet
            {
                internet.send(
                    route,
                    transmit.contents,
                    turmoil::sim_elapsed().unwrap_or_default() + delay,
                );
                continue;
            }
            if delay.is_zero() {
                // A network says nothing of what it does not deliver.
                let _ = self.socket.try_send_to(transmit.contents, to);
                continue;
            }
            let (socket, late) = (Arc::downgrade(&self.socket), transmit.contents.to_vec());
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                if let Some(socket) = socket.upgrade() {
                    let _ = socket.try_send_to(&late, to);
                }
            });
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut readable = self.readable.lock();
        let (Some(buffer), Some(meta)) = (buffers.first_mut(), meta.first_mut()) else {
            return Poll::Ready(Ok(0));
        };
        if let Some(routed) = &self.routed
            && let Poll::Ready(Some((from, octets))) = routed.lock().poll_recv(cx)
        {
            let length = octets.len().min(buffer.len());
            buffer[..length].copy_from_slice(&octets[..length]);
            *meta = self.got(from, &octets[..length]);
            return Poll::Ready(Ok(1));
        }
        loop {
            if readable.is_none() {
                match self.socket.try_recv_from(buffer) {
                    Ok((length, from)) => {
                        *meta = self.got(from, buffer.get(..length).unwrap_or_default());
                        return Poll::Ready(Ok(1));
                    }
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        let socket = Arc::clone(&self.socket);
                        *readable = Some(Box::pin(async move { socket.readable().await }));
                    }
                    Err(error) => return Poll::Ready(Err(error)),
                }
            }
            if let Some(future) = readable.as_mut() {
                ready!(future.as_mut().poll(cx))?;
                *readable = None;
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
