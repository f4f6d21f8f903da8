//! Look-ups in the directory: recipients, accounts, domains.

use std::time::Duration;

use consensus::QueryError;
use core_types::{AccountId, Address, BoxFuture, Domain, GroupId};
use state::ReadError;
use state::directory::logins::WithPending;
use state::directory::{ListRecipients, Reader, Recipients, Resolution};
use state::rows::{AliasRow, DirectoryAccountRow, DomainRow, ListRow};

use crate::{Account, Directory};

/// Who gets mail for an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// These accounts here, these addresses elsewhere, and the members of these lists.
    Known {
        /// Accounts of ours, each once.
        accounts: Vec<Account>,
        /// Addresses of other domains.
        foreign: Vec<Address>,
        /// Distribution lists, each once.
        lists: Vec<List>,
    },
    /// The address leads too far or to too many: an administrator must mend it.
    TooMany,
    /// Nobody: the domain is ours, and the directory's majority confirmed that it has no such address.
    Unknown,
    /// Nobody, as `Unknown`; but the domain must have that address (`postmaster`, `abuse`): an administrator must say who
    /// gets its mail.
    Unattended,
    /// The domain is not ours, confirmed in the same way.
    NotLocal,
}

/// A distribution list, and who gets what is sent to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct List {
    /// Its settings.
    pub row: ListRow,
    /// Accounts of ours, each once.
    pub accounts: Vec<Account>,
    /// Addresses of other domains, each once.
    pub foreign: Vec<Address>,
    /// Members that lead to nobody, as confirmed by the directory's quorum.
    pub gone: Vec<Address>,
    /// Members that lead to nobody in this node's replica, while no quorum confirms that. Their mail is queued.
    pub unconfirmed: Vec<Address>,
}

/// A look-up could not be answered; why. Try again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the directory cannot answer now: {0}")]
pub struct LookupError(pub String);

impl Directory {
    /// Who gets mail for an address. A negative answer is confirmed at the majority.
    ///
    /// # Errors
    /// [`LookupError`], also where a negative answer cannot be confirmed.
    pub fn recipient<'a>(&'a self, address: &'a Address) -> BoxFuture<'a, Result<Recipient, LookupError>> {
        Box::pin(async move { self.recipient_without(address, &[]).await })
    }

    /// The same for mail that these lists do not take: whoever forwards it to them keeps it. A list that stands behind the
    /// address itself is found all the same.
    ///
    /// # Errors
    /// As [`Directory::recipient`].
    pub async fn recipient_without(&self, address: &Address, closed: &[Address]) -> Result<Recipient, LookupError> {
        self.resolve(|reader| reader.resolve_without(address, closed)).await
    }

    /// Who gets a list's mail for one of its members. The catch-all does not.
    ///
    /// # Errors
    /// As [`Directory::recipient`].
    pub async fn list_member(&self, member: &Address) -> Result<Recipient, LookupError> {
        self.resolve(|reader| reader.resolve_member(member)).await
    }

