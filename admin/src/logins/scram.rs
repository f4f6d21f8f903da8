//! Requests that concern SCRAM verifiers.

use admin_api::values::clean_password;
use admin_error::AdminError;
use axum::Json;
use axum::extract::State;
use directory::SCRAM_SETTING;
use state::rows::{Credential, DirectoryAccountRow};

use crate::request::context::Context;
use crate::request::json::Answer;

pub(crate) async fn list_missing(State(context): State<Context>) -> Answer<Vec<String>> {
    let directory = context.store.directory();
    directory.confirm().await?;
    let addresses = directory.accounts_without_verifier().await?;
    Ok(Json(addresses.iter().map(ToString::to_string).collect()))
}

/// Stores the verifier of the password from which `phc` was made.
pub(crate) async fn store(
    context: &Context,
    row: &DirectoryAccountRow,
    phc: String,
    password: &str,
) -> Result<(), AdminError> {
    // The row may have another password by now, to which this verifier must not be bound.
    let row = DirectoryAccountRow {
        credential: Credential::Password(phc),
        ..row.clone()
    };
    let (directory, password) = (context.store.directory(), clean_password(password));
    let stored = directory.store_verifier(&row, password.as_bytes()).await;
    stored.map_err(|error| {
        unfinished(
            "the password is set, but its SCRAM verifier is not stored",
            error.into(),
        )
    })
}

/// Deletes the verifiers if this setting has turned SCRAM off.
pub(crate) async fn follow_setting(context: &Context, name: &str, value: Option<&str>) -> Answer<()> {
    if name == SCRAM_SETTING && value.is_none_or(|value| value == admin_api::settings::OFF) {
        let directory = context.store.directory();
        directory.confirm().await?;
        let deleted = directory.delete_verifiers().await;
        deleted.map_err(|error| unfinished("SCRAM is off, but not all verifiers are deleted", error.into()))?;
    }
    Ok(Json(()))
}

fn unfinished(state: &str, mut error: AdminError) -> AdminError {
    error.message = format!("{state}; run the command again: {}", error.message);
    error
}

#[cfg(test)]
mod tests {
    use admin_api as api;
    use axum::extract::Path;

    use super::*;
    use crate::request::json::Body;

    #[tokio::test(start_paused = true)]
    async fn verifiers_exist_only_while_the_setting_asks_for_them() {
        let (_test, context, _) = crate::testing::site().await;
        let user = "user1@example.test";
        let set = async |value: &str| {
            let (name, value) = (api::access::SCRAM.name.to_owned(), Some(value.to_owned()));
            let request = Body(api::Setting { name, value });
            assert!(crate::settings::set(State(context.clone()), request).await.is_ok());
        };
        let passwd = async || {
            let request = Body(api::NewPassword {
                password: "new".to_owned(),
            });
            let changed = crate::accounts::update::set_password(State(context.clone()), Path(user.to_owned()), request);
            assert!(changed.await.is_ok());
        };
        let missing = async || list_missing(State(context.clone())).await.unwrap().0;
        passwd().await;
        set("prepare").await;
        assert_eq!(missing().await, [user]);
        passwd().await;
        assert!(missing().await.is_empty());
        set("off").await;
        assert_eq!(missing().await, [user]);
    }
}
