//! The models of the spam classifier.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Names a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelChoice {
    /// The account that owns it; `None` for the shared model.
    pub account: Option<String>,
}

/// What a model has learned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModelStatus {
    /// The account that owns it; `None` for the shared model.
    pub account: Option<String>,
    /// Messages learned as spam.
    pub spam: u64,
    /// Messages learned as legitimate.
    pub ham: u64,
    /// Its stored size.
    pub bytes: u64,
    /// Of the shared model: the accounts that have contributed at least ten messages.
    pub contributors: Option<u64>,
    /// Of the shared model: whether three accounts or the administrator have trained it. It is not used before.
    pub trusted: Option<bool>,
}

/// For `endpoints::TRAIN_CLASSIFIER`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Training {
    /// The account whose folders are read.
    pub account: String,
    /// Trains the shared model instead of the account's, without the limits on an account's contribution.
    #[serde(default)]
    pub shared: bool,
}

/// What a [`Training`] has added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Trained {
    /// Messages learned as spam.
    pub spam: u64,
    /// Messages learned as legitimate.
    pub ham: u64,
}
