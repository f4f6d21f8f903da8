//! Flow control on a connection: a window of bytes for each class, and timeouts on lack of progress.
//!
//! A QUIC connection has one send window for all its streams, so a full one would make a heartbeat wait behind blobs,
//! whatever the streams' priorities. Each class therefore has a [`Window`] of its own, and together they stay below
//! [`SEND_WINDOW`]. A sender whose window is full waits, which passes the pressure back to its client.
//!
//! A request that waits behind others on a slow link has not failed, and sending it again would only add to the load. So
//! its [`Deadline`] moves while the connection carries data. It stands while the peer works on the request, and while the
//! peer is silent, so a hung or dead peer costs one timeout.

use std::pin::pin;
use std::time::Duration;

use core_types::limits::PEER_STREAMS_MAX;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout, timeout_at};

use crate::rpc::Class;

/// Bytes that quinn holds for a connection until they are acknowledged; also how much a peer may send unread.
pub(crate) const SEND_WINDOW: u32 = 64 << 20;
/// Bytes of one stream that a peer may send unread.
pub(crate) const STREAM_WINDOW: u32 = 8 << 20;
/// A body of this size fits into the first packet of its stream, and needs no room in a window.
pub(crate) const ONE_PACKET_BYTES: usize = 1024;
/// The priority of a response's first packet. Its arrival tells the caller that only the transfer is left.
pub(crate) const RESPONSE_HEAD_PRIORITY: i32 = 5;

const WINDOW_BYTES: u32 = 8 << 20;
const CONTROL_WINDOW_BYTES: u32 = 4 << 20;
/// Kept in each class for small bodies, so that a short message does not queue behind the frames of large ones.
const RESERVE_BYTES: u32 = 1 << 20;
const SMALL_BYTES: u32 = 128 << 10;
/// The peer counts [`Class::Batch`] as [`Class::Bulk`], so the two share the streams of one class.
const BATCH_STREAMS: u32 = PEER_STREAMS_MAX / 4;
/// The lowest rate that counts as progress. Heartbeats and keep-alives alone stay below it.
pub(crate) const PROGRESS_BYTES_PER_SECOND: u64 = 32 << 10;
/// How often progress is measured within one timeout.
const SAMPLES_PER_TIMEOUT: u32 = 4;

// quinn renews the peer's window by eighths.
const _: () = assert!(
    5 * WINDOW_BYTES + CONTROL_WINDOW_BYTES + 6 * RESERVE_BYTES + 10 * PEER_STREAMS_MAX * ONE_PACKET_BYTES as u32
        <= SEND_WINDOW / 8 * 7
);

/// The priority of a class's streams.
pub(crate) fn priority(class: Class) -> i32 {
    match class {
        Class::Bulk => 0,
        Class::Batch => 1,
        Class::Blob => 2,
        Class::Store => 3,
        Class::Log => 4,
        Class::Control | Class::Periodic => RESPONSE_HEAD_PRIORITY + 1,
    }
}

/// How much of a connection one class may use at once. Senders wait in the order of their arrival.
pub(crate) struct Window {
    bytes: Semaphore,
    bytes_max: u32,
    reserve: Semaphore,
    pub(crate) streams: Semaphore,
}

impl Window {
    pub(crate) fn new(class: Class) -> Self {
        let (bytes_max, streams) = match class {
            Class::Bulk => (WINDOW_BYTES, PEER_STREAMS_MAX - BATCH_STREAMS),
            Class::Batch => (WINDOW_BYTES, BATCH_STREAMS),
            Class::Blob | Class::Store | Class::Log => (WINDOW_BYTES, PEER_STREAMS_MAX),
            Class::Control | Class::Periodic => (CONTROL_WINDOW_BYTES, PEER_STREAMS_MAX),
        };
        Self {
            bytes: Semaphore::new(bytes_max as usize),
            bytes_max,
            reserve: Semaphore::new(RESERVE_BYTES as usize),
            streams: Semaphore::new(streams as usize),
        }
    }

    /// Takes room for a body, if there is some now.
    pub(crate) fn try_take(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        self.bytes.try_acquire_many(self.cost(bytes)).ok()
    }

