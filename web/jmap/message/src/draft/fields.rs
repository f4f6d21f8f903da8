//! Writes header fields from their parsed forms. Every field is checked to be exactly one field, whatever its value.

use std::collections::BTreeSet;

use core_types::{Domain, UnixMillis};
use jmap_proto::Date;
use mail_builder::headers::Header;
use mail_builder::headers::address::Address;
use mail_builder::headers::content_type::ContentType;
use mail_builder::headers::raw::Raw;
use mail_builder::headers::text::Text;
use serde::Deserialize;
use serde_json::Value;

use super::{base64, has_valid_lines};
use crate::header::{Form, HeaderProperty, quote};

/// A header without its blank line. Errors are descriptions.
#[derive(Clone, Default)]
pub(super) struct Fields {
    /// In lower case.
    names: BTreeSet<String>,
    pub(super) bytes: Vec<u8>,
}

#[derive(Deserialize)]
struct EmailAddress {
    name: Option<String>,
    email: String,
}

#[derive(Deserialize)]
struct Group {
    name: Option<String>,
    addresses: Vec<EmailAddress>,
}

impl Fields {
    pub(super) fn has(&self, name: &str) -> bool {
        self.names.contains(&name.to_ascii_lowercase())
    }

    pub(super) fn set(&mut self, property: &HeaderProperty, value: &Value) -> Result<(), String> {
        let values = match property.all {
            true => value.as_array().ok_or("must be an array")?,
            false => std::slice::from_ref(value),
        };
        let is_list = !matches!(property.form, Form::Raw | Form::Text | Form::Date);
        let values = values
            .iter()
            .filter(|value| !(is_list && value.as_array().is_some_and(Vec::is_empty)));
        for (index, value) in values.enumerate() {
            if index == 0 {
                self.claim(&property.field)?;
            }
            self.push(&encode(&property.field, property.form, value)?)?;
        }
        Ok(())
    }

    /// Sets Content-Type or Content-Disposition.
    pub(super) fn set_with_parameters(
        &mut self,
        name: &str,
        head: &str,
        parameters: &[(String, String)],
    ) -> Result<(), String> {
        let mut tokens = head
            .splitn(2, '/')
            .chain(parameters.iter().map(|(key, _)| key.as_str()));
        if !tokens.all(is_token) {
            return Err(format!("is not valid in {name}"));
        }
        let mut value = ContentType::new(head);
        for (key, text) in parameters {
            value = value.attribute(key, one_line(text));
        }
        self.claim(name)?;
        self.push(&field(name, &value))
    }

    pub(super) fn append(&mut self, other: &Self) -> Result<(), String> {
        self.bytes.extend_from_slice(&other.bytes);
        other.names.iter().try_for_each(|name| self.claim(name))
    }

    fn claim(&mut self, name: &str) -> Result<(), String> {
        let is_new = self.names.insert(name.to_ascii_lowercase());
        is_new
            .then_some(())
            .ok_or_else(|| format!("another property sets {name} too"))
    }

    fn push(&mut self, field: &[u8]) -> Result<(), String> {
        if !has_valid_lines(field) || mime::fields(field).next().is_none_or(|first| first.raw != field) {
            return Err("has a NUL, a line of over 998 octets, or a line break that is not a fold".to_owned());
        }
        if self.bytes.len() + field.len() > HEADER_BYTES_MAX {
            return Err(format!("makes the header larger than {HEADER_BYTES_MAX} octets"));
        }
        self.bytes.extend_from_slice(field);
        Ok(())
    }
}

/// RFC 2045 5.1.
pub(super) fn is_token(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|char| char.is_ascii_graphic() && !"()<>@,;:\\\"/[]?=".contains(char))
}

fn encode(name: &str, form: Form, value: &Value) -> Result<Vec<u8>, String> {
    Ok(match form {
        Form::Raw => format!("{name}:{}\r\n", typed::<&str>(value)?).into_bytes(),
        Form::Text => text(name, &one_line(typed(value)?)),
        Form::Addresses => field(name, &Address::new_list(addresses(typed(value)?)?)),
        Form::GroupedAddresses => {
            let group = |group: Group| Ok(Address::new_group(phrase(group.name), addresses(group.addresses)?));
            let groups: Result<_, String> = typed::<Vec<_>>(value)?.into_iter().map(group).collect();
            field(name, &Address::new_list(groups?))
        }
        Form::MessageIds => field(name, &Raw::new(bracketed(value)?.join(" "))),
        Form::Urls => field(name, &Raw::new(bracketed(value)?.join(", "))),
        Form::Date => field(name, &Raw::new(date(typed(value)?)?)),
    })
}

