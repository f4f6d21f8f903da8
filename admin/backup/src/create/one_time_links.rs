//! Keeps one-time links out of backups. A link that is used after a backup would work again after its restore.
//!
//! The recovery codes of a second factor stay. They are worthless without the password, and they are the only way in
//! for a user whose lost device the restore brings back.

use admin_api::system_state::{RecordValue, StoredRecord, SystemState};
use directory::RecordType;
use identity::administrators::Administrator;
use identity::invitations::Invitation;
use identity::recovery::Recovery;

/// Removes the invitations, and spends the links of administrators and of password recovery.
pub(super) fn remove(system: &mut SystemState) {
    edit(&mut system.records, Administrator::spend_link);
    for account in &mut system.accounts {
        account.records.retain(|record| record.kind != Invitation::KIND);
        edit(&mut account.records, Recovery::spend_all);
    }
}

/// A value that cannot be decoded has no link that works, and stays as it is.
fn edit<T: RecordType>(records: &mut [StoredRecord], change: fn(&mut T)) {
    for record in records.iter_mut().filter(|record| record.kind == T::KIND) {
        if let Ok(mut value) = serde_json::from_slice::<T>(&record.value.bytes().unwrap_or_default()) {
            change(&mut value);
            if let Ok(changed) = serde_json::to_vec(&value) {
                record.value = RecordValue::new(changed);
            }
        }
    }
}
