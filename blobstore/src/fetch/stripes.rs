//! The frames of one blob over several lanes at once, handed out in their order.
//!
//! Each lane carries one frame at a time and then takes the next, so a faster one carries more. One that has nothing left to take asks for
//! the frame that all wait for, once that has taken twice its own time: a slow line does not hold up a fast one.
//!
//! Memory: [`BLOB_FRAMES_AHEAD_MAX`] frames, and those that are asked for twice.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use core_types::BoxFuture;
use core_types::limits::BLOB_FRAMES_AHEAD_MAX;
use futures_util::future::select_all;
use tokio::time::{Instant, sleep_until};

use super::RemoteBlob;
use crate::error::BlobError;

/// See the module.
pub(super) struct Stripes<'a> {
    remote: &'a RemoteBlob,
    lanes: usize,
    /// The lanes that carry nothing, and how long the last frame took on each. One that failed does not come back.
    idle: BTreeMap<usize, Option<Duration>>,
    flights: Vec<Flight<'a>>,
    come: BTreeMap<usize, Bytes>,
}

/// A frame on its way.
struct Flight<'a> {
    lane: usize,
    index: usize,
    since: Instant,
    /// How long the frame before took on that lane.
    took: Option<Duration>,
    frame: BoxFuture<'a, Result<Bytes, BlobError>>,
}

impl<'a> Stripes<'a> {
    pub(super) fn new(remote: &'a RemoteBlob, lanes: usize) -> Self {
        Self {
            remote,
            lanes,
            idle: (0..lanes).map(|lane| (lane, None)).collect(),
            flights: Vec::new(),
            come: BTreeMap::new(),
        }
    }

    /// The frame behind the last one that was handed out; `None` when all lanes have failed.
    pub(super) async fn frame(&mut self, index: usize) -> Option<Bytes> {
        loop {
            if let Some(frame) = self.come.remove(&index) {
                return Some(frame);
            }
            let again = self.employ(index);
            if self.flights.is_empty() {
                return None;
            }
            let frames = self.flights.iter_mut().map(|flight| &mut flight.frame);
            let (frame, place) = tokio::select! {
                biased;
                (frame, place, _) = select_all(frames) => (frame, place),
                () = sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => continue,
            };
            let flight = self.flights.remove(place);
            if let Ok(frame) = frame {
                self.land(&flight, frame);
            }
        }
    }

    /// Gives idle lanes something to carry. Returns when one that got nothing may.
    fn employ(&mut self, awaited: usize) -> Option<Instant> {
        let end = self.remote.outline.hashes.len().min(awaited + BLOB_FRAMES_AHEAD_MAX);
        let (now, mut again) = (Instant::now(), None);
        for (lane, took) in self.idle.clone() {
            let asked = |index: usize| self.flights.iter().rfind(|flight| flight.index == index);
            let fresh = (awaited..end).find(|index| !self.come.contains_key(index) && asked(*index).is_none());
            let overdue = asked(awaited).zip(took).map(|(flight, took)| flight.since + took * 2);
            let Some(index) = fresh.or_else(|| overdue.filter(|at| *at <= now).map(|_| awaited)) else {
                again = again.into_iter().chain(overdue).min();
                continue;
            };
            self.idle.remove(&lane);
            let frame = Box::pin(self.remote.encoded_frame(index, lane, self.lanes));
            self.flights.push(Flight {
                lane,
                index,
                since: now,
                took,
                frame,
            });
        }
        again
    }

    fn land(&mut self, flight: &Flight<'_>, frame: Bytes) {
        // The last frame may be short, and says nothing of the lane.
        let is_full = flight.index + 1 < self.remote.outline.hashes.len();
        self.idle
            .insert(flight.lane, is_full.then(|| flight.since.elapsed()).or(flight.took));
        for overtaken in self.flights.extract_if(.., |other| other.index == flight.index) {
            self.idle.insert(overtaken.lane, None);
        }
        self.come.insert(flight.index, frame);
    }
}
