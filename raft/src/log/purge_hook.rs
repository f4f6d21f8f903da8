//! Lets the node sync what only the log's entries make durable, before they are purged (ADR 12).

use futures_util::future::BoxFuture;

use super::SharedLog;

pub(super) type Hook = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

impl SharedLog {
    /// Sets what runs before any replica purges entries. Only the first call has an effect.
    pub fn set_before_purge(&self, hook: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static) {
        let _ = self.inner.before_purge.set(Box::new(hook));
    }

    pub(crate) async fn prepare_purge(&self) {
        if let Some(hook) = self.inner.before_purge.get() {
            hook().await;
        }
    }
}
