//! Checks values with the code that would store them, so that a file can be checked whole before anything changes.

use admin_api::value_check::{CheckedValue, ValueCheck, ValueKind};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use core_types::{AccountId, GroupId};
use directory::Account;

use crate::accounts::{addresses, shares, update};
use crate::domains::footers;
use crate::request::account::login_of;
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_address;

pub(crate) async fn check(
    State(context): State<Context>,
    Body(values): Body<Vec<ValueCheck>>,
) -> Answer<Vec<CheckedValue>> {
    let mut answers = Vec::with_capacity(values.len());
    for value in values {
        let (value, problem) = match stored_form(&context, value).await {
            Ok(value) => (value, None),
            Err(error) if matches!(error.kind, Kind::Unreachable | Kind::TryAgain) => return Err(error),
            Err(error) => (String::new(), Some(error.message)),
        };
        answers.push(CheckedValue { value, problem });
        tokio::task::consume_budget().await;
    }
    Ok(Json(answers))
}

async fn stored_form(context: &Context, ValueCheck { kind, name, value }: ValueCheck) -> Result<String, AdminError> {
    let usage = |text: String| AdminError::new(Kind::Usage, text);
    match kind {
        ValueKind::Setting => crate::settings::listed_form(context, &name, value).await,
        ValueKind::Tenant => match identity::tenants::parse_name(&value).map_err(usage)? {
            stored if stored == value => Ok(stored),
            stored => Err(usage(format!("write the tenant {value:?} as {stored:?}"))),
        },
        ValueKind::Administrator => identity::administrators::parse_name(&value)
            .filter(|stored| *stored == value)
            .ok_or_else(|| usage(format!("{value:?} is not a name such as anna or anna@example.com"))),
        ValueKind::Profile => update::profile_field(&name, &value),
        ValueKind::FooterText => footers::stored_form("text", &value),
        ValueKind::FooterHtml => footers::stored_form("HTML", &value),
        ValueKind::Rights => Ok(shares::parse_rights(&value)?.to_string()),
        ValueKind::Forwarding => {
            let (address, target) = (parse_address(&name)?, parse_address(&value)?);
            let account = match context.store.directory().account(&address).await? {
                Some(row) => login_of(&row),
                // No rule is stored under this id, so those of the domain and the cluster apply.
                None => Account {
                    id: AccountId(Default::default()),
                    address,
                    group: GroupId::DIRECTORY,
                },
            };
            addresses::check_forwarding(context, &account, &[target], false).await?;
            Ok(value)
        }
    }
}
