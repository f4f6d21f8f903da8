//! The kind of each error of the lower layers.

use consensus::ProposeError;
use directory::{LookupError, PasswordError, RecordError};
use filter::hold;
use filter::training::TrainingError;
use mailauth::KeyError;
use mailstore::StoreError;
use scanners::ManageError;
use scripts::ScriptError;
use state::Refusal;

use crate::{AdminError, Kind};

impl From<Refusal> for AdminError {
    fn from(refusal: Refusal) -> Self {
        let kind = match &refusal {
            Refusal::NoSuchAccount | Refusal::NoSuchMailbox | Refusal::NoSuchObject(_) => Kind::NoSuchObject,
            Refusal::AlreadyExists | Refusal::OverQuota | Refusal::Limit(_) => Kind::Exists,
            Refusal::InUse(_) | Refusal::InboxStays | Refusal::BadToken | Refusal::NeedsLevel(_) => Kind::NotAllowed,
            Refusal::IntoItself | Refusal::BadName(_) | Refusal::Invalid(_) => Kind::Usage,
            Refusal::OpIdReused | Refusal::AlreadySettled => Kind::Failed,
            Refusal::NeedsMajority => Kind::Unreachable,
            Refusal::Held(_) | Refusal::Moved(_) | Refusal::RecordConflict(_) | Refusal::StateChanged => Kind::TryAgain,
        };
        Self::new(kind, refusal.to_string())
    }
}

impl From<ProposeError> for AdminError {
    fn from(error: ProposeError) -> Self {
        let kind = match &error {
            ProposeError::Unknown | ProposeError::StaleAndUnknown => Kind::TryAgain,
            ProposeError::TooLarge => Kind::Usage,
            _ => Kind::Unreachable,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<StoreError> for AdminError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Refused(refusal) => refusal.into(),
            StoreError::Unknown => Self::new(Kind::TryAgain, error.to_string()),
            StoreError::Unavailable(_) => Self::new(Kind::Unreachable, error.to_string()),
            _ => Self::new(Kind::Failed, error.to_string()),
        }
    }
}

impl From<LookupError> for AdminError {
    fn from(error: LookupError) -> Self {
        Self::new(Kind::Unreachable, error.to_string())
    }
}

impl From<PasswordError> for AdminError {
    fn from(error: PasswordError) -> Self {
        let kind = if matches!(error, PasswordError::Failed(_)) {
            Kind::Failed
        } else {
            Kind::Usage
        };
        Self::new(kind, error.to_string())
    }
}

impl From<RecordError> for AdminError {
    fn from(error: RecordError) -> Self {
        match error {
            RecordError::Refused(refusal) => refusal.into(),
            RecordError::Propose(error) => error.into(),
            RecordError::Lookup(error) => error.into(),
            RecordError::Json(error) => Self::new(Kind::Failed, error.to_string()),
        }
    }
}

impl From<audit::Error> for AdminError {
    fn from(error: audit::Error) -> Self {
        match error {
            audit::Error::Record(error) => error.into(),
            audit::Error::Invalid(text) => Self::new(Kind::Usage, text),
            other => Self::new(Kind::Failed, other.to_string()),
        }
    }
}

impl From<TrainingError> for AdminError {
    fn from(error: TrainingError) -> Self {
        match error {
            TrainingError::Store(error) => error.into(),
            TrainingError::Directory(error) => error.into(),
            TrainingError::Unreadable => Self::new(Kind::Failed, error.to_string()),
            TrainingError::Quota => Self::new(Kind::Exists, error.to_string()),
        }
    }
}

impl From<groupware::Error> for AdminError {
    fn from(error: groupware::Error) -> Self {
        match error {
            groupware::Error::Store(error @ StoreError::Unavailable(_)) => Self::new(Kind::TryAgain, error.to_string()),
            groupware::Error::Store(error) => error.into(),
            groupware::Error::InvalidName => Self::new(Kind::Usage, format!("invalid request: {error}")),
            error => Self::new(Kind::Failed, error.to_string()),
        }
    }
}

impl From<KeyError> for AdminError {
    fn from(error: KeyError) -> Self {
        match error {
            KeyError::Record(error) => error.into(),
            KeyError::NotImported(_) => Self::new(Kind::Usage, error.to_string()),
            KeyError::Unusable(..) => Self::new(Kind::Failed, error.to_string()),
        }
    }
}

impl From<hold::Error> for AdminError {
    fn from(error: hold::Error) -> Self {
        let kind = match error {
            hold::Error::Usage(_) => Kind::Usage,
            hold::Error::NotFound(_) => Kind::NoSuchObject,
            hold::Error::Unavailable(_) => Kind::Unreachable,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<sso::Error> for AdminError {
    fn from(error: sso::Error) -> Self {
        let kind = match error {
            sso::Error::Record(error) => return error.into(),
            sso::Error::Invalid(_) | sso::Error::Unavailable(_) => Kind::Usage,
            sso::Error::NoSuchProvider(..) => Kind::NoSuchObject,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<ManageError> for AdminError {
    fn from(error: ManageError) -> Self {
        let kind = match error {
            ManageError::Record(error) => return error.into(),
            ManageError::Lookup(error) => return error.into(),
            ManageError::Invalid(_) => Kind::Usage,
            ManageError::Exists(_) | ManageError::TooMany => Kind::Exists,
            ManageError::NoSuchScanner(_) => Kind::NoSuchObject,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<ScriptError> for AdminError {
    fn from(error: ScriptError) -> Self {
        let kind = match error {
            ScriptError::Store(error) => return error.into(),
            ScriptError::BadName | ScriptError::Invalid(_) | ScriptError::TooLarge(_) => Kind::Usage,
            ScriptError::NotFound(_) => Kind::NoSuchObject,
            ScriptError::AlreadyExists(_) => Kind::Exists,
            ScriptError::Active(_) | ScriptError::Forbidden(_) | ScriptError::TooMany | ScriptError::OverQuota => {
                Kind::NotAllowed
            }
        };
        Self::new(kind, error.to_string())
    }
}
