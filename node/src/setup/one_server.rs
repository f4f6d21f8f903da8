//! The step of `setup` that records the choice to stay with one server.

use admin_api::settings::{ON, ONE_SERVER};
use admin_api::{Setting, endpoints};
use admin_client::{Client, output};

use super::retry;
use super::terminal::Terminal;

/// Asks at a terminal. Without an answer, more machines are expected.
pub(super) async fn ask(terminal: &mut Terminal) -> bool {
    let question = "Will this be the only server? Each message then has one copy, and `everpost status` does not warn \
        of that.\nEnter `yes` or `no`. An empty line means no: more machines will join.";
    terminal.ask(question, parse).await.unwrap_or(false)
}

/// Turns the setting on. A failure does not end `setup`, which has a password to print.
pub(super) async fn store(client: &Client) {
    let setting = Setting {
        name: ONE_SERVER.name.to_owned(),
        value: Some(ON.to_owned()),
    };

    match retry(client, || endpoints::SET_SETTING, &setting).await {
        Ok(_) => output::note("ok       one-server: each message has one copy, so schedule a backup"),
        Err(failure) => output::note(&format!("warning  one-server: {failure}")),
    }
}

pub(super) fn parse(line: &str) -> Result<bool, String> {
    match line.to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(true),
        "" | "n" | "no" => Ok(false),
        _ => Err("must be `yes` or `no`".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yes_chooses_one_server() {
        assert_eq!(["Yes", "no", ""].map(parse), [Ok(true), Ok(false), Ok(false)]);
        assert!(parse("1").is_err());
    }
}
