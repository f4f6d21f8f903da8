//! The birthday calendar: an event for each contact in a user's own address books that has a birthday.
//!
//! Nothing is stored. The events are a function of the index, so their bytes are the same on every node.

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::feature_level;
use state::records::Version;

use crate::home::Actor;
use crate::records::{Path, digest};
use crate::{BIRTHDAYS, Entry, Home, Kind, Object, Result};

/// The events by name, and a fingerprint of the address books that they were made from.
#[derive(Default)]
pub(crate) struct Birthdays {
    source: u128,
    events: Arc<Vec<Object>>,
}

impl Birthdays {
    /// About the memory that they take.
    pub(crate) fn weight(&self) -> usize {
        self.events.len() * 800
    }
}

impl Home {
    /// The events, if this path is the birthday calendar. A stored calendar of that name takes its place.
    pub(crate) async fn birthdays(&self, path: &Path) -> Result<Option<Arc<Vec<Object>>>> {
        if path.kind != Kind::Calendar || path.name != BIRTHDAYS || !matches!(self.0.actor, Actor::Owner) {
            return Ok(None);
        }
        if !self.has_level(feature_level::BIRTHDAY_CALENDAR).await? {
            return Ok(None);
        }
        let mut index = self.index().await?;
        if index.has(path) {
            return Ok(None);
        }
        let (mut source, mut cards) = (0_u128, Vec::new());
        for (_, book) in index.objects.iter().filter(|(path, _)| path.kind == Kind::AddressBook) {
            source = source.wrapping_add(book.fingerprint);
            cards.extend(book.by_name.values().filter(|card| card.birthday.is_some()).cloned());
        }
        if index.birthdays.source != source {
            let events = Arc::new(self.0.groupware.blocking(move || events(&cards)).await);
            index.birthdays = Birthdays { source, events };
        }
        Ok(Some(Arc::clone(&index.birthdays.events)))
    }
}

/// A person who is in several address books has one event.
fn events(cards: &[Arc<Entry>]) -> Vec<Object> {
    let birthdays = cards.iter().filter_map(|card| card.birthday.as_deref());
    let by_id: BTreeMap<_, _> = birthdays
        .map(|it| (digest(format!("{} {}", it.start, it.title).as_bytes()), it))
        .collect();
    let mut events = Vec::with_capacity(by_id.len());
    for (id, birthday) in by_id {
        let bytes = birthday.event(&format!("birthday-{id}")).to_string().into_bytes();
        events.push(Object::from_value(&format!("{id}.ics"), Version::default(), bytes));
    }
    events
}
