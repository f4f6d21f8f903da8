//! The test alert, and the validation of the alerts' settings.

pub(crate) mod request;

use admin_api::HealthCode;
use admin_api::alerts::{AlertTested, HEARTBEAT, IGNORE, TO, WEBHOOK, WEBHOOK_FORMAT, WEBHOOK_HEADER, list_items};
use admin_api::settings::Definition;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use core_types::{Address, feature_level};
use filter::daily_report::resolve_recipient;

use self::request::{AlertHeader, AlertUrl};
use crate::request::context::Context;
use crate::request::json::Answer;
use crate::request::notes::add_warning;

pub(crate) async fn test(State(context): State<Context>) -> Answer<Vec<AlertTested>> {
    let results = context.node.test_alerts().await?;
    if results.is_empty() {
        let text = "alerts have no destination: run `everpost setting set alerts.to ADDRESS`";
        return Err(AdminError::new(Kind::NoSuchObject, text));
    }
    if let Err(error) = crate::go_live::alerts::note(&context, &results).await {
        tracing::debug!(%error, "the result of the test alert is not saved");
    }
    Ok(Json(results))
}

/// Checks the form of a setting of the alerts.
///
/// # Errors
/// What is expected. The text does not repeat the value, which may be a secret.
pub fn validate_alert_setting(setting: &Definition, text: &str) -> Result<(), String> {
    let is_list_of = |is_item: fn(String) -> bool| list_items(text).next().is_some() && list_items(text).all(is_item);
    let is_valid = match setting.name {
        name if name == TO.name => is_list_of(|item| Address::parse(&item).is_ok()),
        name if name == IGNORE.name => is_list_of(|item| {
            let mut known = HealthCode::ALL.iter();
            known.any(|code| code.entry().code.eq_ignore_ascii_case(&item))
        }),
        name if name == WEBHOOK.name || name == HEARTBEAT.name => AlertUrl::parse(text).is_some(),
        name if name == WEBHOOK_HEADER.name => match AlertHeader::parse(text) {
            Some(header) if header.is_reserved() => return Err(format!("cannot replace the field {}", header.name)),
            header => header.is_some(),
        },
        _ => true,
    };
    is_valid
        .then_some(())
        .ok_or_else(|| format!("must be {}", setting.value))
}

/// Checks a new value of a setting, if the setting belongs to the alerts.
pub(crate) async fn check_setting(context: &Context, name: &str, value: Option<&str>) -> Result<(), AdminError> {
    let setting = admin_api::settings::find(name).filter(|_| name.starts_with("alerts."));
    let (Some((setting, _)), Some(text)) = (setting, value) else {
        return Ok(());
    };
    validate_alert_setting(setting, text).map_err(|error| AdminError::new(Kind::Usage, format!("{name} {error}")))?;
    crate::settings::check_level(context, level(name, text)).await?;
    let directory = context.store.directory();
    if name == WEBHOOK.name
        && directory
            .query(|reader| reader.setting(WEBHOOK_HEADER.name))
            .await?
            .is_some()
    {
        let header = WEBHOOK_HEADER.name;
        add_warning(Some(format!(
            "{header} is sent to this URL too: clear it if it is for another service"
        )));
    }
    if name != TO.name {
        return Ok(());
    }
    directory.confirm().await?;
    let addresses: Vec<Address> = list_items(text).flat_map(|item| Address::parse(&item)).collect();
    for address in addresses {
        let found = directory
            .query(|reader| resolve_recipient(reader, address.clone(), true))
            .await?;
        if found.is_none() {
            let text = format!("{name}: nobody receives mail for {address}: see `everpost account list`");
            return Err(AdminError::new(Kind::NoSuchObject, text));
        }
    }
    Ok(())
}

/// Refuses changes that would send the stored header field, which is one service's secret, to another server.
pub(crate) async fn check_header_server(context: &Context, changes: &[(&str, Option<&str>)]) -> Result<(), AdminError> {
    let change = |wanted: &str| changes.iter().find(|(name, _)| *name == wanted);
    let (Some((_, new)), None) = (change(WEBHOOK.name), change(WEBHOOK_HEADER.name)) else {
        return Ok(());
    };
    let directory = context.store.directory();
    directory.confirm().await?;
    let stored = directory.query(|reader| Ok((reader.setting(WEBHOOK.name)?, reader.setting(WEBHOOK_HEADER.name)?)));
    let (Some(old), Some(_)) = stored.await? else {
        return Ok(());
    };
    let server = |text: &str| AlertUrl::parse(text).and_then(|url| url.uri.authority().cloned());
    if server(&old) == new.and_then(server) {
        return Ok(());
    }
    let (webhook, header) = (WEBHOOK.name, WEBHOOK_HEADER.name);
    let text = format!("{webhook}: {header} is for the present server: run `everpost setting clear {header}` first");
    Err(AdminError::new(Kind::NotAllowed, text))
}

/// The feature level from which every node understands a value.
fn level(name: &str, text: &str) -> u32 {
    let is_option = name == WEBHOOK_HEADER.name
        || (name == WEBHOOK_FORMAT.name && matches!(text, "ntfy" | "telegram"))
        || AlertUrl::parse(text).is_some_and(|url| url.login.is_some());
    match is_option {
        true => feature_level::WEBHOOK_OPTIONS,
        false => feature_level::ALERTS,
    }
}
