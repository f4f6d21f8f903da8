//! Keeps the wording of refusals out of the replicated state.
//!
//! An op's outcome is stored, so that a retry gets the same answer, and the digest covers it. From feature level 2 only
//! the refusal's variant is stored. Two versions may then word a refusal differently without diverging.

use core_types::feature_level;

use crate::outcome::{Outcome, Refusal};

/// The outcome as a group at `level` stores it.
pub(super) fn stored_form(outcome: &Outcome, level: u32) -> Outcome {
    let mut stored = outcome.clone();
    if level >= feature_level::REFUSAL_CODES {
        let texts = refusals(&mut stored).into_iter().flatten().filter_map(text);
        texts.for_each(String::clear);
    }
    stored
}

/// Fills in the texts of a stored outcome from a dry run of its op, where that is refused with the same code. If the
/// state has changed since and it is not, the text stays empty.
pub(super) fn restore_texts(stored: &mut Outcome, dry_run: impl FnOnce() -> Option<Outcome>) {
    let mut texts = refusals(stored).into_iter().flatten().filter_map(text);
    if !texts.any(|text| text.is_empty()) {
        return;
    }
    let Some(mut fresh) = dry_run() else { return };
    for pair in refusals(stored).into_iter().zip(refusals(&mut fresh)) {
        if let (Some(stored), Some(fresh)) = pair
            && std::mem::discriminant(stored) == std::mem::discriminant(fresh)
            && let (Some(stored), Some(fresh)) = (text(stored), text(fresh))
        {
            *stored = std::mem::take(fresh);
        }
    }
}

/// The refusals of an outcome; for a delivery, by the position of the target.
fn refusals(outcome: &mut Outcome) -> Vec<Option<&mut Refusal>> {
    match outcome {
        Outcome::Refused(refusal) => vec![Some(refusal)],
        Outcome::Delivered(results) => results.iter_mut().map(|result| result.as_mut().err()).collect(),
        Outcome::Conditional { outcome, .. } => refusals(outcome),
        _ => Vec::new(),
    }
}

fn text(refusal: &mut Refusal) -> Option<&mut String> {
    match refusal {
        Refusal::NoSuchObject(text)
        | Refusal::BadName(text)
        | Refusal::Limit(text)
        | Refusal::InUse(text)
        | Refusal::Invalid(text) => Some(text),
        _ => None,
    }
}
