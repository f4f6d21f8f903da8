//! Requests about the login policy, and its check of the passwords that other requests set.

use admin_api::Source;
use admin_api::login_policy::{Audience, LoginPolicy, LoginPolicyChange, LoginRules};
use admin_api::tenants::{TenantChoice, parent};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use core_types::{Address, GroupId, feature_level};
use directory::LoginPolicyRecord;
use identity::passwords::{self, Verdict};
use state::records::{DirectoryChange, Scope};

use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::notes;
use crate::request::tenant::choose;

pub(crate) async fn show(State(context): State<Context>, Body(choice): Body<TenantChoice>) -> Answer<Vec<LoginPolicy>> {
    crate::request::replica::catch_up_briefly(&context.store).await;
    let (tenant, directory) = (
        choose(&context, choice.tenant.as_deref()).await?,
        context.store.directory(),
    );
    let name = tenant.as_deref().unwrap_or_default();
    let mut own = directory
        .load::<LoginPolicyRecord>(&Scope::Cluster, name)
        .await?
        .value
        .roles;
    let mut policies = Vec::new();
    for role in Audience::ALL {
        let rules = own.remove(role.name()).unwrap_or_default();
        let mut effective = directory.login_rules(tenant.as_deref(), role).await?;
        // Words from above the caller's tenant may name other customers or projects.
        if let Some(top) = context.reach.tenant() {
            let hidden = directory.login_rules(parent(top), role).await?.blocked_words;
            effective
                .blocked_words
                .retain(|word| rules.blocked_words.contains(word) || !hidden.contains(word));
        }
        policies.push(LoginPolicy { role, rules, effective });
    }
    Ok(Json(policies))
}

pub(crate) async fn set(State(context): State<Context>, Body(change): Body<LoginPolicyChange>) -> Answer<()> {
    let directory = context.store.directory();
    directory.confirm().await?;
    let name = choose(&context, change.tenant.as_deref()).await?.unwrap_or_default();
    let rules = change
        .rules
        .validated()
        .map_err(|why| AdminError::new(Kind::Usage, why))?;
    check_level(&context).await?;
    let mut record = directory.load::<LoginPolicyRecord>(&Scope::Cluster, &name).await?;
    let old = record.value.roles.remove(change.role.name()).unwrap_or_default();
    let locks_clients_out = change.role.includes(Audience::Users) && rules.second_factor > old.second_factor;
    if rules != LoginRules::default() {
        record.value.roles.insert(change.role.name().to_owned(), rules);
    }
    let write = DirectoryChange {
        scope: Scope::Cluster,
        key: record.key().clone(),
        expected: record.expected(),
        value: (!record.value.roles.is_empty())
            .then(|| record.encode())
            .transpose()
            .map_err(directory::RecordError::from)?,
    };
    directory.change_records(vec![write]).await?;
    let warning = "mail clients that use a main password are refused from now on: they need an app password";
    notes::add_warning(locks_clients_out.then(|| warning.to_owned()));
    Ok(Json(()))
}

/// Refuses an account's new password, or returns the warning to give once it is set.
pub(crate) async fn check_password(
    context: &Context,
    address: &Address,
    password: &str,
    is_imported: bool,
) -> Result<Option<String>, AdminError> {
    directory::check_password(password.as_bytes())?;
    let (directory, name) = (context.store.directory(), address.to_string());
    let rules = directory.user_rules(&address.domain).await?;
    // An import brings the passwords that users have already, so only a policy refuses them.
    let is_web_page = !is_imported && matches!(context.caller.source, Source::Console | Source::SelfService);
    match passwords::judge(directory, &rules, &name, password, is_web_page).await? {
        Verdict::Accept => Ok(None),
        Verdict::Warn(why) => Ok(Some(format!(
            "the password of {} is weak: {why}",
            name.escape_default()
        ))),
        Verdict::Refuse(why) => {
            let text = format!("the password of {name} is refused: {why}; choose another");
            Err(AdminError::new(Kind::Usage, text))
        }
    }
}

/// An older node would ignore a policy, and refuse an app password with protocols.
pub(crate) async fn check_level(context: &Context) -> Result<(), AdminError> {
    let level = context
        .store
        .groups()
        .check_level(GroupId::DIRECTORY, feature_level::LOGIN_POLICY)
        .await;
    let refusal = level.map_err(consensus::ProposeError::from)?;
    refusal.map_or(Ok(()), |refusal| Err(refusal.into()))
}
