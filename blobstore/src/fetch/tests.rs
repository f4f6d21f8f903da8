//! A blob at another site, and lanes of several speeds that lead there. Time is that of a paused clock.

use async_trait::async_trait;
use core_types::limits::{BLOB_FRAME_BYTES, BLOB_FRAMES_AHEAD_MAX, BLOB_PART_KEPT};
use parking_lot::Mutex;
use platform::FaultyDisk;
use transport::{Service, ServiceId};

use super::*;
use crate::BlobService;
use crate::testing::{get, message, open, put};

const THERE: &[NodeId] = &[NodeId(2)];

struct Lines {
    service: BlobService,
    /// Seconds that a frame takes on each.
    seconds: Vec<u64>,
    /// Frames from this one on do not come.
    cut_at: AtomicUsize,
    /// Lane, frame and class.
    asked: Mutex<Vec<(usize, usize, Class)>>,
}

#[async_trait]
impl Rpc for Lines {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    async fn call(
        &self,
        to: NodeId,
        class: Class,
        service: ServiceId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        self.call_by(0, to, class, service, request, timeout).await
    }

    fn lanes(&self, _: NodeId) -> usize {
        self.seconds.len()
    }

    async fn call_by(
        &self,
        lane: usize,
        to: NodeId,
        class: Class,
        _: ServiceId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        if let Ok(Request::ReadFrame { index, .. }) = BlobProtocol::decode_request(&request) {
            self.asked.lock().push((lane, index as usize, class));
            let time = Duration::from_secs(self.seconds[lane]);
            tokio::time::sleep(time.min(timeout)).await;
            if time > timeout || index as usize >= self.cut_at.load(Ordering::SeqCst) {
                return Err(CallError::NoAnswer(to));
            }
        }
        Ok(self.service.serve(self.node(), request).await.unwrap())
    }

    fn is_reachable(&self, _: NodeId) -> bool {
        true
    }

    fn is_remote(&self, to: NodeId) -> bool {
        THERE.contains(&to)
    }
}

struct Scene {
    lines: Arc<Lines>,
    fetcher: Fetcher,
    id: BlobId,
    raw: Vec<u8>,
}

impl Scene {
    async fn new(frames: usize, seconds: &[u64]) -> Self {
        let there = open(&FaultyDisk::new()).await;
        let raw = message(BLOB_FRAME_BYTES - 1, 1).repeat(frames);
        let id = put(&there, &raw).await.unwrap();
        let lines = Arc::new(Lines {
            service: BlobService::new(there),
            seconds: seconds.to_vec(),
            cut_at: AtomicUsize::new(usize::MAX),
            asked: Mutex::default(),
        });
        let fetcher = Fetcher::new(open(&FaultyDisk::new()).await, lines.clone()).over_wan();
        Self {
            lines,
            fetcher,
            id,
            raw,
        }
    }

    /// The seconds that it took, and the frames that were asked for.
    async fn fetch(&self) -> (u64, Vec<usize>) {
        self.lines.asked.lock().clear();
        let begun = Instant::now();
        self.fetcher.fetch(self.id, THERE).await.unwrap();
        let seconds = begun.elapsed().as_secs();
        assert!(get(&self.fetcher.store, self.id).await.unwrap() == self.raw);
        (seconds, self.lines.asked.lock().iter().map(|asked| asked.1).collect())
    }
}

#[tokio::test(start_paused = true)]
async fn three_lanes_take_a_third_of_the_time_and_nothing_comes_twice() {
    assert_eq!(Scene::new(6, &[4, 4, 4]).await.fetch().await, (8, (0..6).collect()));
}

#[tokio::test(start_paused = true)]
async fn a_slow_lane_neither_holds_up_a_fast_one_nor_lets_frames_pile_up() {
    let (seconds, asked) = Scene::new(12, &[30, 1]).await.fetch().await;
    assert_eq!(seconds, 12);
    assert_eq!(asked.iter().rposition(|index| *index == 0), Some(BLOB_FRAMES_AHEAD_MAX));
}

#[tokio::test(start_paused = true)]
async fn lanes_that_share_a_slow_line_have_more_time() {
    let slow = BLOB_FETCH_FAR_TIMEOUT.as_secs() * 3 / 2;
    assert_eq!(Scene::new(2, &[slow, slow]).await.fetch().await, (slow, vec![0, 1]));
}

#[tokio::test(start_paused = true)]
async fn what_broke_off_goes_on_where_it_was_unless_that_is_long_ago() {
    for (pause, first) in [(BLOB_PART_KEPT / 2, 2), (BLOB_PART_KEPT * 2, 0)] {
        let scene = Scene::new(4, &[1, 1]).await;
        scene.lines.cut_at.store(2, Ordering::SeqCst);
        assert!(scene.fetcher.fetch(scene.id, THERE).await.is_err());
        scene.lines.cut_at.store(usize::MAX, Ordering::SeqCst);
        tokio::time::sleep(pause).await;
        assert_eq!(scene.fetch().await.1, (first..4).collect::<Vec<_>>());
    }
}

#[tokio::test(start_paused = true)]
async fn only_what_is_urgent_and_at_another_site_is_no_bulk() {
    for (is_urgent, node, class) in [(true, 2, Class::Blob), (false, 2, Class::Bulk), (true, 3, Class::Bulk)] {
        let Scene { lines, fetcher, id, .. } = Scene::new(1, &[1]).await;
        let fetcher = if is_urgent { fetcher.urgently() } else { fetcher };
        fetcher.fetch(id, &[NodeId(node)]).await.unwrap();
        assert_eq!(*lines.asked.lock(), [(0, 0, class)]);
    }
}
