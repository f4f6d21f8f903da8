//! Content rules and the statistical spam classifier. No I/O and no clock.

use std::borrow::Cow;

use core_types::UnixMillis;

/// How much of a message's start is analysed.
pub const ANALYSIS_BYTES_MAX: usize = 256 * 1024;
/// The score from which a message counts as spam by default.
pub const SPAM_SCORE: f32 = 5.0;

/// A rule that matched, and what it adds to the score.
#[derive(Clone, Debug, PartialEq)]
pub struct Rule {
    /// Capitals, digits and underscores.
    pub name: Cow<'static, str>,
    /// Negative for a sign of legitimate mail.
    pub score: f32,
}

/// What the classifier sees of a message.
#[derive(Clone, Debug, Default)]
pub struct Features(pub Vec<u32>);

/// What a message's content shows.
#[derive(Clone, Debug, Default)]
pub struct Analysis {
    /// The header, structure and link rules that matched.
    pub rules: Vec<Rule>,
    /// The classifier's input.
    pub features: Features,
    /// The hosts of its links: distinct, lowercase A-labels or addresses, bounded.
    pub link_hosts: Vec<String>,
    /// The address in From.
    pub author: Option<String>,
    /// Whether it contains the GTUBE test string.
    pub is_gtube: bool,
}

/// Analyses the start of a message as it is stored.
#[must_use]
pub fn analyze(_message: &[u8], _received: UnixMillis) -> Analysis {
    Analysis::default()
}

/// A training label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Legitimate mail.
    Ham,
    /// Spam.
    Spam,
}

/// What an account or the whole cluster has learned.
#[derive(Clone, Debug, Default)]
pub struct Model {}

impl Model {
    /// Learns one message. Learning it again with the other class corrects the first.
    pub fn learn(&mut self, _features: &Features, _class: Class) {}
    /// How many messages of a class it has learned.
    #[must_use]
    pub fn learned(&self, _class: Class) -> u32 {
        0
    }
    /// The stored form, which carries a version.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        Vec::new()
    }
    /// `None` for a corrupt model or an unknown version.
    #[must_use]
    pub fn from_bytes(_bytes: &[u8]) -> Option<Self> {
        None
    }
    /// Its size in memory.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        0
    }
}

/// The classifier's contribution to the score; `None` if neither model has learned enough.
#[must_use]
pub fn classify(_account: Option<&Model>, _shared: Option<&Model>, _features: &Features) -> Option<Rule> {
    None
}
