//! The path of a file or folder within an account. It never reaches a node's file system.

use std::fmt;

use core_types::limits::{FILE_DEPTH_MAX, FILE_NAME_CHARS_MAX, FILE_PATH_BYTES_MAX};
use serde::{Deserialize, Serialize};
use unicode_normalization::UnicodeNormalization;

use crate::{Error, Result};

/// Names, each after a slash. They are in Unicode's form NFC, so macOS and Windows mean the same file. Case matters.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Path(String);

impl Path {
    /// The account's top folder.
    pub const ROOT: Self = Self(String::new());

    /// Reads names that are separated by slashes.
    pub fn parse(text: &str) -> Result<Self> {
        let mut names = text.split('/').filter(|name| !name.is_empty());
        names.try_fold(Self::ROOT, |path, name| path.join(name))
    }

    /// The path of a name in this folder.
    pub fn join(&self, name: &str) -> Result<Self> {
        // Finder keeps a folder's icon in a file whose name ends with a carriage return.
        let has_control = name
            .trim_end_matches("Icon\r")
            .contains(|it: char| it.is_ascii_control());
        if matches!(name, "" | "." | "..") || name.contains('/') || has_control {
            return Err(Error::InvalidName);
        }
        let path = format!("{}/{}", self.0, name.nfc());
        match path.len() <= EXISTING_BYTES_MAX && self.names().count() < 4 * FILE_DEPTH_MAX {
            true => Ok(Self(path)),
            false => Err(Error::PathTooLong),
        }
    }

    /// The names from the top.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.split('/').skip(1)
    }

    /// The last name; empty for the root.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.rsplit('/').next().unwrap_or_default()
    }

    /// `None` for the root.
    #[must_use]
    pub fn parent(&self) -> Option<Self> {
        self.0.rsplit_once('/').map(|(parent, _)| Self(parent.to_owned()))
    }

    /// Whether `other` is this path or lies below it.
    #[must_use]
    pub fn contains(&self, other: &Self) -> bool {
        let rest = other.0.strip_prefix(&self.0);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// The path with a remark in brackets before its extension, such as `plan (2).odt`.
    #[must_use]
    pub fn with_remark(&self, remark: &str) -> Self {
        let name = self.name();
        let dot = name.rfind('.').filter(|dot| *dot > 0 && name.len() - dot <= 16);
        let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
        // The result must fit the 255 bytes of a client's file system.
        let (stem, _) = stem.split_at(stem.floor_char_boundary(200));
        let parent = self.parent().unwrap_or_default();
        Self(format!("{}/{stem} ({remark}){extension}", parent.0))
    }

    /// Where this path is after the folder `from`, which contains it, has become `to`.
    pub(crate) fn rebase(&self, from: &Self, to: &Self) -> Self {
        Self(to.0.clone() + self.0.strip_prefix(&from.0).unwrap_or_default())
    }

    /// The limits apply only to new paths, because a conflict copy or a renamed folder may exceed them.
    pub(crate) fn check_limits(&self) -> Result<()> {
        let fits = self.0.len() <= FILE_PATH_BYTES_MAX
            && self.names().count() <= FILE_DEPTH_MAX
            && self.name().chars().count() <= FILE_NAME_CHARS_MAX;
        fits.then_some(()).ok_or(Error::PathTooLong)
    }

    /// Empty for the root.
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for Path {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        Self::parse(&text)
    }
}

impl fmt::Display for Path {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if self.0.is_empty() { "/" } else { &self.0 })
    }
}

/// The bound on any path, which leaves room for folders that are renamed.
const EXISTING_BYTES_MAX: usize = 32 << 10;
