//! WAN connections to nodes at other sites: keep-alives, path reports and connection health.
//!
//! Each end tells the other every half second by which of its uplinks the connection goes, and where it sees the other. What is
//! acknowledged of that shows that the way is open in both directions; where nothing is for about a second, it is *silent*, and its path is not
//! trusted for a while. Requests do not wait for that: as soon as a word or a request is overdue it is *late*, and they go another way if there
//! is one. That is over with the next acknowledgement.
//!
//! That is for the best two connections to a node, and for those that are at work or in trouble. The others rest between two words, a metered
//! one longest. As soon as a word is late on any, all that rest are tried: when that one is given up, it is known which are left.
//!
//! Not here: which connections there are (`dial`, `paths`), which of them is used (`selection`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::frame::{PathReport, Request, Status};
use crate::link::{CloseCode, Link, RequestError, Stage};
use crate::paths::{End, Path};
use crate::transport::Inner;

/// The state that only a connection to another site has.
pub(crate) struct WanState {
    /// This node's uplink.
    pub(crate) ours: End,
    pub(crate) is_tcp: bool,
    pub(crate) is_through_edge: bool,
    told: Mutex<PeerReport>,
    /// How much of what this node tells has come there.
    words: AtomicU64,
    is_lossy: AtomicBool,
    /// No path of its kind is needed just now.
    is_surplus: AtomicBool,
    silent_since: Mutex<Option<Instant>>,
    /// How far it had come when it was last found late.
    late_at: Mutex<Option<Progress>>,
    /// Packets of a thousand that were lost lately.
    loss: AtomicU64,
    /// It is one of the best two to its node.
    is_hot: AtomicBool,
    /// While it rested, another one to its node failed.
    is_doubted: AtomicBool,
    /// Ends a rest.
    pub(crate) wake: Notify,
}

/// Changes when anything is acknowledged for the first time: see [`Counts`].
type Progress = (u64, Duration);

/// What the other end has reported.
#[derive(Clone, Debug, Default)]
struct PeerReport {
    /// Its uplink; whoever dialled knows it before.
    theirs: Option<End>,
    /// Where it sees this node; empty until it says so.
    observed: String,
}

impl WanState {
    pub(crate) fn new(ours: End, theirs: Option<End>, is_tcp: bool) -> Self {
        let is_through_edge = theirs
            .iter()
            .chain([&ours])
            .any(|end| crate::edge::end_named(&end.name).is_some());
        let told = PeerReport {
            theirs,
            observed: String::new(),
        };
        Self {
            ours,
            is_tcp,
            is_through_edge,
            told: Mutex::new(told),
            words: AtomicU64::new(0),
            is_lossy: AtomicBool::new(false),
            is_surplus: AtomicBool::new(false),
            silent_since: Mutex::new(None),
            late_at: Mutex::new(None),
            loss: AtomicU64::new(0),
            is_hot: AtomicBool::new(false),
            is_doubted: AtomicBool::new(false),
            wake: Notify::new(),
        }
    }

    fn told(&self) -> PeerReport {
        self.told.lock().clone()
    }

    /// The path that it takes, once the other end has said by which uplink it goes.
    pub(crate) fn path(&self) -> Option<Path> {
        let theirs = self.told().theirs?;
        Some(Path {
            ours: Arc::clone(&self.ours.name),
            theirs: theirs.name,
            is_tcp: self.is_tcp,
        })
    }

    /// Whether what crosses it is paid for at one end at least.
    pub(crate) fn is_metered(&self) -> bool {
        self.ours.is_metered || self.told().theirs.is_some_and(|end| end.is_metered)
    }

    /// Where the other end sees this node just now.
    pub(crate) fn observed(&self) -> Option<String> {
        Some(self.told().observed).filter(|address| !address.is_empty())
    }

    pub(crate) fn is_lossy(&self) -> bool {
        self.is_lossy.load(Ordering::Acquire)
    }

    pub(crate) fn loss_permille(&self) -> u64 {
        self.loss.load(Ordering::Acquire)
    }

    pub(crate) fn set_hot(&self, is_hot: bool) {
        if !self.is_hot.swap(is_hot, Ordering::AcqRel) && is_hot {
            self.wake.notify_one();
        }
    }

