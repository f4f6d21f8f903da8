//! Runs a command within a node.

use std::io;

use core_types::BoxFuture;
use futures_util::future::LocalBoxFuture;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::{Failure, output};

/// Runs a procedure [`on_thread`], and returns whether it succeeded. Its output and its failure go to `print`.
pub fn run_job(
    print: Box<dyn Fn(&str) + Send>,
    start: impl FnOnce() -> LocalBoxFuture<'static, Result<(), Failure>> + Send + 'static,
) -> BoxFuture<'static, io::Result<bool>> {
    Box::pin(on_thread(move || {
        output::capture(print);
        let work = start();
        Box::pin(async move { work.await.inspect_err(|failure| output::note(&failure.message)).is_ok() })
    }))
}

/// Runs a future on a thread of its own, because commands block on files. Dropping the result cancels it.
///
/// # Errors
/// If the thread cannot be started, or panics.
pub async fn on_thread<T: Send + 'static>(
    start: impl FnOnce() -> LocalBoxFuture<'static, T> + Send + 'static,
) -> io::Result<T> {
    let (runtime, (mut sender, result)) = (Handle::current(), oneshot::channel());
    let thread = std::thread::Builder::new().name("job".to_owned());
    thread.stack_size(STACK_BYTES).spawn(move || {
        let outcome = runtime.block_on(async {
            tokio::select! {
                biased;
                () = sender.closed() => None,
                outcome = start() => Some(outcome),
            }
        });
        if let Some(outcome) = outcome {
            let _ = sender.send(outcome);
        }
    })?;
    result
        .await
        .map_err(|_| io::Error::other("its thread has ended without a result"))
}

/// That of a main thread, on which the commands run otherwise.
const STACK_BYTES: usize = 8 << 20;
