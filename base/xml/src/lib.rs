//! A bounded XML reader, and escaping for XML and HTML.
//!
//! Entities that a document declares are never expanded or fetched. Callers bound the input's size and decode it.

mod escape;
mod reader;
#[cfg(test)]
mod tests;
mod tree;

pub use escape::{escape, escape_html, escape_text, is_char};
pub use reader::{Event, Reader, Tag};
pub use tree::{Close, Element};

/// What a [`Reader`] accepts.
#[derive(Clone, Copy)]
pub struct Options {
    /// How a tree names elements and attributes.
    pub names: Names,
    /// The nesting of elements.
    pub depth_max: usize,
    /// The elements and attributes of a tree, at about 150 bytes each beside their text.
    pub nodes_max: usize,
    /// The attributes of one element in a tree.
    pub attributes_max: usize,
    /// Whether a document type declaration is refused instead of skipped.
    pub refuses_doctype: bool,
    /// The text that replaces an unknown entity or an invalid character reference. `None` refuses them.
    pub replacement: Option<&'static str>,
}

impl Options {
    /// For documents that are only searched by local names. A caller that keeps elements must set `nodes_max`.
    pub const LENIENT: Self = Self {
        names: Names::Local,
        depth_max: 255,
        nodes_max: usize::MAX,
        attributes_max: 0,
        refuses_doctype: false,
        replacement: None,
    };
}

/// The treatment of namespaces.
#[derive(Clone, Copy)]
pub enum Names {
    /// Namespaces are ignored. Malformed attributes, and those over the limit, are skipped.
    Local,
    /// Prefixes must be declared. The declarations are dropped.
    Resolved(MakeName),
    /// Prefixes and their declarations are kept, for signed documents. Markup that a tree would lose is refused: a
    /// processing instruction inside the root, and CDATA or a reference outside it.
    Verbatim,
}

/// Makes the caller's form of a name from a namespace, which may be empty, and a local name.
pub type MakeName = fn(&str, &str) -> Result<String, Error>;

/// Why a document is refused.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not well-formed, or breaks a rule of the caller.
    #[error("{0}")]
    Invalid(String),
    /// The input ends before the element does.
    #[error("it ends early")]
    Incomplete,
    /// See [`Options::refuses_doctype`].
    #[error("it has a document type declaration (DTD)")]
    Doctype,
    /// See [`Options::depth_max`].
    #[error("it is nested too deeply, with too many elements: over {0} inside each other")]
    TooDeep(usize),
    /// See [`Options::nodes_max`].
    #[error("it has too many elements: over {0} with their attributes")]
    TooManyNodes(usize),
}

impl Error {
    /// An [`Error::Invalid`].
    pub fn invalid(reason: impl ToString) -> Self {
        Self::Invalid(reason.to_string())
    }
}
