//! The classifier's models: their storage, their cache, and training from what users file.

use directory::Account;
use spam::{Features, Rule};

/// One node's access to the models.
#[derive(Clone)]
pub struct Classifier {}

impl Classifier {
    /// The classifier's rule for an account, or by the shared model alone. Never waits long and never fails.
    pub async fn classify(&self, _account: Option<&Account>, _features: &Features) -> Option<Rule> {
        None
    }
}
