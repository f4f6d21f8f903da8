//! Mail that the filter holds.

/// Why a message is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its score.
    Spam,
    /// Malware.
    Virus,
    /// An attachment rule.
    Attachment,
    /// A block list entry.
    Blocked,
    /// A scanner's request.
    Scanner,
}

/// The value of `DeliveryPlan::hold` for a message that the filter holds.
#[must_use]
pub fn reason(_cause: Cause, detail: &str) -> String {
    detail.to_owned()
}
