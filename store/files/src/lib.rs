//! Folders and files as records of an account. See `docs/design/files.md`.
//!
//! Rights and locks are enforced here, and a change is durable before its call returns. A node keeps no state.
//! Not here: WebDAV (`dav`), and the pages for users and links (`webmail`).

mod audience;
pub mod backup;
mod batch;
mod content;
mod deleted;
mod drive;
mod error;
mod folder;
mod links;
mod listing;
mod locks;
mod merges;
mod path;
pub mod records;
mod retention;
mod saves;
mod sharing;
#[cfg(test)]
mod tests;
mod transfer;
mod upload;

use std::sync::Arc;

use admin_types::settings;
use core_types::{BoxFuture, feature_level};
use directory::{Access, Account};
use groupware::Groupware;
pub use groupware::Rights;
use mailstore::MailStore;

pub use self::audience::RESTORED;
pub use self::content::Content;
pub use self::deleted::Restored;
pub use self::drive::{Condition, Drive};
pub use self::error::{Error, Result};
pub use self::links::{Link, OpenLink};
pub use self::listing::{Item, Listing};
pub use self::locks::Lock;
pub use self::path::Path;
pub use self::records::{Deleted, Entry};
pub use self::sharing::POINTER;
pub use self::transfer::Transfer;
pub use self::upload::{Body, Upload};

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::links::Link;
    pub use crate::locks::Locks;
    pub use crate::records::{Deleted, DeletedItem, Entry};
    pub use crate::saves::Saves;
    pub use crate::sharing::Grant;
}

/// Checks an upload for malware before it becomes visible.
pub trait Scanner: Send + Sync {
    /// Fails with [`Error::Rejected`], or with an unavailable store if the client should try again.
    fn scan<'a>(&'a self, owner: &'a Account, path: &'a Path, content: &'a Content) -> Boxed<'a, ()>;
}

/// The files of all accounts.
#[derive(Clone)]
pub struct Files {
    groupware: Groupware,
    scanner: Option<Arc<dyn Scanner>>,
}

impl Files {
    /// `groupware` decides who may share with whom.
    #[must_use]
    pub fn new(groupware: Groupware, scanner: Option<Arc<dyn Scanner>>) -> Self {
        Self { groupware, scanner }
    }

    /// Whether users and outsiders are served.
    pub fn is_enabled(&self) -> Boxed<'_, bool> {
        Box::pin(async move {
            let directory = self.store().directory();
            let switch = directory.query(|reader| reader.setting(settings::FILES.name)).await?;
            Ok(switch.as_deref() == Some("on") && directory.level().await? >= feature_level::FILES)
        })
    }

    /// An owner's files as a user may see them. Open it anew for each request.
    pub fn drive<'a>(&'a self, user: &'a Account, owner: &'a Account) -> Boxed<'a, Drive> {
        Box::pin(async move {
            if !self.is_enabled().await? {
                return Err(Error::Disabled);
            }
            let access = self.groupware.access(user).await?;
            match user.id == owner.id {
                true => Ok(Drive::new(self, owner, Some(user), access)),
                false => self.shared_drive(user, owner, access).await,
            }
        })
    }

    /// The same for the server itself: with the owner's rights, without restrictions, and also while files are off.
    #[must_use]
    pub fn unchecked(&self, owner: &Account) -> Drive {
        Drive::new(self, owner, None, Access::default())
    }

    fn store(&self) -> &MailStore {
        self.groupware.store()
    }
}

/// Keeps a large future out of those of its callers.
pub type Boxed<'a, T> = BoxFuture<'a, Result<T>>;
