//! Finds requests that state their length twice (RFC 9112 6.3).
//!
//! hyper drops the redundant field before a handler sees it, so this looks at the bytes. It misses pipelined requests;
//! for those hyper lets `Transfer-Encoding` win, and closes the connection afterwards.

use std::sync::Arc;

use axum::http::Method;
use listener::BoxStream;
use parking_lot::{Mutex, MutexGuard};
use tokio_util::io::InspectReader;

/// The first bytes that a client has sent since the last response.
#[derive(Clone, Default)]
pub(crate) struct RawHead(Arc<Mutex<Vec<u8>>>);

impl RawHead {
    pub(crate) fn watch(&self, stream: BoxStream) -> BoxStream {
        let head = self.clone();
        Box::new(InspectReader::new(stream, move |read: &[u8]| {
            let mut bytes = head.bytes();
            let room = HEAD_BYTES_MAX.saturating_sub(bytes.len());
            bytes.extend_from_slice(read.get(..room).unwrap_or(read));
        }))
    }

    pub(crate) fn has_two_lengths(&self, method: &Method) -> bool {
        let bytes = self.bytes();
        let text = String::from_utf8_lossy(bytes.trim_ascii_start());
        let lines = text.lines().take_while(|line| !line.is_empty());
        let lengths = lines.filter_map(|line| line.split_once(':')).filter(|(name, _)| {
            name.eq_ignore_ascii_case("content-length") || name.eq_ignore_ascii_case("transfer-encoding")
        });
        text.starts_with(method.as_str()) && lengths.count() > 1
    }

    pub(crate) fn clear(&self) {
        self.bytes().clear();
    }

    fn bytes(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock()
    }
}

/// The largest head that `web::serve` accepts.
const HEAD_BYTES_MAX: usize = 32 * 1024;
