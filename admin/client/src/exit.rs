//! Exit codes, and the error of a command.

use std::fmt;

/// Exit codes: `sysexits.h`, where it has a word for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// It failed.
    Failed = 1,
    /// The arguments are invalid.
    Usage = 2,
    /// There is no such object.
    NoSuchObject = 67,
    /// The cluster, or its quorum, cannot be reached.
    Unreachable = 69,
    /// The object exists already, or a quota would be exceeded.
    Exists = 73,
    /// It may work later.
    TryAgain = 75,
    /// It is not allowed.
    NotAllowed = 77,
    /// The configuration is wrong.
    Configuration = 78,
}

impl Exit {
    /// The exit of this code; anything unknown is [`Exit::Failed`].
    #[must_use]
    pub fn of_code(code: u8) -> Self {
        match code {
            2 => Self::Usage,
            67 => Self::NoSuchObject,
            69 => Self::Unreachable,
            73 => Self::Exists,
            75 => Self::TryAgain,
            77 => Self::NotAllowed,
            78 => Self::Configuration,
            _ => Self::Failed,
        }
    }

    /// The word for it in JSON, as the admin API has it.
    #[must_use]
    pub const fn kind(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Usage => "usage",
            Self::NoSuchObject => "no_such_object",
            Self::Unreachable => "unreachable",
            Self::Exists => "exists",
            Self::TryAgain => "try_again",
            Self::NotAllowed => "not_allowed",
            Self::Configuration => "configuration",
        }
    }
}

/// Why a command failed, and with which code it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// The error message. Empty if the command's output already says it.
    pub message: String,
}

impl Failure {
    /// A failure with its message.
    #[must_use]
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self {
            exit,
            message: message.into(),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}
