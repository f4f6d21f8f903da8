//! Lets a handler add [`Notes`] to its response, whose body has a released shape.

use std::cell::RefCell;

use admin_api::local::Notes;

tokio::task_local! {
    static NOTES: RefCell<Notes>;
}

/// Runs a handler, and returns its notes with its result.
pub(crate) async fn collect<T>(handler: impl Future<Output = T>) -> (T, Notes) {
    NOTES
        .scope(RefCell::default(), async { (handler.await, NOTES.with(RefCell::take)) })
        .await
}

/// Says whether the request has nothing to do. For an object with a version, the pipeline finds that out.
pub(crate) fn set_unchanged(is_unchanged: bool) {
    let _ = NOTES.try_with(|notes| notes.borrow_mut().is_unchanged = is_unchanged);
}

pub(crate) fn add_warning(warning: Option<String>) {
    let _ = NOTES.try_with(|notes| {
        let all = &mut notes.borrow_mut().warning;
        *all = all
            .take()
            .into_iter()
            .chain(warning)
            .reduce(|first, next| format!("{first}; {next}"));
    });
}
