//! The user's default reminders. They are the dead properties that Apple's clients read and write, on the calendar home
//! or on one calendar (draft-daboo-valarm-extensions). Each holds the text of VALARM components.

use core_types::BoxFuture;
use directory::Account;
use vobject::{Component, Property};

use crate::records::Path;
use crate::{DEFAULT, Groupware, Home, Kind, Properties, Result};

/// The alarms for a calendar's new events.
#[derive(Debug, Default)]
pub struct DefaultAlarms {
    /// For events with a time, and for those with a date.
    alarms: [Vec<Component>; 2],
}

impl DefaultAlarms {
    /// Gives them to an event that has no alarm, not even one that stands for "none".
    pub fn add_to(&self, item: &mut Component) {
        if item.name == "VEVENT" && !item.components.iter().any(|it| it.name == "VALARM") {
            let all_day = item.time("DTSTART").is_some_and(|start| start.is_date());
            item.components.extend_from_slice(self.of(all_day));
        }
    }

    /// How long before the start the first one goes off.
    #[must_use]
    pub fn minutes_before(&self, all_day: bool) -> Option<i64> {
        Some(self.of(all_day).first()?.property("TRIGGER")?.duration()? / -60)
    }

    fn of(&self, all_day: bool) -> &[Component] {
        let [timed, dated] = &self.alarms;
        if all_day { dated } else { timed }
    }
}

impl Groupware {
    /// The defaults of one of the owner's calendars, as this node knows them: its own, or else those of the home.
    pub fn default_alarms<'a>(&'a self, owner: &'a Account, calendar: &'a str) -> BoxFuture<'a, Result<DefaultAlarms>> {
        Box::pin(async move {
            let mail = self.store().account(owner);
            let [own, home] = [calendar, DEFAULT].map(|name| Path::new(Kind::Calendar, name).to_string());
            let own = mail.load::<Properties>(&own).await?.value.dead;
            let home = mail.load::<Properties>(&home).await?.value.dead;
            let alarms = [false, true].map(name).map(|name| {
                let element = own.get(name).or_else(|| home.get(&[Home::DEAD_PREFIX, name].concat()));
                element.and_then(|it| parse(it)).unwrap_or_default()
            });
            Ok(DefaultAlarms { alarms })
        })
    }
}

impl Home {
    /// Marks a home's dead properties, such as the default alarms, among those of its default collection.
    pub const DEAD_PREFIX: &'static str = "home ";

    /// Sets the default for all calendars, in minutes before the start.
    pub fn set_default_alarm(&self, all_day: bool, minutes: Option<i32>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (name, text) = (name(all_day), alarm(minutes).to_string().replace('\r', "&#13;"));
            for calendar in self.collections(Kind::Calendar).await? {
                let is_default = calendar.name == DEFAULT;
                let edit = |properties: &mut Properties| {
                    properties.dead.remove(name);
                    if is_default {
                        let element = format!("<{name}>{text}</{name}>");
                        properties.dead.insert([Self::DEAD_PREFIX, name].concat(), element);
                    }
                };
                if is_default || calendar.properties.dead.contains_key(name) {
                    calendar.update(edit).await?;
                }
            }
            Ok(())
        })
    }
}

fn name(all_day: bool) -> &'static str {
    match all_day {
        true => "C:default-alarm-vevent-date",
        false => "C:default-alarm-vevent-datetime",
    }
}

fn alarm(minutes: Option<i32>) -> Component {
    let mut alarm = Component::new("VALARM");
    let Some(minutes) = minutes else {
        // Apple's form of "none".
        alarm.push(Property::new("ACTION", "NONE"));
        alarm.push(Property::new("TRIGGER", "19760401T005545Z").with("VALUE", "DATE-TIME"));
        return alarm;
    };
    let sign = if minutes > 0 { "-" } else { "" };
    alarm.push(Property::new("ACTION", "DISPLAY"));
    alarm.push(Property::new("DESCRIPTION", "Reminder"));
    alarm.push(Property::new("TRIGGER", format!("{sign}PT{}M", minutes.unsigned_abs())));
    alarm
}

/// The usable alarms in a stored element, whose text has only these four escapes.
fn parse(element: &str) -> Option<Vec<Component>> {
    let mut text = element.split_once('>')?.1.split_once('<')?.0.to_owned();
    for (escape, character) in [("&#13;", ""), ("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")] {
        text = text.replace(escape, character);
    }
    let calendar = format!("BEGIN:VCALENDAR\n{}\nEND:VCALENDAR\n", text.trim());
    let mut alarms = Component::parse(calendar.as_bytes()).ok()?.components;
    let is_relative = |alarm: &Component| alarm.property("TRIGGER").and_then(Property::duration).is_some();
    alarms.retain(|it| it.name == "VALARM" && !it.has("ACTION", "NONE") && is_relative(it));
    alarms.truncate(ALARMS_MAX);
    for alarm in &mut alarms {
        alarm.remove("UID");
        alarm.remove("X-WR-ALARMUID");
    }
    Some(alarms)
}

/// Reason: each is copied into every occurrence that has a component of its own.
const ALARMS_MAX: usize = 5;
