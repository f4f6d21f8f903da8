//! The step of `setup` that decides where alerts go.

use admin::validate_alert_setting;
use admin_api::alerts::{TO, WEBHOOK};
use admin_api::settings::Definition;
use admin_api::values::trim;
use admin_api::{Setting, endpoints};
use admin_client::{Client, Exit, Failure, output};
use ctl::cli::Setup;

use super::retry;
use super::terminal::{ANSWER_TIMEOUT, Terminal};

/// The settings to store. `None` if no option decides.
pub(super) fn from_options(options: &Setup) -> Result<Option<Vec<Setting>>, Failure> {
    let mut settings: Option<Vec<Setting>> = None;
    for (option, definition, text) in [
        ("--alerts-to", TO, &options.alerts_to),
        ("--alerts-webhook", WEBHOOK, &options.alerts_webhook),
    ] {
        if let Some(text) = text {
            let setting =
                parse(&definition, text).map_err(|error| Failure::new(Exit::Usage, format!("{option} {error}")))?;
            settings.get_or_insert_default().extend(setting);
        }
    }
    Ok(settings)
}

/// Asks at a terminal. A script that has one goes on without an answer.
pub(super) async fn ask(terminal: &mut Terminal, administrator: &str) -> Option<Setting> {
    let question = format!(
        "Where should alerts go? Enter mail addresses, best outside this server, or a webhook URL, or `{NONE}`.\n\
         An empty line means {administrator}. Without an answer in {} seconds, setup continues without alerts.",
        ANSWER_TIMEOUT.as_secs()
    );
    let read = |line: &str| {
        let answer = if line.is_empty() { administrator } else { line };
        parse(if answer.contains("://") { &WEBHOOK } else { &TO }, answer)
    };
    terminal.ask(&question, read).await?
}

/// Stores the settings, and says how to go on. A failure does not end `setup`, which has a password to print.
pub(super) async fn store(client: &Client, settings: &[Setting]) {
    for setting in settings {
        if let Err(failure) = retry(client, || endpoints::SET_SETTING, setting).await {
            output::note(&format!("warning  alerts: {failure}"));
        }
    }
    let stored = client.call(endpoints::SETTINGS).await.unwrap_or_default();
    output::note(
        if stored
            .iter()
            .any(|setting| setting.name == TO.name || setting.name == WEBHOOK.name)
        {
            "ok       alerts: they are on; `everpost alert test` sends one"
        } else {
            "warning  alerts: nobody is told of problems; run `everpost setting set alerts.to ADDRESS`"
        },
    );
}

fn parse(definition: &Definition, text: &str) -> Result<Option<Setting>, String> {
    let text = trim(text);
    if text.eq_ignore_ascii_case(NONE) {
        return Ok(None);
    }
    validate_alert_setting(definition, text)?;
    Ok(Some(Setting {
        name: definition.name.to_owned(),
        value: Some(text.to_owned()),
    }))
}

const NONE: &str = "none";
