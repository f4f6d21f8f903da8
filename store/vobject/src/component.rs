//! The tree of an iCalendar object or a vCard. What is not edited is written back as it was read.

use std::fmt;

use crate::parse::{Mode, parse};
use crate::property::is_forbidden;
use crate::{Error, Property, Time};

/// Everything from a BEGIN line to its END line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Component {
    /// The name in upper case.
    pub name: String,
    /// The properties in their order.
    pub properties: Vec<Property>,
    /// The components inside it.
    pub components: Vec<Self>,
}

impl Component {
    /// Reads one component. Only the syntax is checked.
    ///
    /// # Errors
    /// A line is malformed, BEGIN and END do not match, or it is too large.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        parse(bytes, Mode::Strict, 1)
    }

    /// An empty component.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_ascii_uppercase(),
            properties: Vec::new(),
            components: Vec::new(),
        }
    }

    /// A VCALENDAR with VERSION and PRODID.
    #[must_use]
    pub fn calendar() -> Self {
        Self::root("VCALENDAR", "2.0")
    }

    /// A vCard 3.0 with PRODID and UID.
    #[must_use]
    pub fn card(uid: &str) -> Self {
        let mut card = Self::root("VCARD", "3.0");
        card.set_text("UID", uid);
        card
    }

    /// Removes the characters that are never written, so that checks see the values that will be stored.
    pub fn remove_control_characters(&mut self) {
        for property in &mut self.properties {
            let parameters = property.parameters.iter_mut().map(|parameter| &mut parameter.value);
            for value in parameters.chain([&mut property.value]) {
                value.retain(|char| !is_forbidden(char));
            }
        }
        self.components.iter_mut().for_each(Self::remove_control_characters);
    }

    /// The first property of a name.
    #[must_use]
    pub fn property(&self, name: &str) -> Option<&Property> {
        self.properties.iter().find(|property| property.is(name))
    }

    /// The first property of a name, to edit.
    pub fn property_mut(&mut self, name: &str) -> Option<&mut Property> {
        self.properties.iter_mut().find(|property| property.is(name))
    }

    /// All properties of a name.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Property> {
        self.properties.iter().filter(move |property| property.is(name))
    }

    /// All properties of a name, to edit.
    pub fn all_mut<'a>(&'a mut self, name: &'a str) -> impl Iterator<Item = &'a mut Property> {
        self.properties.iter_mut().filter(move |property| property.is(name))
    }

    /// A property's value as written.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<&str> {
        self.property(name).map(|property| property.value.as_str())
    }

    /// A property's value without its escapes.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<String> {
        self.property(name).map(Property::text)
    }

    /// A property's date or time.
    #[must_use]
    pub fn time(&self, name: &str) -> Option<Time> {
        self.property(name)?.time()
    }

    /// Whether a property has this token as its value, in any case.
    #[must_use]
    pub fn has(&self, name: &str, value: &str) -> bool {
        self.all(name)
            .any(|property| property.value.trim().eq_ignore_ascii_case(value))
    }

    /// Appends a property.
    pub fn push(&mut self, property: Property) {
        self.properties.push(property);
    }

    /// Puts a property in the place of all that have its name.
    pub fn set(&mut self, property: Property) {
        let position = self.properties.iter().position(|own| own.is(&property.name));
        self.remove(&property.name);
        self.properties
            .insert(position.unwrap_or(self.properties.len()), property);
    }

    /// Sets a TEXT value and keeps the parameters. An empty text removes the property.
    pub fn set_text(&mut self, name: &str, text: &str) {
        match self.property_mut(name) {
            _ if text.is_empty() => self.remove(name),
            Some(property) if property.text() == text => {}
            Some(property) => property.set_text(text),
            None => self.push(Property::from_text(name, text)),
        }
    }

    /// Removes all properties of a name.
    pub fn remove(&mut self, name: &str) {
        self.properties.retain(|property| !property.is(name));
    }

    /// The components of a calendar, without time zones and experimental ones.
    pub fn items(&self) -> impl Iterator<Item = &Self> {
        self.components.iter().filter(|component| component.is_item())
    }

    /// The [`items`](Self::items), to edit.
    pub fn items_mut(&mut self) -> impl Iterator<Item = &mut Self> {
        self.components.iter_mut().filter(|component| component.is_item())
    }

    /// The item that has no RECURRENCE-ID.
    #[must_use]
    pub fn master(&self) -> Option<&Self> {
        self.items().find(|item| !item.is_override())
    }

    /// The [`master`](Self::master), to edit.
    pub fn master_mut(&mut self) -> Option<&mut Self> {
        self.items_mut().find(|item| !item.is_override())
    }

    /// The UID of a vCard, of an item, or of a calendar's first item.
    #[must_use]
    pub fn uid(&self) -> Option<String> {
        let owner = if self.name == "VCALENDAR" {
            self.items().next()?
        } else {
            self
        };
        Some(owner.text("UID")?.trim().to_owned()).filter(|uid| !uid.is_empty())
    }

    /// What to call a vCard: its FN, or else the first of its other names and addresses.
    #[must_use]
    pub fn display_name(&self) -> String {
        let name = |property: &Property| {
            let parts = property.parts(';');
            // RFC 6350 6.2.2: family, given, additional, prefix, suffix.
            let ordered = [3, 1, 2, 0, 4].iter().filter_map(|index| parts.get(*index));
            match property.name.as_str() {
                "N" => ordered
                    .map(|part| part.trim())
                    .filter(|part| !part.is_empty())
                    .collect::<Vec<_>>()
                    .join(" "),
                "ORG" => parts.first().map(|part| part.trim().to_owned()).unwrap_or_default(),
                _ => property.text().trim().to_owned(),
            }
        };
        let sources = ["FN", "N", "ORG", "NICKNAME", "EMAIL", "TEL"].into_iter();
        sources
            .filter_map(|source| self.property(source))
            .map(name)
            .find(|name| !name.is_empty())
            .unwrap_or_default()
    }

    /// Whether a vCard is a group, by RFC 6350 6.1.4 or as Apple writes it in version 3.0.
    #[must_use]
    pub fn is_group(&self) -> bool {
        self.has("KIND", "group") || self.has("X-ADDRESSBOOKSERVER-KIND", "group")
    }

    /// The URIs of a group's members.
    #[must_use]
    pub fn members(&self) -> Vec<String> {
        let members = self.all("MEMBER").chain(self.all("X-ADDRESSBOOKSERVER-MEMBER"));
        members.map(|member| member.text().trim().to_owned()).collect()
    }

    pub(crate) fn is_item(&self) -> bool {
        self.name != "VTIMEZONE" && !self.name.starts_with("X-")
    }

    pub(crate) fn is_override(&self) -> bool {
        self.property("RECURRENCE-ID").is_some()
    }

    /// About how much memory a copy takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let property = |property: &Property| {
            let parameters = property
                .parameters
                .iter()
                .map(|one| size_of_val(one) + one.name.len() + one.value.len());
            let group = property.group.as_ref().map_or(0, String::len);
            size_of_val(property) + group + property.name.len() + property.value.len() + parameters.sum::<usize>()
        };
        let parts = self
            .properties
            .iter()
            .map(property)
            .chain(self.components.iter().map(Self::memory_bytes));
        size_of_val(self) + self.name.len() + parts.sum::<usize>()
    }

    fn root(name: &str, version: &str) -> Self {
        let mut root = Self::new(name);
        root.push(Property::new("VERSION", version));
        root.push(Property::new("PRODID", "-//Everpost//Everpost//EN"));
        root
    }
}

impl fmt::Display for Component {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        Property::new("BEGIN", &self.name).fmt(out)?;
        self.properties.iter().try_for_each(|property| property.fmt(out))?;
        self.components.iter().try_for_each(|component| component.fmt(out))?;
        Property::new("END", &self.name).fmt(out)
    }
}
