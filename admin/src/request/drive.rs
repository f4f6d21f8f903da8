//! Opens an account's files for a request.

use admin_error::{AdminError, Kind};
use files::records::ENTRY;
use files::{Error, Files};
use mailstore::{AccountMail, StoreError};

use crate::request::context::Context;

/// Without a scanner, because no request uploads anything new.
pub(crate) fn files_of(context: &Context) -> Files {
    Files::new(context.groupware.clone(), None)
}

/// Whether the account has stored a file or folder.
pub(crate) async fn has_files(mail: &AccountMail) -> Result<bool, StoreError> {
    Ok(!mail.records(ENTRY, "", None, 1).await?.records.is_empty())
}

pub(crate) fn from_files(error: Error) -> AdminError {
    let kind = match error {
        Error::Store(StoreError::Unavailable(_)) => Kind::TryAgain,
        Error::Store(error) => return error.into(),
        Error::Denied | Error::Disabled => Kind::NotAllowed,
        Error::OverQuota | Error::Limit(_) => Kind::Exists,
        _ => Kind::Usage,
    };
    AdminError::new(kind, error.to_string())
}

/// Tells the caller of a restore why files are not at their old paths.
pub(crate) fn warn_of_diversion(owner: &directory::Account) {
    super::notes::add_warning(Some(format!(
        "some files of {} go to the folder {}, because their own folder now has shares or links that it lacked then",
        owner.address,
        files::RESTORED
    )));
}
