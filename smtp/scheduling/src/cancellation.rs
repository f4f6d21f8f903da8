//! Marks the meetings whose deletion was sent as a cancellation or a decline. A client that stores such a meeting again
//! undoes that, however old its dates are. A deletion that sent nothing leaves no mark, so an upload stays silent.
//!
//! A mark is named by the hash of the UID, and its value is the time in seconds.

use mailstore::{AccountMail, StoreError};
use state::records::{Record, RecordChange, RecordKey};

use crate::job::digest;
use crate::records::{put, removal, text_of};

const KIND: &str = "itip-canceled";
const KEPT_SECONDS: i64 = 30 * 24 * 3600;
/// The marks after its own that each new one checks for expiry.
const SWEPT: usize = 16;

/// The changes that mark a meeting.
pub(crate) async fn mark(mail: &AccountMail, uid: &str, now: i64) -> Result<Vec<RecordChange>, StoreError> {
    let name = digest(uid);
    let next = mail.records(KIND, "", Some(&name), SWEPT).await?.records;
    let expired = next.iter().filter(|record| !is_current(record, now));
    let mut changes = Vec::from_iter(expired.map(|record| removal(KIND, &record.name)));
    changes.push(put(KIND, &name, now.to_string()));
    Ok(changes)
}

/// The change that removes a meeting's mark, if it has one.
pub(crate) async fn undo(mail: &AccountMail, uid: &str, now: i64) -> Result<Option<RecordChange>, StoreError> {
    let record = mail.record(&RecordKey::new(KIND, &digest(uid))).await?;
    Ok(record
        .filter(|it| is_current(it, now))
        .map(|it| removal(KIND, &it.name)))
}

fn is_current(record: &Record, now: i64) -> bool {
    text_of(record)
        .parse()
        .is_ok_and(|time: i64| time >= now - KEPT_SECONDS)
}
