//! Makes an assertion work only once in the cluster (SAML Profiles 4.1.4.5).
//!
//! Used assertions are directory records. A login that begins without a quorum is pinned to its process instead: only
//! that process accepts the response, and remembers it. The pin is in the cookie, which the assertion answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::{BoxFuture, Entropy, hex};
use directory::{RecordType, Typed};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sso::{Error, require};
use state::records::{MergePolicy, Scope};
use tokio::time::timeout;

use crate::{Assertion, Saml};

/// The assertions that one person used last.
#[derive(Default, Serialize, Deserialize)]
pub struct SpentAssertions {
    /// The time of issue and the request of each. Once it is full, all older assertions count as used.
    assertions: BTreeSet<(u64, String)>,
}

impl RecordType for SpentAssertions {
    const KIND: &'static str = "saml-assertions";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl SpentAssertions {
    /// Returns whether the assertion was unused.
    fn insert(&mut self, entry: (u64, String)) -> bool {
        let all = &mut self.assertions;
        all.insert(entry.clone()) && (all.len() <= SPENT_MAX || all.pop_first() != Some(entry))
    }
}

/// The logins that are pinned to this process.
pub(crate) struct Pinned {
    process: String,
    /// By person. Only a valid assertion for an existing person adds to it.
    spent: Mutex<BTreeMap<(Scope, String), SpentAssertions>>,
}

impl Pinned {
    pub(crate) fn new(entropy: &dyn Entropy) -> Self {
        Self {
            process: hex::encode(&entropy.bytes::<16>()),
            spent: Mutex::default(),
        }
    }
}

impl Saml {
    /// A random secret, followed by a dot and the pin if there is no quorum.
    pub(crate) async fn new_cookie(&self) -> String {
        let secret = hex::encode(&self.entropy.bytes::<32>());
        match timeout(QUORUM_WAIT, self.directory.confirm()).await {
            Ok(Ok(())) => secret,
            _ => format!("{secret}.{}", self.pinned.process),
        }
    }

    /// Marks an assertion as used by the person with this scope and name. Fails if it was.
    pub fn spend<'a>(
        &'a self,
        assertion: &'a Assertion,
        scope: &'a Scope,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let entry = (assertion.issued, assertion.request.clone());
            if let Some(process) = &assertion.pin {
                require(
                    *process == self.pinned.process,
                    "this login began on another node without a quorum: try again",
                )?;
                let mut spent = self.pinned.spent.lock();
                return require(
                    spent.entry((scope.clone(), name.to_owned())).or_default().insert(entry),
                    USED,
                );
            }
            let spend =
                |record: &mut Typed<SpentAssertions>| require(record.value.insert(entry.clone()), USED).map(|()| true);
            self.directory.update(scope, name, spend).await.map(drop)
        })
    }
}

const USED: &str = "the assertion was already used: try again";
/// How long a new login waits for a quorum before it is pinned.
const QUORUM_WAIT: Duration = Duration::from_secs(2);
/// Assertions that a person's record remembers, at 85 bytes each. So many later logins may overtake one.
const SPENT_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::{SPENT_MAX, SpentAssertions};

    #[test]
    fn a_forgotten_assertion_stays_used() {
        let mut spent = SpentAssertions::default();
        for issued in 0..3 * SPENT_MAX as u64 {
            assert!(spent.insert((issued, String::new())));
            assert!((0..=issued).all(|earlier| !spent.insert((earlier, String::new()))));
        }
        assert_eq!(spent.assertions.len(), SPENT_MAX);
    }
}