    /// Has it show at once that it works.
    pub(crate) fn probe_now(&self) {
        self.is_doubted.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// How long it rests between two words while nobody waits for an answer over it.
    pub(crate) fn rest(&self) -> Option<Duration> {
        if self.is_metered() {
            return Some(METERED_REST);
        }
        (!self.is_hot.load(Ordering::Acquire) && !self.is_lossy()).then_some(SPARE_REST)
    }

    /// Whether a request of this size ends a rest at once. On a metered path a small one does so only when it is overdue.
    pub(crate) fn wakes_for(&self, bytes: usize) -> bool {
        self.rest().is_some() && (!self.is_metered() || bytes > PROBE_BYTES_MAX)
    }

    pub(crate) fn is_surplus(&self) -> bool {
        self.is_surplus.load(Ordering::Acquire)
    }

    pub(crate) fn set_surplus(&self, is_surplus: bool) {
        self.is_surplus.store(is_surplus, Ordering::Release);
    }

    /// Since when nothing has been acknowledged, where that is long.
    pub(crate) fn silent_since(&self) -> Option<Instant> {
        *self.silent_since.lock()
    }

    fn set_silent(&self, is_silent: bool) {
        let mut since = self.silent_since.lock();
        *since = is_silent.then(|| since.unwrap_or_else(Instant::now));
    }

    fn progress(&self, link: &Link) -> Progress {
        (self.words.load(Ordering::Acquire), link.connection.rtt())
    }

    /// Whether nothing has been acknowledged since something was found overdue.
    pub(crate) fn is_late(&self, link: &Link) -> bool {
        let late_at = *self.late_at.lock();
        late_at.is_some_and(|progress| progress == self.progress(link))
    }

    /// Takes what the other end tells; `theirs` is its uplink as the directory has it, if it does. Says whether the path is news.
    pub(crate) fn hear(&self, sight: PathReport, theirs: Option<End>) -> bool {
        let mut told = self.told.lock();
        let name = |end: &Option<End>| end.as_ref().map(|end| Arc::clone(&end.name));
        let news = theirs.is_some() && name(&theirs) != name(&told.theirs);
        told.observed = sight.observed;
        if theirs.is_some() {
            told.theirs = theirs;
        }
        news
    }
}

/// [`Link::ask`]. Between sites a request is a probe as well, so that the first one after a cut finds it.
pub(crate) async fn ask(
    inner: &Inner,
    link: &Link,
    request: Request,
    body: Bytes,
    stage: &Stage,
) -> Result<(Status, Bytes), RequestError> {
    let is_probe = body.len() <= PROBE_BYTES_MAX;
    let asked = link.ask(request, body, stage);
    let Some(far) = link.far.as_ref().filter(|_| is_probe) else {
        return asked.await;
    };
    tokio::pin!(asked);
    let before = far.progress(link);
    if let Ok(answer) = timeout(overdue_after(link.connection.rtt()), &mut asked).await {
        return answer;
    }
    if far.is_metered() {
        far.wake.notify_one();
    }
    if !stage.has_arrived() && far.progress(link) == before {
        find_late(inner, far, before);
    }
    asked.await
}

/// Something is overdue, and nothing was acknowledged after `progress`.
fn find_late(inner: &Inner, far: &WanState, progress: Progress) {
    let before = (far.late_at.lock()).replace(progress);
    if before != Some(progress) {
        inner.bump();
    }
}

/// How long an acknowledgement may take: one loss, and what QUIC waits before it sends again.
fn overdue_after(rtt: Duration) -> Duration {
    (rtt * 2 + OVERDUE_SLACK).max(OVERDUE_MIN)
}

/// Tells the other end what is seen of it, and finds out how well that gets there, until the connection ends.
pub(crate) async fn monitor(inner: &Inner, link: &Link, far: &WanState) {
    let due = Notify::new();
    tokio::join!(send_keep_alives(link, far, &due), watch(inner, link, far, &due));
}

async fn send_keep_alives(link: &Link, far: &WanState, due: &Notify) {
    let mut on_their_way = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(arrived) = on_their_way.next() => match arrived {
                Ok(_) => _ = far.words.fetch_add(1, Ordering::AcqRel),
                Err(_) => return,
            },
            () = due.notified() => {
                let sight = PathReport {
                    uplink: far.ours.name.to_string(),
                    observed: link.connection.remote_address().to_string(),
                };
                match link.send_path_report(&sight).await {
                    Ok(word) => on_their_way.extend(word.map(|word| word.stopped())),
                    Err(_) => return,
                }
            }
        }
    }
}

async fn watch(inner: &Inner, link: &Link, far: &WanState, due: &Notify) {
    let mut health = Health::new(Instant::now());
    loop {
        due.notify_one();
        let words = far.words.load(Ordering::Acquire);
        let rest = |health: &Health| {
            let rest = match link.is_asking() {
                true => far.is_metered().then_some(METERED_WAITING_REST),
                false => far.rest(),
            };
            rest.filter(|_| health.last.words > words && link.is_usable())
        };
        for _ in 0..POLLS_PER_KEEP_ALIVE {
            sleep(POLL_INTERVAL).await;
            judge(inner, link, far, &mut health);
            // Each request ends the rest of a metered one: that must not bring more words.
            if rest(&health).is_some() && !far.is_metered() {
                break;
            }
        }
        if let Some(rest) = rest(&health) {
            let _ = timeout(rest, far.wake.notified()).await;
            health.wake(
                Instant::now(),
                counts(link, far),
                far.is_doubted.swap(false, Ordering::AcqRel),
            );
        }
    }
}

