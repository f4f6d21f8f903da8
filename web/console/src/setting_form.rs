//! A form for several settings. Only those that were edited are saved, and none if one is invalid or stale.

use admin_api::objects::ObjectKind;
use admin_api::settings::{Definition, Unset, ValueType};
use admin_api::values::{format_duration, parse_duration, short_lifetime_warning};
use admin_api::{Setting, SettingChange, SettingChanges, endpoints};
use futures_util::future::try_join_all;
use ui::{Cx, Error, Field, Form};

/// A setting, and the message keys of its label and its hint.
pub(crate) type Entry = (Definition, &'static str, &'static str);

pub(crate) async fn form(cx: &Cx, action: &str, entries: &[Entry]) -> Result<Form, Error> {
    let mut form = Form::new(cx, action, cx.t("common.save")).enabled(crate::may(cx, &endpoints::SET_SETTING));
    // At once, because each may wait for a directory that has no quorum.
    let mut versions = Vec::new();
    for (setting, ..) in entries {
        versions.push(cx.api()?.version(ObjectKind::Setting, setting.name));
    }
    let versions = try_join_all(versions).await?;
    form = form.version(versions.concat());
    for ((setting, ..), version) in entries.iter().zip(versions) {
        form = form.hidden(&format!("version.{}", setting.name), version);
    }
    let stored = cx.call(endpoints::SETTINGS).await?;
    for (setting, label, hint) in entries {
        let found = stored.iter().find(|stored| stored.name == setting.name);
        let mut value = found.and_then(|stored| stored.value.clone()).unwrap_or_default();
        let mut field = Field::text(setting.name, cx.t(label)).hint(cx.t(hint));
        if let (ValueType::Seconds { .. }, Unset::Number(default)) = (&setting.value, &setting.default) {
            field = field.placeholder(format_duration(*default));
            value = value.parse().map_or(value, format_duration);
        }
        if let Some(warning) = found.and_then(warning) {
            field = field.hint(warning);
        }
        form = form
            .hidden(&format!("old.{}", setting.name), &value)
            .field(field.value(value));
    }
    Ok(form)
}

/// The first setting goes last, because it switches its feature on, and an older cluster stores them one by one.
pub(crate) async fn save(cx: &Cx, entries: &[Entry]) -> Result<(), Error> {
    for (setting, ..) in entries {
        require_unit(cx, setting, setting.name)?;
    }
    let mut changes = Vec::new();
    for (Definition { name, .. }, ..) in entries.iter().rev() {
        if cx.value(name) != cx.value(&format!("old.{name}")) {
            changes.push(SettingChange {
                name: (*name).to_owned(),
                value: cx.optional(name),
                version: Some(cx.value(&format!("version.{name}")).to_owned()),
            });
        }
    }
    cx.send(endpoints::SET_SETTINGS, &SettingChanges { changes }).await?;
    Ok(())
}

/// Refuses a bare number as a duration. The API would take it for seconds.
pub(crate) fn require_unit(cx: &Cx, setting: &Definition, field: &str) -> Result<(), Error> {
    if matches!(setting.value, ValueType::Seconds { .. }) && cx.value(field).parse::<f64>().is_ok() {
        return Err(Error::field(field, cx.t("settings.no_unit")));
    }
    Ok(())
}

/// The duration in a field, which must have a unit.
pub(crate) fn seconds(cx: &Cx, field: &str) -> Result<Option<u64>, Error> {
    if cx.value(field).parse::<f64>().is_ok_and(|number| number != 0.0) {
        return Err(Error::field(field, cx.t("settings.no_unit")));
    }
    let time = cx.optional(field).map(|text| parse_duration(&text)).transpose();
    Ok(time.map_err(|why| Error::field(field, why))?.map(|time| time.as_secs()))
}

/// What a stored duration does, if it deletes mail within a day.
pub(crate) fn warning(stored: &Setting) -> Option<String> {
    short_lifetime_warning(&stored.name, &format!("{}s", stored.value.as_ref()?))
}

/// Whether a submitted value gets a [`warning`].
pub(crate) fn has_warning(cx: &Cx, entries: &[Entry]) -> bool {
    entries
        .iter()
        .any(|(it, ..)| short_lifetime_warning(it.name, cx.value(it.name)).is_some())
}
