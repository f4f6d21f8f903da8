//! Method routers for pages. They box each handler, so that axum's generic code is compiled once and not for each page.

use std::sync::Arc;

use axum::routing::{MethodFilter, MethodRouter};
use core_types::BoxFuture;
use ui::{Cx, Reply};

/// Routes `GET` and `HEAD` to a handler.
pub(crate) fn get(handler: impl PageHandler) -> MethodRouter {
    add(MethodRouter::new(), MethodFilter::GET, Arc::new(handler))
}

/// Routes `POST` to a handler.
pub(crate) fn post(handler: impl PageHandler) -> MethodRouter {
    add(MethodRouter::new(), MethodFilter::POST, Arc::new(handler))
}

/// Routes a page and the form that is posted to the same path.
pub(crate) fn get_post(show: impl PageHandler, save: impl PageHandler) -> MethodRouter {
    add(get(show), MethodFilter::POST, Arc::new(save))
}

/// An `async fn(Cx) -> Reply`. A handler with other arguments is routed with [`axum::routing`].
pub(crate) trait PageHandler: Send + Sync + 'static {
    fn reply(&self, cx: Cx) -> BoxFuture<'static, Reply>;
}

impl<H, F> PageHandler for H
where
    H: Fn(Cx) -> F + Send + Sync + 'static,
    F: Future<Output = Reply> + Send + 'static,
{
    fn reply(&self, cx: Cx) -> BoxFuture<'static, Reply> {
        Box::pin(self(cx))
    }
}

fn add(router: MethodRouter, method: MethodFilter, handler: Arc<dyn PageHandler>) -> MethodRouter {
    router.on(method, move |cx: Cx| handler.reply(cx))
}