fn counts(link: &Link, far: &WanState) -> Counts {
    let path = link.connection.stats().path;
    Counts {
        words: far.words.load(Ordering::Acquire),
        rtt: path.rtt,
        sent: path.sent_packets,
        lost: path.lost_packets,
    }
}

/// Looks once at what was acknowledged, and tells whom that concerns.
fn judge(inner: &Inner, link: &Link, far: &WanState, health: &mut Health) {
    let (now, was_late) = (Instant::now(), health.is_late);
    let counts = counts(link, far);
    let (is_silent, is_lossy) = health.look(now, counts);
    if health.is_overdue(now) {
        find_late(inner, far, (counts.words, counts.rtt));
    }
    if health.is_late
        && !was_late
        && let Some(peer) = inner.known_peer(link.node)
    {
        peer.probe_others(link);
    }
    far.loss.store(health.loss_permille, Ordering::Release);
    let was_lossy = far.is_lossy.swap(is_lossy, Ordering::AcqRel);
    far.set_silent(is_silent);
    if link.set_suspect(is_silent) {
        inner.judge_path(link, is_silent);
        inner.links_changed();
    } else if was_lossy != is_lossy {
        inner.bump();
    }
    if far.silent_since().is_some_and(|since| now >= since + GIVEN_UP_AFTER) || inner.is_unused(link) {
        link.close(CloseCode::Done);
    }
}

/// What is known of a connection since it stands.
///
/// Acknowledgements are not counted: where only the other end is heard, it repeats its last one with all that it sends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    /// Words of this node that came there.
    words: u64,
    /// It moves a little with each packet that is acknowledged for the first time.
    rtt: Duration,
    /// Packets.
    sent: u64,
    lost: u64,
}

/// What the counts say.
struct Health {
    acknowledged: Instant,
    last: Counts,
    /// The counts of the last seconds, one for each [`SAMPLE`], the oldest first.
    samples: [Counts; SAMPLES],
    sampled: Instant,
    /// The next acknowledgement should have come by now.
    is_late: bool,
    /// It was woken since another one failed, and nothing has been acknowledged since.
    is_doubted: bool,
    loss_permille: u64,
}

impl Health {
    fn new(now: Instant) -> Self {
        Self {
            acknowledged: now,
            last: Counts::default(),
            samples: [Counts::default(); SAMPLES],
            sampled: now,
            is_late: false,
            is_doubted: false,
            loss_permille: 0,
        }
    }

    /// A rest is over: that nothing was acknowledged meanwhile says nothing.
    fn wake(&mut self, now: Instant, counts: Counts, is_doubted: bool) {
        (self.acknowledged, self.last, self.is_doubted) = (now, counts, is_doubted);
    }

    /// Whether a word is: one was sent a look after the last acknowledgement was seen, at the latest.
    fn is_overdue(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.acknowledged) >= POLL_INTERVAL + overdue_after(self.last.rtt)
    }

    /// Whether the way is silent, and whether it loses much.
    fn look(&mut self, now: Instant, counts: Counts) -> (bool, bool) {
        if (counts.words, counts.rtt) != (self.last.words, self.last.rtt) {
            (self.acknowledged, self.is_doubted) = (now, false);
        }
        self.last = counts;
        if now.saturating_duration_since(self.sampled) >= SAMPLE {
            self.sampled = now;
            self.samples.rotate_left(1);
            if let Some(newest) = self.samples.last_mut() {
                *newest = counts;
            }
        }
        let oldest = self.samples.first().copied().unwrap_or_default();
        let (sent, lost) = (
            counts.sent.saturating_sub(oldest.sent),
            counts.lost.saturating_sub(oldest.lost),
        );
        self.loss_permille = (lost.saturating_mul(1000) / sent.max(1)).min(1000);
        let waited = now.saturating_duration_since(self.acknowledged);
        // Not of one that is doubted itself: slow ones would keep each other awake.
        self.is_late = !self.is_doubted && waited > LATE_AFTER;
        let is_silent = waited > SILENT_AFTER + counts.rtt.min(RTT_MAX) * 2
            || (self.is_doubted && waited > LATE_AFTER.max(counts.rtt * 3));
        (is_silent, lost >= LOST_MIN && lost.saturating_mul(LOSSY_ONE_IN) > sent)
    }
}

