//! The errors of DMARC and TLS reports, as the admin API gives them.

use admin::{AdminError, Kind};
use reports::Error;

pub(crate) fn to_admin(error: Error) -> AdminError {
    match error {
        Error::Usage(text) => AdminError::new(Kind::Usage, text),
        Error::NotConfigured(text) => AdminError::new(Kind::NotAllowed, text),
        Error::Lookup(error) => error.into(),
        Error::Store(error) => error.into(),
    }
}