pub(super) fn typed<'a, T: Deserialize<'a>>(value: &'a Value) -> Result<T, String> {
    T::deserialize(value).map_err(|error| error.to_string())
}

fn field(name: &str, value: &impl Header) -> Vec<u8> {
    let mut bytes = format!("{name}: ").into_bytes();
    value.write_header(&mut bytes, name.len() + 2);
    bytes
}

/// ASCII needs encoded words too if it looks like one, or has a word that is too long for a line.
fn text(name: &str, mut rest: &str) -> Vec<u8> {
    if !rest.contains("=?") && rest.split(' ').all(|word| name.len() + word.len() < 900) {
        return field(name, &Text::new(rest));
    }
    let mut bytes = format!("{name}:").into_bytes();
    while !rest.is_empty() {
        let word;
        (word, rest) = rest.split_at(rest.floor_char_boundary(39));
        bytes.extend([b" =?utf-8?B?", base64(word.as_bytes()).trim_ascii(), b"?=\r\n"].concat());
    }
    bytes
}

fn one_line(text: &str) -> String {
    text.replace("\r\n", " ")
        .replace(|char: char| char.is_control() && char != '\t', " ")
}

fn phrase(name: Option<String>) -> Option<String> {
    name.as_deref().map(one_line).filter(|name| !name.trim().is_empty())
}

fn addresses(list: Vec<EmailAddress>) -> Result<Vec<Address<'static>>, String> {
    list.into_iter()
        .map(|it| Ok(Address::new_address(phrase(it.name), addr_spec(it.email.trim())?)))
        .collect()
}

/// A draft may have an unfinished address. It is quoted so that it stays one address.
fn addr_spec(email: &str) -> Result<String, String> {
    if email.contains(char::is_control) {
        return Err("an address has a control character".to_owned());
    }
    let is_plain = |text: &str| !text.contains(|char| " \"(),:;<>@[\\]".contains(char));
    let word = |text: &str| {
        let inner = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let is_quoted = inner.is_some_and(|inner| !inner.replace("\\\\", "").replace("\\\"", "").contains(['"', '\\']));
        if is_quoted || is_plain(text) {
            text.to_owned()
        } else {
            quote(text)
        }
    };
    let Some((local, domain)) = email.rsplit_once('@') else {
        return Ok(word(email));
    };
    Ok(match Domain::parse(domain) {
        // With A-labels the message needs no SMTPUTF8.
        Ok(ascii) if !domain.is_ascii() => format!("{}@{}", word(local), ascii.as_str()),
        Err(_) if !is_plain(domain) => quote(email),
        _ => format!("{}@{domain}", word(local)),
    })
}

fn bracketed(list: &Value) -> Result<Vec<String>, String> {
    let bracket = |item: &str| {
        let item = item
            .strip_prefix('<')
            .and_then(|rest| rest.strip_suffix('>'))
            .unwrap_or(item);
        match item.is_empty() || item.contains(|char: char| char.is_control() || " <>".contains(char)) {
            true => Err("an item is empty, or has white space or an angle bracket".to_owned()),
            false => Ok(format!("<{item}>")),
        }
    };
    typed::<Vec<&str>>(list)?.into_iter().map(bracket).collect()
}

fn date(
    Date {
        seconds,
        offset_minutes,
    }: Date,
) -> Result<String, String> {
    let local = u64::try_from(seconds + i64::from(offset_minutes) * 60).map_err(|_| "is before 1970")?;
    let zone = format!("{:+05}", offset_minutes / 60 * 100 + offset_minutes % 60);
    Ok(mime::format_date(UnixMillis(local * 1000)).replace("+0000", &zone))
}

/// Room for 10,000 recipients.
const HEADER_BYTES_MAX: usize = 1 << 20;