/// Looks between two words to the other end.
const POLLS_PER_KEEP_ALIVE: usize = 2;
/// Between two words on a connection that is not one of the best two.
const SPARE_REST: Duration = Duration::from_secs(5);
/// The same on a metered one. Reason: routers forget a way after half a minute.
const METERED_REST: Duration = Duration::from_secs(25);
/// The same while a response is awaited, as it is all day for a remote IMAP IDLE.
const METERED_WAITING_REST: Duration = Duration::from_secs(5);
/// Two looks in a row that find nothing acknowledged.
const LATE_AFTER: Duration = Duration::from_millis(400);
/// Beside two round trips: twice what the other end may hold an acknowledgement back, and what round trips vary by.
const OVERDUE_SLACK: Duration = Duration::from_millis(100);
/// Reason: a machine that is busy stands still for nearly as long now and then.
const OVERDUE_MIN: Duration = Duration::from_millis(200);
/// A larger request takes more than one round trip on a connection that has been quiet.
const PROBE_BYTES_MAX: usize = 8 * 1024;
/// How long a connection may be silent before it is closed.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(9);
/// Between two looks at what was acknowledged.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long nothing may be acknowledged, beside two round trips: one word, and half the time to the next.
const SILENT_AFTER: Duration = Duration::from_millis(750);
/// A round trip that takes longer is itself a reason to go another way.
const RTT_MAX: Duration = Duration::from_millis(500);
const SAMPLE: Duration = Duration::from_secs(2);
/// Losses are counted over this many samples.
const SAMPLES: usize = 5;
/// Fewer losses are chance.
const LOST_MIN: u64 = 4;
/// More than one packet in so many is much.
const LOSSY_ONE_IN: u64 = 20;

#[cfg(test)]
mod tests {
    use super::*;

    const RTT: Duration = Duration::from_millis(60);

    /// Looks every quarter of a second, at these looks, at a way that loses `lost` packets of a thousand.
    fn look(
        health: &mut Health,
        start: Instant,
        looks: std::ops::Range<u32>,
        counts: &mut Counts,
        lost: u32,
    ) -> (bool, bool) {
        let mut seen = (false, false);
        for step in looks {
            counts.sent += 10;
            counts.lost += u64::from(step % 10 < lost / 10);
            counts.words += u64::from(lost < 1000);
            seen = health.look(start + POLL_INTERVAL * step, *counts);
        }
        seen
    }

    #[test]
    fn a_way_that_rested_is_known_to_be_dead_as_soon_as_the_one_in_use() {
        let counts = Counts {
            rtt: RTT,
            ..Counts::default()
        };
        let start = Instant::now();
        let at = |step: u32| start + SPARE_REST + POLL_INTERVAL * step;
        let mut used = Health::new(start);
        used.look(at(0), counts);
        let late = (1..9)
            .find(|step| !used.look(at(*step), counts).0 && used.is_late)
            .unwrap();
        let silent = (late..9).find(|step| used.look(at(*step), counts).0).unwrap();
        let is_silent = |is_doubted: bool, words: u64| {
            let mut spare = Health::new(start);
            spare.wake(at(late), counts, is_doubted);
            assert!(!spare.look(at(late + 1), Counts { words, ..counts }).0);
            spare.look(at(silent), Counts { words, ..counts }).0
        };
        assert!(is_silent(true, 0));
        assert!(!is_silent(true, 1));
        assert!(!is_silent(false, 0), "without a reason for doubt a word may be late");
    }

    #[test]
    fn a_word_is_overdue_long_before_its_way_is_silent_and_later_on_a_long_way() {
        let overdue_at = |rtt: Duration| {
            let (start, counts) = (
                Instant::now(),
                Counts {
                    rtt,
                    ..Counts::default()
                },
            );
            let mut health = Health::new(start);
            let is_overdue = |step: &u32| {
                assert!(!health.look(start + POLL_INTERVAL * *step, counts).0, "it is silent");
                health.is_overdue(start + POLL_INTERVAL * *step)
            };
            (0..).find(is_overdue).unwrap()
        };
        assert_eq!(
            [1, 60, 120, 400].map(Duration::from_millis).map(overdue_at),
            [2, 2, 3, 5]
        );
    }

    #[test]
    fn a_way_is_silent_within_a_second_and_lossy_within_ten() {
        let (start, mut counts) = (
            Instant::now(),
            Counts {
                rtt: RTT,
                ..Counts::default()
            },
        );
        let mut health = Health::new(start);
        assert_eq!(look(&mut health, start, 0..240, &mut counts, 0), (false, false));
        assert!(
            !look(&mut health, start, 240..243, &mut counts, 1000).0,
            "a word may be late"
        );
        assert!(look(&mut health, start, 243..244, &mut counts, 1000).0);
        assert!(!look(&mut health, start, 244..245, &mut counts, 0).0);
        assert!(!look(&mut health, start, 245..360, &mut counts, 10).1);
        assert!(look(&mut health, start, 360..400, &mut counts, 90).1);
        assert!((80..=100).contains(&health.loss_permille), "{}", health.loss_permille);
        assert!(!look(&mut health, start, 400..444, &mut counts, 0).1);
    }
}
