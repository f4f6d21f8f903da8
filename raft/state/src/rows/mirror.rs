//! What the directory says of a mailbox group that two sites have.

use core_types::{GroupId, SiteId};
use serde::{Deserialize, Serialize};

use super::GroupRow;

/// The two sites of a group. It votes at the one that [`GroupRow::site`] names, and the other one follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorRow {
    /// The group.
    pub group: GroupId,
    /// Where it votes while all is well.
    pub home: SiteId,
    /// The other site.
    pub at: SiteId,
    /// The site that follows takes over when the other one has been gone for so long, and a third one agrees. `None`: only by hand.
    pub fail_over_seconds: Option<u64>,
}

impl MirrorRow {
    /// The site at which the group votes now, and the one that follows.
    #[must_use]
    pub fn sides(&self, group: &GroupRow) -> (SiteId, SiteId) {
        if self.has_failed_over(group) {
            (self.at, self.home)
        } else {
            (self.home, self.at)
        }
    }

    /// Whether the group goes on away from its home.
    #[must_use]
    pub fn has_failed_over(&self, group: &GroupRow) -> bool {
        group.site != Some(self.home)
    }

    /// Whether this is one of its two sites.
    #[must_use]
    pub fn concerns(&self, site: SiteId) -> bool {
        self.home == site || self.at == site
    }
}
