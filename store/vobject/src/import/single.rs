//! Reads one object, as a client or a mail brings it, with the repairs of an import.

use core_types::limits::VOBJECT_BYTES_MAX;

use super::repair::{Inherited, place_in_zone, repair};
use super::scan::decode;
use crate::parse::{Lines, Mode, parse};
use crate::{Component, Error, Format, Property, validate};

/// Reads and repairs one VCALENDAR or VCARD. Text before and after it is ignored.
///
/// # Errors
/// There is not exactly one, or its structure is broken.
pub fn read(format: Format, bytes: &[u8]) -> Result<Component, Error> {
    if bytes.len() > VOBJECT_BYTES_MAX {
        return Err(Error::TooLarge);
    }
    let (bytes, root) = (decode(bytes), format.root_name());
    let (mut lines, mut start, mut end) = (Lines::new(&bytes, Mode::Import), None, bytes.len());
    while let Some(line) = lines.next() {
        if line.delimiter("BEGIN:").is_some() {
            start.get_or_insert((line.offset, line.number));
            end = bytes.len();
        } else if line.delimiter("END:").is_some_and(|name| name == root) {
            end = lines.offset();
        }
    }
    let (start, first_line) = start.unwrap_or((0, 1));
    let mut object = parse(bytes.get(start..end).unwrap_or_default(), Mode::Import, first_line)?;
    if object.name != root {
        return Err(Error::Invalid(format!("it does not start with BEGIN:{root}")));
    }
    repair(&mut object);
    object.remove_control_characters();
    if format == Format::Calendar {
        complete_calendar(&mut object)?;
    }
    Ok(object)
}

/// What to store in place of a client's object, if it is valid only after a repair. It gets `uid` if it has none.
///
/// # Errors
/// The rule that it still breaks after the repairs.
pub fn repaired(format: Format, bytes: &[u8], uid: &str) -> Result<Option<String>, Error> {
    let error = match validate(format, bytes) {
        Ok(_) => return Ok(None),
        Err(error @ (Error::TooLarge | Error::TooManyInstances)) => return Err(error),
        Err(error) => error,
    };
    // A wrong guess of the charset would replace the client's good copy at its next synchronisation.
    if Lines::new(&decode(bytes), Mode::Import).any(|line| !line.has_known_charset()) {
        return Err(error);
    }
    let mut object = read(format, bytes)?;
    object.remove("METHOD");
    match format {
        _ if object.uid().is_some() => {}
        Format::Card => object.set_text("UID", uid),
        Format::Calendar => {
            let unnamed = object.items_mut().filter(|item| item.uid().is_none());
            unnamed.for_each(|item| item.set_text("UID", uid));
        }
    }
    let text = object.to_string();
    validate(format, text.as_bytes()).map(|_| Some(text))
}

fn complete_calendar(calendar: &mut Component) -> Result<(), Error> {
    if calendar.property("VERSION").is_none() {
        calendar.properties.insert(0, Property::new("VERSION", "2.0"));
    }
    let inherited = calendar.master().map(Inherited::from_master).unwrap_or_default();
    let mut memory_bytes = 0;
    for item in calendar.items_mut().filter(|item| item.is_override()) {
        inherited.complete(item);
        memory_bytes += item.memory_bytes();
        if memory_bytes > OVERRIDES_BYTES_MAX {
            return Err(Error::TooLarge);
        }
    }
    if let Some(zone) = calendar.property("X-WR-TIMEZONE").and_then(super::repair::default_zone) {
        calendar.items_mut().for_each(|item| place_in_zone(item, zone));
        calendar.add_missing_zones();
    }
    Ok(())
}

/// Each override can get a copy of its master's description.
const OVERRIDES_BYTES_MAX: usize = 2 * VOBJECT_BYTES_MAX;