    async fn resolve(
        &self,
        resolve: impl Fn(&Reader<'_>) -> Result<Resolution, ReadError> + Send + Sync,
    ) -> Result<Recipient, LookupError> {
        let found = self.query(&resolve).await?;
        let (is_positive, has_gone) = match &found {
            Resolution::Recipients(recipients) => (
                all_active(recipients),
                recipients.lists.iter().any(|list| !list.gone.is_empty()),
            ),
            Resolution::TooMany => (true, false),
            Resolution::Unknown | Resolution::Unattended | Resolution::NotLocal => (false, false),
        };
        let (found, is_confirmed) = if is_positive && !has_gone {
            (found, false)
        } else {
            match self.confirm().await {
                Ok(()) => (self.query(&resolve).await?, true),
                // A member that is gone does not keep a list's mail from the others for as long as a site is cut off.
                Err(_) if is_positive => (found, false),
                Err(error) => return Err(error),
            }
        };
        Ok(match found {
            Resolution::Recipients(recipients) => {
                if !all_active(&recipients) {
                    return Err(LookupError("the account is being set up".to_owned()));
                }
                let list = |list: ListRecipients| {
                    let (gone, unconfirmed) = match is_confirmed {
                        true => (list.gone, Vec::new()),
                        false => (Vec::new(), list.gone),
                    };
                    List {
                        accounts: list.accounts.iter().map(Account::from).collect(),
                        foreign: list.remote,
                        gone,
                        unconfirmed,
                        row: list.list,
                    }
                };
                Recipient::Known {
                    accounts: recipients.accounts.iter().map(Account::from).collect(),
                    foreign: recipients.remote,
                    lists: recipients.lists.into_iter().map(list).collect(),
                }
            }
            Resolution::TooMany => Recipient::TooMany,
            Resolution::Unknown => Recipient::Unknown,
            Resolution::Unattended => Recipient::Unattended,
            Resolution::NotLocal => Recipient::NotLocal,
        })
    }

    /// Whether an account may send under an address: its own, with or without a subaddress, or an alias that leads to it. A
    /// "no" is confirmed at the majority.
    ///
    /// # Errors
    /// [`LookupError`], also where a "no" cannot be confirmed.
    pub async fn owns(&self, account: AccountId, address: &Address) -> Result<bool, LookupError> {
        if self.query(|reader| reader.owners(address)).await?.contains(&account) {
            return Ok(true);
        }
        self.confirm().await?;
        Ok(self.query(|reader| reader.owners(address)).await?.contains(&account))
    }

    /// The account with this address, active or not.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn account(&self, address: &Address) -> Result<Option<DirectoryAccountRow>, LookupError> {
        self.query(|reader| reader.account_by_address(address)).await
    }

    /// Every domain of ours.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn domains(&self) -> Result<Vec<DomainRow>, LookupError> {
        self.query(|reader| reader.domains()).await
    }

    /// Every alias.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn aliases(&self) -> Result<Vec<AliasRow>, LookupError> {
        self.query(|reader| reader.aliases()).await
    }

    /// Whether a domain is ours, as this node knows it.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn is_local(&self, domain: &Domain) -> Result<bool, LookupError> {
        self.query(|reader| reader.is_local_domain(domain)).await
    }

    /// Reads the local replica, with the login changes that wait for a quorum. Addresses resolve by the policies as
    /// of now, and through allowed forwarding only.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn query<T: Send>(
        &self,
        read: impl FnOnce(&Reader<'_>) -> Result<T, ReadError> + Send,
    ) -> Result<T, LookupError> {
        self.inner
            .groups
            .query(GroupId::DIRECTORY, |base| {
                let pending = &*self.pending_logins();
                let overlaid = WithPending { base, pending };
                let reader = Reader::new(if pending.is_empty() { base } else { &overlaid });
                let reader = reader.with_rules(&crate::service_policy::AddressPolicies, self.inner.clock.now());
                read(&reader.with_forwarding_filter(&crate::sending::allowed_forwarding))
            })
            .await
            .map_err(|error| match error {
                QueryError::Unavailable(unavailable) => LookupError(unavailable.to_string()),
                QueryError::State(error) => LookupError(error.to_string()),
            })
    }

    /// Returns once the local replica has everything that was acknowledged before.
    ///
    /// # Errors
    /// [`LookupError`] when no majority answers in time.
    pub async fn confirm(&self) -> Result<(), LookupError> {
        let barrier = self
            .inner
            .groups
            .read_barrier(GroupId::DIRECTORY, CONFIRM_TIMEOUT)
            .await;
        barrier.map_err(|error| LookupError(error.to_string()))
    }
}

fn all_active(recipients: &Recipients) -> bool {
    let of_lists = recipients.lists.iter().flat_map(|list| &list.accounts);
    recipients.accounts.iter().chain(of_lists).all(|account| account.active)
}

impl From<&DirectoryAccountRow> for Account {
    fn from(row: &DirectoryAccountRow) -> Self {
        Self {
            id: row.account,
            address: row.address.clone(),
            group: row.group,
        }
    }
}

/// How long a negative answer waits for its confirmation: shorter than the timeouts of SMTP clients.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
