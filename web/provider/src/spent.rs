//! Makes a code work only once (RFC 6749 4.1.2).
//!
//! The used codes are a record of the user's account: every node reaches it, and a survivor can write it.

use std::collections::BTreeSet;

use directory::RecordType;
use mailstore::AccountMail;
use serde::{Deserialize, Serialize};
use state::records::MergePolicy;

use crate::failure::Failure;
use crate::grant::Grant;

/// The authorization codes that were used last.
#[derive(Default, Serialize, Deserialize)]
pub struct SpentCodes {
    /// The time of issue and the id of the newest codes. Once it is full, all older codes count as used.
    codes: BTreeSet<(u64, String)>,
}

impl RecordType for SpentCodes {
    const KIND: &'static str = "oidc-codes";
    const POLICY: MergePolicy = MergePolicy::IslandWins;
    const ENFORCE_QUOTA: bool = false;
}

impl SpentCodes {
    /// Returns whether the code was unused.
    fn insert(&mut self, code: (u64, String)) -> bool {
        self.codes.insert(code.clone()) && (self.codes.len() <= CODES_MAX || self.codes.pop_first() != Some(code))
    }
}

/// Marks a code as used, durably. Fails if it was.
pub(crate) async fn spend(mail: &AccountMail, grant: &Grant) -> Result<(), Failure> {
    let spend = |record: &mut directory::Typed<SpentCodes>| match record.value.insert((grant.issued, grant.id.clone()))
    {
        true => Ok(true),
        false => Err(Failure::InvalidGrant("the code was already used")),
    };
    mail.update("", spend).await.map(drop)
}

/// Codes that an account remembers, at 50 bytes each. So many later logins may overtake one that is under way.
const CODES_MAX: usize = 32;
