//! Applies the policy for public links, both when one is made and whenever one is used.
//!
//! A link that the policy forbids is suspended and not deleted, so its owner still sees it and can revoke it.

use admin_types::login_policy::{LoginRules, REFUSE_WEAK_ON_WEB};
use admin_types::settings::ON;
use core_types::limits::PASSWORD_BYTES_MAX;
use directory::LinkRules;
use identity::passwords::{self, Verdict, Weakness};

use crate::{Boxed, Drive, Link, OpenLink, Result};

/// Why a link was not made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkRefusal {
    /// Links are off, or the account may not send.
    #[error("this account may not publish links: ask your administrator")]
    Forbidden,
    /// It has no password.
    #[error("a link needs a password")]
    NoPassword,
    /// Its password is easy to guess.
    #[error("the link's password is refused: {0}")]
    WeakPassword(Weakness),
    /// Its password is empty or too long.
    #[error("a link's password has 1 to {PASSWORD_BYTES_MAX} bytes")]
    InvalidPassword,
}

impl Link {
    /// Whether it works at a time, in seconds since 1970.
    #[must_use]
    pub fn works(&self, rules: LinkRules, now: u64) -> bool {
        !self.lacks_author
            && rules.admits(self.password_hash.is_some() && !self.has_weak_password)
            && rules.end(self.created, self.expires).is_none_or(|end| now < end)
    }
}

impl OpenLink {
    /// Whether the policy accepts the password that a visitor has shown to be right. A link from before policies
    /// does not say how good its password is, and a hash cannot be judged.
    #[must_use]
    pub fn accepts(&self, password: &str) -> bool {
        !self.rules.needs_password || weakness(password).is_none()
    }
}

impl Drive {
    /// The rules for links to these files. A user who may not publish links cannot publish a team's either.
    pub fn link_rules(&self) -> Boxed<'_, LinkRules> {
        Box::pin(async move {
            let directory = self.mail.store().directory();
            let mut rules = directory.link_rules(self.owner()).await?;
            if let Some(user) = self.user.as_ref().filter(|user| user.id != self.owner().id) {
                rules.is_allowed &= directory.link_rules(user).await?.is_allowed;
            }
            Ok(rules)
        })
    }

    /// A link that meets the rules, without its secret. A later end than they allow is brought forward.
    pub(crate) async fn allowed_link(&self, expires: Option<u64>, password: Option<&str>) -> Result<Link> {
        let (rules, directory) = (self.link_rules().await?, self.mail.store().directory());
        let created = self.now().0 / 1000;
        let mut link = Link::default();
        (link.created, link.expires) = (created, rules.end(created, expires));
        let password = match password {
            _ if !rules.is_allowed => return Err(LinkRefusal::Forbidden.into()),
            None if rules.needs_password => return Err(LinkRefusal::NoPassword.into()),
            None => return Ok(link),
            Some(password) => password,
        };
        directory::check_password(password.as_bytes()).map_err(|_| LinkRefusal::InvalidPassword)?;
        if let Some(weakness) = weakness(password) {
            let switch = directory
                .query(|reader| reader.setting(REFUSE_WEAK_ON_WEB.name))
                .await?;
            let is_too_short = matches!(weakness, Weakness::Short(_)) && switch.as_deref() == Some(ON);
            if rules.needs_password || is_too_short {
                return Err(LinkRefusal::WeakPassword(weakness).into());
            }
            link.has_weak_password = true;
        }
        let hash = directory.hash_password(password.as_bytes()).await;
        link.password_hash = Some(hash.map_err(|_| LinkRefusal::InvalidPassword)?);
        Ok(link)
    }
}

/// It depends on nothing but the password, so a link that was accepted stays so.
fn weakness(password: &str) -> Option<Weakness> {
    match passwords::check(&LoginRules::default(), &[], password) {
        Verdict::Accept => None,
        Verdict::Warn(weakness) | Verdict::Refuse(weakness) => Some(weakness),
    }
}
