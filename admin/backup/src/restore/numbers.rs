//! How far a mailbox's UIDs and MODSEQs can have advanced since a backup. A load goes on above that.
//!
//! The old cluster may have been recovered after the backup, and the same backup may have been restored before. Neither
//! is known here, so the estimate passes any one recovery, and grows with the backup's age.

use admin_api::transfer::{MailboxInfo, MailboxNumbers};

pub(super) fn reached(info: &MailboxInfo, age_millis: u64) -> MailboxNumbers {
    let hours = age_millis / HOUR_MILLIS;
    let uid_next = u64::from(info.uid_next) + RECOVERY_UIDS + hours * HOURLY_UIDS;
    let uid_next = u32::try_from(uid_next).unwrap_or(u32::MAX).min(UID_NEXT_MAX);
    let modseqs = RECOVERY_MODSEQS.saturating_add(hours.saturating_mul(HOURLY_MODSEQS));
    MailboxNumbers {
        uid_validity: info.uid_validity,
        uid_next: uid_next.max(info.uid_next),
        highest_modseq: info.highest_modseq.saturating_add(modseqs),
    }
}

const HOUR_MILLIS: u64 = 3_600_000;
/// The longest jumps of `cluster recover`.
const RECOVERY_UIDS: u64 = 32 << 22;
const RECOVERY_MODSEQS: u64 = 32 << 42;
/// One block of each lane, which is room for 4,096 messages.
const HOURLY_UIDS: u64 = 1 << 17;
const HOURLY_MODSEQS: u64 = 1 << 32;
/// The estimate stops here, so that repeated restores do not use up the UIDs.
const UID_NEXT_MAX: u32 = 1 << 30;

#[cfg(test)]
mod tests {
    use core_types::Uid;
    use state::lanes::{BLOCK_UIDS, next_block};

    use super::*;

    #[test]
    fn a_later_restore_begins_above_an_earlier_one() {
        let after = |uid_next: u32, hours: u64| {
            let info = MailboxInfo {
                uid_next,
                ..MailboxInfo::default()
            };
            reached(&info, hours * HOUR_MILLIS)
        };
        let first_uid = |hours| next_block(Uid(after(7, hours).uid_next)).unwrap().0;
        assert!(first_uid(25) >= first_uid(24) + BLOCK_UIDS);
        assert!(after(7, 25).highest_modseq > after(7, 24).highest_modseq);
        assert_eq!(after(7, 1_000_000).uid_next, UID_NEXT_MAX);
        assert_eq!(after(3_000_000_000, 24).uid_next, 3_000_000_000);
    }
}
