//! All cluster settings, generated from the registry. One that the catalogue lacks shows the registry's English help.

use admin_api::objects::ObjectKind;
use admin_api::settings::{self, Definition, OFF, ON, Scope, Unset, ValueType};
use admin_api::values::{parse_duration, parse_retention};
use admin_api::{Setting, endpoints};
use axum::Router;
use ui::{Card, Cx, Error, Facts, Field, Form, Html, Page, Reply, Table, row};

use crate::routing::{get, get_post};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/settings", get(list))
        .route(EDIT, get_post(edit, save))
}

/// A link to the page of a setting.
pub(crate) fn link(name: &str) -> Html {
    match settings::find(name) {
        Some((setting, _)) if setting.value == ValueType::Route => ui::link(crate::routes::LIST, name),
        _ => ui::link(ui::url(EDIT, &[("name", name)]), name),
    }
}

async fn list(cx: Cx) -> Reply {
    let stored = cx.call(endpoints::SETTINGS).await?;
    let mut page = Page::new(&cx, cx.t("nav.settings")).intro(cx.t("settings.intro"));
    let section = cx.value("section");
    for (name, _) in SECTIONS {
        let label = cx.t_or(&format!("settings_section.{name}"), &cx.t("settings.general"));
        page = page.tab(section_url(name), label);
    }
    for warning in stored.iter().filter_map(crate::setting_form::warning) {
        page = page.with(ui::notice(ui::Tone::Warning, warning));
    }
    let mut table = Table::new(&cx, &[cx.t("settings.setting"), cx.t("common.value")]).paged();
    for setting in settings::ALL.iter().filter(|it| section_of(it) == section) {
        let name = general_name(setting);
        let value = match value_of(&stored, &name) {
            Some(value) => ui::strong(shown(&cx, setting, value)),
            None => ui::muted(unset(&cx, setting)),
        };
        table.push(row![ui::lines(row![link(&name), help(&cx, setting)]), value]);
        for own in stored.iter().filter(|it| it.name != name) {
            if settings::find(&own.name).is_some_and(|(found, _)| found.name == setting.name) {
                let value = shown(&cx, setting, own.value.as_deref().unwrap_or_default());
                table.push(row![link(&own.name), ui::strong(value)]);
            }
        }
    }
    page.with(Card::plain().with(table)).reply()
}

async fn edit(cx: Cx) -> Reply {
    let (setting, name) = named(&cx)?;
    let version = cx.api()?.version(ObjectKind::Setting, &name).await?;
    let stored = cx.call(endpoints::SETTINGS).await?;
    let form = Form::new(&cx, EDIT, cx.t("common.save"))
        .hidden("name", &name)
        .version(version)
        .field(field(&cx, setting, value_of(&stored, &name)))
        .enabled(crate::may(&cx, &endpoints::SET_SETTING));
    let mut card = Card::plain();
    if setting.initial().is_none() && name == general_name(setting) {
        card = card.with(Facts::new().fact(cx.t("common.default"), unset(&cx, setting)));
    }
    let label = cx.t(if setting.scope == Scope::Account {
        "common.account"
    } else {
        "routes.domain"
    });
    let exception = Form::search(&cx)
        .hidden("name", general_name(setting))
        .field(Field::text("for", label));
    Page::new(&cx, name)
        .back(section_url(section_of(setting)), cx.t("nav.settings"))
        .intro(help(&cx, setting))
        .with(card.with(form))
        .with(
            Card::new(cx.t("settings.exception"))
                .with(exception)
                .when(setting.scope != Scope::Cluster),
        )
        .reply()
}

async fn save(cx: Cx) -> Reply {
    let (setting, name) = named(&cx)?;
    crate::setting_form::require_unit(&cx, setting, "value")?;
    // The API takes `6m` for minutes here, which would delete nearly all such mail.
    if setting.name.ends_with(".expire_after") && parse_duration(cx.value("value")).is_ok() {
        parse_retention(cx.value("value")).map_err(|why| Error::field("value", why))?;
    }
    let lines = cx.value("value").lines().map(|line| line.trim().trim_end_matches(','));
    let value = Vec::from_iter(lines.filter(|line| !line.is_empty())).join(", ");
    let value = Some(value).filter(|value| !value.is_empty());
    cx.versioned()?
        .send(endpoints::SET_SETTING, &Setting { name, value })
        .await?;
    cx.done(&section_url(section_of(setting)), "common.saved")
}

/// The setting that the request names, and its full name.
fn named(cx: &Cx) -> Result<(&'static Definition, String), Error> {
    let (setting, _) = settings::find(cx.value("name")).ok_or_else(|| Error::new(cx.t("settings.missing")))?;
    let name = match cx.optional("for") {
        Some(owner) => format!("{}.{}", setting.name, owner.to_lowercase()),
        None => cx.value("name").to_owned(),
    };
    Ok((setting, name))
}

