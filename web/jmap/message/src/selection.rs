//! The arguments that Email/get and Email/parse share (RFC 8621 4.2 and 4.9).

use std::collections::BTreeMap;

use jmap_proto::{MethodError, Object, take};

use crate::header::HeaderProperty;

/// Properties by name, each with the header field that it stands for.
pub(crate) type Properties = BTreeMap<String, Option<HeaderProperty>>;

/// What a client wants to know of each message.
pub struct Selection {
    metadata: Vec<String>,
    pub(crate) email: Properties,
    pub(crate) part: Properties,
    pub(crate) text_values: bool,
    pub(crate) html_values: bool,
    pub(crate) all_values: bool,
    pub(crate) value_bytes_max: usize,
}

impl Selection {
    /// Removes its arguments. The caller supplies the properties in `metadata`, and by default those in `default`.
    pub fn take(arguments: &mut Object, metadata: &[&str], default: &[&str]) -> Result<Self, MethodError> {
        let all = names(arguments, "properties", &[default, &EMAIL_DEFAULT].concat())?;
        let (metadata, email): (Vec<_>, _) = all.into_iter().partition(|name| metadata.contains(&name.as_str()));
        let part = names(arguments, "bodyProperties", &PART_DEFAULT)?;
        Ok(Self {
            metadata,
            email: properties(email, &EMAIL_DEFAULT, "bodyStructure")?,
            part: properties(part, &PART_DEFAULT, "subParts")?,
            text_values: take(arguments, "fetchTextBodyValues")?.unwrap_or(false),
            html_values: take(arguments, "fetchHTMLBodyValues")?.unwrap_or(false),
            all_values: take(arguments, "fetchAllBodyValues")?.unwrap_or(false),
            value_bytes_max: take(arguments, "maxBodyValueBytes")?
                .filter(|max| *max > 0)
                .unwrap_or(usize::MAX),
        })
    }

    /// The wanted properties that the caller supplies.
    pub fn metadata(&self) -> impl Iterator<Item = &str> {
        self.metadata.iter().map(String::as_str)
    }

    /// Whether any wanted property describes the parts of the message.
    #[must_use]
    pub fn needs_parts(&self) -> bool {
        let names = ["bodyStructure", "bodyValues", "textBody", "htmlBody", "attachments"];
        names.iter().any(|name| self.wants(name))
    }

    /// Whether the text of any part is wanted.
    #[must_use]
    pub fn wants_body_values(&self) -> bool {
        self.wants("bodyValues") && (self.text_values || self.html_values || self.all_values)
    }

    /// Whether a property that comes from the message is wanted.
    #[must_use]
    pub fn wants(&self, property: &str) -> bool {
        self.email.contains_key(property)
    }

    /// Whether any wanted property comes from the message itself.
    #[must_use]
    pub fn needs_message(&self) -> bool {
        !self.email.is_empty()
    }
}

fn names(arguments: &mut Object, argument: &str, default: &[&str]) -> Result<Vec<String>, MethodError> {
    match take::<Vec<String>>(arguments, argument)? {
        Some(names) if names.len() > PROPERTIES_MAX => Err(MethodError::invalid_arguments(format!(
            "{argument} has more than {PROPERTIES_MAX} items"
        ))),
        Some(names) => Ok(names),
        None => Ok(default.iter().map(ToString::to_string).collect()),
    }
}

fn properties(names: Vec<String>, default: &[&str], tree: &str) -> Result<Properties, MethodError> {
    let property = |name: String| {
        let header = if default.contains(&name.as_str()) || name == tree || name == "headers" {
            HeaderProperty::convenience(&name)
        } else {
            let unknown = || MethodError::invalid_arguments(format!("unknown property or forbidden form: {name}"));
            Some(HeaderProperty::parse(&name).ok_or_else(unknown)?)
        };
        Ok((name, header))
    };
    names.into_iter().map(property).collect()
}

const EMAIL_DEFAULT: [&str; 17] = [
    "messageId",
    "inReplyTo",
    "references",
    "sender",
    "from",
    "to",
    "cc",
    "bcc",
    "replyTo",
    "subject",
    "sentAt",
    "hasAttachment",
    "preview",
    "bodyValues",
    "textBody",
    "htmlBody",
    "attachments",
];
const PART_DEFAULT: [&str; 10] = [
    "partId",
    "blobId",
    "size",
    "name",
    "type",
    "charset",
    "disposition",
    "cid",
    "language",
    "location",
];
/// Cost: each is a pass over the fields of every header.
const PROPERTIES_MAX: usize = 256;