    /// Waits for room for a body.
    pub(crate) async fn take(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        if let Some(room) = self.try_take(bytes) {
            return Some(room);
        }
        let cost = self.cost(bytes);
        let queue = if cost <= SMALL_BYTES {
            &self.reserve
        } else {
            &self.bytes
        };
        queue.acquire_many(cost).await.ok()
    }

    fn cost(&self, bytes: usize) -> u32 {
        match bytes {
            ..=ONE_PACKET_BYTES => 0,
            _ => u32::try_from(bytes).unwrap_or(u32::MAX).min(self.bytes_max),
        }
    }
}

/// The direction in which a transfer needs the connection to move.
#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Out,
    In,
}

/// When a request is given up.
pub(crate) struct Deadline {
    timeout: Duration,
    at: Mutex<Instant>,
    is_fixed: bool,
}

impl Deadline {
    /// The deadline of a request. Heartbeats and a client's commands are useless when late, so theirs is fixed.
    pub(crate) fn new(class: Class, timeout: Duration) -> Self {
        Self {
            is_fixed: matches!(class, Class::Control | Class::Periodic | Class::Store),
            ..Self::moving(timeout)
        }
    }

    fn moving(timeout: Duration) -> Self {
        Self {
            timeout,
            at: Mutex::new(Instant::now() + timeout),
            is_fixed: false,
        }
    }

    /// How long the peer may take for a request that it gets now.
    pub(crate) fn time_for_peer(&self) -> Duration {
        match self.is_fixed {
            true => self.at.lock().saturating_duration_since(Instant::now()),
            false => self.timeout,
        }
    }

    /// Runs `work` until the deadline has passed.
    pub(crate) async fn enforce<F: Future + Unpin>(&self, mut work: F) -> Option<F::Output> {
        loop {
            let at = *self.at.lock();
            match timeout_at(at, &mut work).await {
                Ok(output) => return Some(output),
                Err(_) if *self.at.lock() <= at => return None,
                Err(_) => {}
            }
        }
    }

    /// Runs a transfer, and moves the deadline while the connection makes progress.
    pub(crate) async fn follow<F: Future + Unpin>(
        &self,
        connection: &quinn::Connection,
        direction: Direction,
        mut transfer: F,
    ) -> F::Output {
        if self.is_fixed || self.timeout.is_zero() {
            return transfer.await;
        }
        // Most transfers end before the first sample.
        let mut previous: Option<Sample> = None;
        loop {
            if let Ok(output) = timeout(self.timeout / SAMPLES_PER_TIMEOUT, &mut transfer).await {
                if previous.is_some() {
                    self.restart(Instant::now());
                }
                return output;
            }
            let sample = Sample::take(connection, direction);
            if let Some(previous) = previous.filter(|previous| sample.shows_progress_since(previous)) {
                // The peer may have died right after the previous sample.
                self.restart(previous.at);
            }
            previous = Some(sample);
        }
    }

    fn restart(&self, from: Instant) {
        let mut at = self.at.lock();
        *at = (*at).max(from + self.timeout);
    }
}

/// Runs a transfer until the connection has made no progress for `timeout`.
pub(crate) async fn unless_stalled<F: Future + Unpin>(
    connection: &quinn::Connection,
    direction: Direction,
    timeout: Duration,
    transfer: F,
) -> Option<F::Output> {
    let deadline = Deadline::moving(timeout);
    deadline
        .enforce(pin!(deadline.follow(connection, direction, transfer)))
        .await
}

/// A connection's counters in one direction.
#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    bytes: u64,
    datagrams_received: u64,
}

impl Sample {
    fn take(connection: &quinn::Connection, direction: Direction) -> Self {
        let stats = connection.stats();
        Self {
            at: Instant::now(),
            bytes: match direction {
                Direction::Out => stats.udp_tx.bytes.saturating_sub(stats.path.lost_bytes),
                Direction::In => stats.udp_rx.bytes,
            },
            datagrams_received: stats.udp_rx.datagrams,
        }
    }

    fn shows_progress_since(&self, previous: &Self) -> bool {
        let least = (self.at - previous.at).as_secs_f64() * PROGRESS_BYTES_PER_SECOND as f64;
        // A sender fills its congestion window even if nobody listens.
        self.datagrams_received > previous.datagrams_received
            && self.bytes.saturating_sub(previous.bytes) as f64 >= least
    }
}
