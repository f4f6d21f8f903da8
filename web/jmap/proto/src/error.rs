//! The errors of a method call (RFC 8620 3.6.2) and of one object in it (5.3).

use serde::Serialize;
use serde_json::Value;

use crate::Object;

/// Why a method call failed as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MethodError {
    /// The registered error type.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// An explanation for the client's developer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

impl MethodError {
    /// An error without a description.
    #[must_use]
    pub const fn new(kind: &'static str) -> Self {
        Self {
            kind,
            description: None,
        }
    }

    /// Adds the description.
    #[must_use]
    pub fn describe(mut self, description: impl ToString) -> Self {
        self.description = Some(shorten(description.to_string()));
        self
    }

    /// An argument is missing or invalid.
    pub fn invalid_arguments(description: impl ToString) -> Self {
        Self::new("invalidArguments").describe(description)
    }
}

/// Why one object was not created, updated or destroyed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SetError {
    /// The registered error type.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// An explanation for the client's developer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The further properties of this error type.
    #[serde(flatten)]
    pub details: Object,
}

impl SetError {
    /// An error without a description.
    #[must_use]
    pub fn new(kind: &'static str) -> Self {
        MethodError::new(kind).into()
    }

    /// Adds the description.
    #[must_use]
    pub fn describe(mut self, description: impl ToString) -> Self {
        self.description = Some(shorten(description.to_string()));
        self
    }

    /// Adds a property.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.details.insert(name.to_owned(), value.into());
        self
    }

    /// No object has the id.
    #[must_use]
    pub fn not_found() -> Self {
        Self::new("notFound")
    }

    /// One property is invalid.
    pub fn invalid_property(name: &str, description: impl ToString) -> Self {
        Self::invalid_properties([name]).describe(description)
    }

    /// Several properties are invalid.
    pub fn invalid_properties(names: impl IntoIterator<Item = impl ToString>) -> Self {
        let names = Vec::from_iter(names.into_iter().map(|name| name.to_string()));
        Self::new("invalidProperties").with("properties", names)
    }
}

impl From<MethodError> for SetError {
    fn from(MethodError { kind, description }: MethodError) -> Self {
        Self {
            kind,
            description,
            details: Object::new(),
        }
    }
}

/// A description may quote input of any length.
fn shorten(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(DESCRIPTION_BYTES_MAX));
    text
}

const DESCRIPTION_BYTES_MAX: usize = 1000;