fn field(cx: &Cx, setting: &Definition, stored: Option<&str>) -> Field {
    let (label, value) = (cx.t("common.value"), stored.unwrap_or_default());
    let has_default = setting.initial().is_none();
    let hint = |form: String| {
        if has_default {
            format!("{form} {}", cx.t("settings.clear_hint"))
        } else {
            form
        }
    };
    let words: &[&str] = match setting.value {
        ValueType::Text(_) if setting.secret => {
            return Field::password("value", label)
                .autocomplete("new-password")
                .hint(cx.t("settings.clear_hint"));
        }
        _ if setting.secret => return Field::password("value", label).autocomplete("new-password").required(),
        ValueType::Switch => &[ON, OFF],
        ValueType::OneOf(words) => words,
        ValueType::Seconds { .. } => {
            return Field::text("value", label)
                .value(with_unit(value))
                .hint(hint(cx.t("settings.duration_hint")));
        }
        ValueType::HostNames | ValueType::Networks | ValueType::Servers => {
            return Field::textarea("value", label)
                .value(value.replace(", ", "\n"))
                .hint(hint(cx.t("settings.list_hint")));
        }
        other => {
            let form = cx.tf("settings.form", &[("form", &other.to_string().replace('`', ""))]);
            return Field::text("value", label).value(value).hint(hint(form));
        }
    };
    let field = match has_default {
        true => Field::select("value", label)
            .option("", cx.t("common.default"))
            .value(value),
        false => Field::select("value", label).value(stored.unwrap_or(OFF)),
    };
    words
        .iter()
        .fold(field, |field, word| field.option(*word, shown(cx, setting, word)))
}

/// Seconds in the largest unit that divides them. Minutes are left out: retention times refuse the unit `m`.
fn with_unit(text: &str) -> String {
    match text.parse::<u64>() {
        Ok(seconds) if seconds.is_multiple_of(86_400) => format!("{}d", seconds / 86_400),
        Ok(seconds) if seconds.is_multiple_of(3600) => format!("{}h", seconds / 3600),
        Ok(seconds) => format!("{seconds}s"),
        Err(_) => text.to_owned(),
    }
}

fn shown(cx: &Cx, setting: &Definition, value: &str) -> String {
    match (setting.value, value.parse()) {
        (ValueType::Seconds { .. }, Ok(seconds)) => cx.duration(seconds),
        _ if [ON, OFF, "never", "none"].contains(&value) => cx.t(&format!("common.{value}")),
        _ => value.to_owned(),
    }
}

/// What applies without a value.
fn unset(cx: &Cx, setting: &Definition) -> String {
    match setting.default {
        Unset::Initial(_) | Unset::InitiallyOn => cx.t("common.off"),
        Unset::InitiallyOff(text) => translated(cx, "setting_default", setting, text.to_owned()),
        other => {
            let english = shown(cx, setting, &other.to_string().replace('`', ""));
            translated(cx, "setting_default", setting, english)
        }
    }
}

fn help(cx: &Cx, setting: &Definition) -> String {
    translated(cx, "setting_help", setting, setting.help.replace('`', ""))
}

fn translated(cx: &Cx, table: &str, setting: &Definition, english: String) -> String {
    match cx.language() {
        "en" => english,
        _ => cx.t_or(&format!("{table}.{}", setting.name.replace('.', "_")), &english),
    }
}

fn value_of<'a>(stored: &'a [Setting], name: &str) -> Option<&'a str> {
    stored.iter().find(|it| it.name == name)?.value.as_deref()
}

/// The name of the value that applies where there is no exception.
fn general_name(setting: &Definition) -> String {
    format!(
        "{}{}",
        setting.name,
        if setting.scope == Scope::Domain { ".*" } else { "" }
    )
}

fn section_of(setting: &Definition) -> &'static str {
    let prefix = setting.name.split('.').next().unwrap_or_default();
    SECTIONS
        .iter()
        .find(|(_, prefixes)| prefixes.contains(&prefix))
        .map_or("", |(name, _)| name)
}

fn section_url(name: &str) -> String {
    match name {
        "" => "/settings".to_owned(),
        name => ui::url("/settings", &[("section", name)]),
    }
}

const EDIT: &str = "/settings/edit";
/// The tabs, with the first words of their settings' names. The first tab has all others.
const SECTIONS: [(&str, &[&str]); 7] = [
    ("", &[]),
    ("receiving", &["filter", "checks", "dmarc", "mta_sts", "reports"]),
    (
        "sending",
        &["dkim", "forwarding", "pace", "relay", "route", "submission", "tls"],
    ),
    ("login", &["login"]),
    ("retention", &["retention", "hold", "trash_and_junk"]),
    ("backup", &["backup"]),
    ("certificates", &["acme", "dns", "https"]),
];
