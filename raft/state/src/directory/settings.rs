//! The names of the cluster-wide settings that say who gets mail and how much may be sent.
//!
//! Not here: the settings of the parts above, which they name themselves, and whether a value makes sense.

use core_types::Address;

/// The setting that holds the address for `postmaster@` and `abuse@` every domain of ours that has none of its own.
pub const POSTMASTER_SETTING: &str = "postmaster";

/// The setting that says to how many recipients an account may send within [`core_types::limits::SUBMISSION_WINDOW`],
/// where it is another number than [`core_types::limits::SUBMISSION_RECIPIENTS`].
pub const SUBMISSION_LIMIT_SETTING: &str = "submission.recipients_per_5min";

/// The same for one account.
#[must_use]
pub fn submission_limit_of(account: &Address) -> String {
    format!("{SUBMISSION_LIMIT_SETTING}.{}", account.folded())
}
