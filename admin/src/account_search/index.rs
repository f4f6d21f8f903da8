//! Walks the directory's index of account addresses, which is ordered by domain and folded local part.

use core_types::{AccountId, Domain, GroupId, codec};
use mailstore::{MailStore, StoreError};

/// Visits the folded local part and the id of each account of a domain, in order, without reading its row.
pub(crate) async fn for_each_account(
    store: &MailStore,
    domain: &Domain,
    visit: &mut (dyn FnMut(&str, AccountId) + Send),
) -> Result<(), StoreError> {
    let [from, to] = [0, 1].map(|end| [&[ADDRESS_SPACE], domain.as_str().as_bytes(), &[end]].concat());
    let scanned = store.groups().query(GroupId::DIRECTORY, |view| {
        let mut is_intact = true;
        view.scan(&from, &to, &mut |key, value| {
            let local_part = key.get(from.len()..).and_then(|rest| str::from_utf8(rest).ok());
            match (local_part, codec::decode(ROW_VERSION, value, 64)) {
                (Some(local_part), Ok(account)) => visit(local_part, account),
                _ => is_intact = false,
            }
            is_intact
        })?;
        Ok(is_intact)
    });
    match scanned.await? {
        true => Ok(()),
        false => Err(StoreError::Internal(format!(
            "the address index of {domain} is corrupt"
        ))),
    }
}

/// Both are released formats: see "Index" in `docs/design/formats.md`.
const ADDRESS_SPACE: u8 = 0x46;
const ROW_VERSION: u8 = 1;
