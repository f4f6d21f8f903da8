//! Applies the policy for public links to calendar feeds. A feed has no password, so a policy that demands one forbids it.

use directory::{Account, LinkRules};

use crate::records::Sharing;
use crate::{Collection, Groupware, Result};

/// What the policy makes of a calendar's feed link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedTerms {
    /// Whether the calendar may have one.
    pub is_allowed: bool,
    /// When the link that it has ends, in seconds since 1970.
    pub expires: Option<u64>,
    /// Whether it has one that works now.
    pub works: bool,
}

/// The rules for one account's feeds, as of one moment.
#[derive(Clone, Copy)]
pub(crate) struct FeedRules {
    rules: LinkRules,
    /// In seconds since 1970.
    pub(crate) now: u64,
}

impl FeedRules {
    pub(crate) fn allow_feeds(self) -> bool {
        self.rules.admits(false)
    }

    /// A link of unknown age is older than any lifetime.
    pub(crate) fn terms(self, sharing: &Sharing) -> FeedTerms {
        let (is_allowed, has_link) = (self.allow_feeds(), sharing.feed.is_some());
        let expires = self.rules.end(sharing.feed_created.unwrap_or_default(), None);
        FeedTerms {
            is_allowed,
            expires: expires.filter(|_| has_link),
            works: is_allowed && has_link && expires.is_none_or(|end| self.now < end),
        }
    }
}

impl Groupware {
    pub(crate) async fn feed_rules(&self, owner: &Account) -> Result<FeedRules> {
        Ok(FeedRules {
            rules: self.store().directory().link_rules(owner).await?,
            now: self.store().clock().now().0 / 1000,
        })
    }

    /// The same as if the owner were not disabled.
    pub(crate) async fn leavers_feed_rules(&self, owner: &Account) -> Result<FeedRules> {
        Ok(FeedRules {
            rules: self.store().directory().leavers_link_rules(owner).await?,
            now: self.store().clock().now().0 / 1000,
        })
    }
}

impl Collection {
    /// What the policy makes of its feed link.
    pub async fn feed_terms(&self) -> Result<FeedTerms> {
        let rules = self.home.0.groupware.feed_rules(self.owner()).await?;
        Ok(rules.terms(&self.sharing().await?))
    }
}
