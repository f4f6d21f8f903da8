//! Sync tokens, and the changes since one (RFC 6578).
//!
//! A token is `COLLECTION.VERSION`: a hash that names the collection, and the account's record version. While the first
//! listing is unfinished, the last name follows in hexadecimal.

use std::collections::BTreeSet;
use std::sync::Arc;

use core_types::{BoxFuture, hex};
use state::records::Version;

use crate::home::allow_if;
use crate::records::{OBJECT, conflict_original, hash};
use crate::{Collection, Entry, Error, Result, Rights};

/// What happened in a collection since a token.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// The objects that are new or changed.
    pub changed: Vec<Arc<Entry>>,
    /// The names of those that are gone.
    pub removed: Vec<String>,
    /// The token of the next request.
    pub token: String,
    /// Whether the limit cut the list short.
    pub more: bool,
}

impl Collection {
    /// At most `limit` changes since a token. Without one, every object is new.
    pub fn changes<'a>(&'a self, token: Option<&'a str>, limit: usize) -> BoxFuture<'a, Result<Changes>> {
        Box::pin(async move {
            allow_if(self.rights >= Rights::Read)?;
            let (version, after) = self
                .parse_token(token.unwrap_or(&self.sync_token))
                .ok_or(Error::InvalidToken)?;
            let limit = limit.max(1);
            if token.is_some() && after.is_none() {
                return self.changes_since(version, limit).await;
            }
            let mut changed = self.select(|entry| Some(&entry.name) > after.as_ref()).await?;
            let more = changed.len() > limit;
            changed.truncate(limit);
            let token = self.token(version, changed.last().filter(|_| more).map(|last| last.name.as_str()));
            Ok(Changes {
                changed,
                removed: Vec::new(),
                token,
                more,
            })
        })
    }

    async fn changes_since(&self, mut version: Version, limit: usize) -> Result<Changes> {
        let (prefix, mut names, mut more) = (self.path.object("").name, BTreeSet::new(), self.computed.is_none());
        let mut has_changes = false;
        while more {
            // With no room left, it only finds out whether the further changes are of this collection.
            let room = limit.saturating_sub(names.len());
            let page = self.home.0.mail.record_changes(OBJECT, &prefix, version, room).await?;
            let page = page.ok_or(Error::InvalidToken)?;
            if room == 0 && !page.changes.is_empty() {
                break;
            }
            has_changes |= !page.changes.is_empty();
            let found = page
                .changes
                .iter()
                .filter_map(|change| change.name.strip_prefix(&prefix));
            names.extend(
                found
                    .filter(|name| conflict_original(name).is_none())
                    .map(str::to_owned),
            );
            (version, more) = (page.version, page.more);
        }
        let mut changes = Changes {
            token: self.token(version, None),
            more,
            ..Changes::default()
        };
        // Reading the index also makes the conflict copies, which the next request reports.
        if has_changes {
            let index = self.home.fresh_index().await?;
            for name in names {
                match index.entry(&self.path, &name).and_then(|entry| self.visible(entry)) {
                    Some(entry) => changes.changed.push(entry),
                    None => changes.removed.push(name),
                }
            }
        }
        Ok(changes)
    }

    pub(crate) fn token(&self, version: Version, after: Option<&str>) -> String {
        let after = after.map(|name| format!(".{}", hex::encode(name.as_bytes())));
        format!("{}{version}{}", self.token_prefix(), after.unwrap_or_default())
    }

    fn parse_token(&self, token: &str) -> Option<(Version, Option<String>)> {
        let rest = token.strip_prefix(&self.token_prefix())?;
        match rest.split_once('.') {
            Some((version, after)) => Some((
                version.parse().ok()?,
                Some(String::from_utf8(hex::decode(after)?).ok()?),
            )),
            None => Some((rest.parse().ok()?, None)),
        }
    }

    fn token_prefix(&self) -> String {
        // A computed collection has no history, so any change ends its tokens.
        let identity = if self.computed.is_some() {
            self.ctag.clone()
        } else if self.is_shared_calendar() {
            // With other rights, the same objects look different.
            format!("{} {}", self.full_name(), self.rights as u8)
        } else {
            self.full_name()
        };
        format!("{:016x}.", hash(identity.as_bytes()) >> 64)
    }
}
