//! Which accounts an op changes.

use core_types::AccountId;

use super::MailboxOp;

impl MailboxOp {
    /// The op without its condition.
    #[must_use]
    pub fn unconditional(&self) -> &Self {
        match self {
            Self::Conditional(conditional) => &conditional.op,
            op => op,
        }
    }

    /// The accounts that a client's change or a delivery is for. Empty for every other op.
    #[must_use]
    pub fn changed_accounts(&self) -> Vec<AccountId> {
        match self {
            Self::StoreFlags { account, .. }
            | Self::Copy { account, .. }
            | Self::Move { account, .. }
            | Self::Expunge { account, .. }
            | Self::CreateMailbox { account, .. }
            | Self::DeleteMailbox { account, .. }
            | Self::DeleteNamed { account, .. }
            | Self::DeleteEmpty { account, .. }
            | Self::RenameMailbox { account, .. }
            | Self::RenameNamed { account, .. }
            | Self::SetSpecialUse(account, ..)
            | Self::JumpUids(account, _)
            | Self::Subscribe { account, .. }
            | Self::DropKeywords { account, .. } => vec![*account],
            Self::Append(append) => vec![append.account],
            Self::ChangeRecords(batch) => vec![batch.account],
            Self::Deliver(delivery) | Self::DeliverAddressed { delivery, .. } | Self::DeliverNamed(delivery, _) => {
                delivery.targets.iter().map(|target| target.account).collect()
            }
            _ => Vec::new(),
        }
    }
}
