//! The last answer of an endpoint that asks every node, so that a dead node does not delay the page.

use std::sync::Arc;
use std::time::Duration;

use admin_api::Endpoint;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;
use ui::Cx;

/// Only for endpoints whose answer is the same for all who may call them.
#[derive(Default)]
pub(super) struct Recent<T> {
    answer: Arc<Mutex<T>>,
    /// Held during a call.
    calling: Arc<Mutex<()>>,
}

impl<T: Clone + Default + DeserializeOwned + Send + 'static> Recent<T> {
    /// A fresh answer if it comes promptly, else the previous one. A slow call goes on, for the next refresh.
    pub(super) async fn fetch(&self, cx: &Cx, endpoint: Endpoint<(), (), T>) -> T {
        if !crate::may(cx, &endpoint) {
            return T::default();
        }
        if let Ok(calling) = Arc::clone(&self.calling).try_lock_owned() {
            let (cx, answer) = (cx.clone(), Arc::clone(&self.answer));
            let call = tokio::spawn(async move {
                let fresh = cx.call(endpoint).await.unwrap_or_default();
                *answer.lock().await = fresh;
                drop(calling);
            });
            let _ = tokio::time::timeout(WAIT, call).await;
        }
        self.answer.lock().await.clone()
    }
}

const WAIT: Duration = Duration::from_millis(120);
