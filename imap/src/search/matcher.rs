//! Substring matching of search keys against texts that come in pieces.
//!
//! Keys and texts are compared in the form of [`mime::normalize`]. The end of each window is kept for the next one, so a
//! key is found wherever it lies. Memory: a window, and twice the longest key.

use memchr::memmem::Finder;
use mime::Normalizer;

use crate::client::Client;
use crate::errors::End;

/// A string that a search looks for.
pub(super) struct Key {
    pub(super) scope: Scope,
    finder: Finder<'static>,
}

/// Where a key is looked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// In the values of the message's fields with this name: an index into the query's field names.
    Field(usize),
    /// In texts, file names and attached messages.
    Body,
    /// As `Body`, and in every field of the message and its parts.
    Text,
}

impl Key {
    pub(super) fn new(scope: Scope, text: &str) -> Self {
        let finder = Finder::new(&mime::normalize(text)).into_owned();
        Self { scope, finder }
    }

    /// The normalised string.
    pub(super) fn needle(&self) -> &[u8] {
        self.finder.needle()
    }

    pub(super) fn is_in(&self, normalized: &[u8]) -> bool {
        self.finder.find(normalized).is_some()
    }
}

/// Lets other tasks run, and fails when the search should stop.
pub(super) trait Pause {
    fn pause(&mut self) -> impl Future<Output = Result<(), End>> + Send;
}

impl Pause for Client {
    fn pause(&mut self) -> impl Future<Output = Result<(), End>> + Send {
        Self::pause(self)
    }
}

/// Looks for the keys of a query in the texts of one message.
pub(super) struct Matcher<'a, P> {
    keys: &'a [Key],
    /// For each key whether the message has it; `None` while that is open.
    found: &'a mut [Option<bool>],
    client: &'a mut P,
    /// The open keys that apply to the current text.
    active: Vec<usize>,
    /// Octets of the longest active key.
    overlap: usize,
    normalizer: Normalizer,
    window: Vec<u8>,
    /// Octets looked at since the last pause.
    work: usize,
}

impl<'a, P: Pause> Matcher<'a, P> {
    pub(super) fn new(keys: &'a [Key], found: &'a mut [Option<bool>], client: &'a mut P) -> Self {
        Self {
            keys,
            found,
            client,
            active: Vec::new(),
            overlap: 0,
            normalizer: Normalizer::default(),
            window: Vec::new(),
            work: 0,
        }
    }

    /// Begins a text for the keys whose scope `applies`; returns whether any of them is open.
    pub(super) fn begin(&mut self, applies: impl Fn(Scope) -> bool) -> bool {
        self.active.clear();
        self.window.clear();
        self.normalizer = Normalizer::default();
        self.overlap = 0;
        self.work = self.work.saturating_add(self.keys.len());
        for (at, (key, found)) in self.keys.iter().zip(self.found.iter()).enumerate() {
            if found.is_none() && applies(key.scope) {
                self.active.push(at);
                self.overlap = self.overlap.max(key.needle().len());
            }
        }
        self.is_looking()
    }

    /// Whether more of the current text can change anything.
    pub(super) fn is_looking(&self) -> bool {
        !self.active.is_empty()
    }

    /// Takes the next piece of the text.
    pub(super) async fn push(&mut self, mut text: &str) -> Result<(), End> {
        while !text.is_empty() && self.is_looking() {
            let (piece, rest) = text.split_at(text.ceil_char_boundary(WINDOW_BYTES));
            text = rest;
            self.normalizer.push(piece, false, &mut self.window);
            // More than half of a window is new, so no octet is searched more than twice.
            if self.window.len() >= self.overlap + self.overlap.max(WINDOW_BYTES) {
                self.search().await?;
                self.window.drain(..self.window.len() - self.overlap);
            }
            self.spend(piece.len()).await?;
        }
        Ok(())
    }

    /// Takes the end of a passage: no key matches across it.
    pub(super) fn separate(&mut self) {
        std::mem::take(&mut self.normalizer).push("", true, &mut self.window);
        self.window.push(SEPARATOR);
    }

    /// Ends the text. Only then are all of its matches recorded.
    pub(super) async fn end(&mut self) -> Result<(), End> {
        self.separate();
        self.search().await
    }

    /// Counts octets of work, and pauses when there were enough.
    pub(super) async fn spend(&mut self, work: usize) -> Result<(), End> {
        self.work = self.work.saturating_add(work);
        if self.work >= PAUSE_AFTER_BYTES {
            self.work = 0;
            self.client.pause().await?;
        }
        Ok(())
    }

    async fn search(&mut self) -> Result<(), End> {
        let mut active = Vec::with_capacity(self.active.len());
        for at in std::mem::take(&mut self.active) {
            match (self.keys.get(at), self.found.get_mut(at)) {
                (Some(key), Some(found)) if key.is_in(&self.window) => *found = Some(true),
                _ => active.push(at),
            }
            self.spend(self.window.len()).await?;
        }
        self.active = active;
        Ok(())
    }
}

/// Ends a passage. UTF-8 has no such octet.
pub(super) const SEPARATOR: u8 = 0xff;
/// Octets that are decoded, normalised or searched at a time.
pub(super) const WINDOW_BYTES: usize = 32 * 1024;
const PAUSE_AFTER_BYTES: usize = 512 * 1024;

/// Counts the pauses.
#[cfg(test)]
impl Pause for usize {
    fn pause(&mut self) -> impl Future<Output = Result<(), End>> + Send {
        *self += 1;
        std::future::ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_string_is_found_wherever_the_windows_end() {
        let keys = ["two grün", "missing", "ab"].map(|text| Key::new(Scope::Body, text));
        for before in (0..24).flat_map(|less| [WINDOW_BYTES + 12 - less, 2 * WINDOW_BYTES + 12 - less]) {
            let (mut found, mut pauses) = ([None; 3], 0_usize);
            let mut matcher = Matcher::new(&keys, &mut found, &mut pauses);
            assert!(matcher.begin(|_| true));
            let text = format!("{}TWO\r\n gru\u{308}n{}a", "x".repeat(before), "x".repeat(20));
            assert!(matcher.push(&text).await.is_ok());
            assert!(matcher.window.len() <= 2 * WINDOW_BYTES);
            matcher.separate();
            assert!(matcher.push("b").await.is_ok() && matcher.end().await.is_ok());
            assert_eq!(found, [Some(true), None, None], "{before}");
        }
    }
}
