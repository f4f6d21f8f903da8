//! The endpoints for API tokens.

use admin_api::tokens::{IssuedToken, NewToken, Token, TokenState};
use admin_api::values::{is_invisible, trim};
use admin_api::{Authority, Caller, Role, Source, policy};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use identity::administrators;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::tenant;
use crate::token_store;

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<Token>> {
    let Context { store, caller, .. } = &context;
    let is_owner = matches!(caller.authority, Authority::Administrator { role: Role::Owner, .. });
    let is_visible = |(token, holder): &(Token, Authority)| {
        let is_own = token.administrator == caller.name;
        (is_owner || is_own) && policy::covers(&caller.authority, holder)
            || is_own && policy::covers(&caller.authority, &token_store::authority(token))
    };
    let all = token_store::list(store.directory(), store.clock().now()).await?.tokens;
    let mut visible: Vec<Token> = all.into_iter().filter(is_visible).map(|(token, _)| token).collect();
    visible.sort_by(|a, b| (&a.administrator, &a.name).cmp(&(&b.administrator, &b.name)));
    Ok(Json(visible))
}

pub(crate) async fn add(State(context): State<Context>, Body(new): Body<NewToken>) -> Answer<IssuedToken> {
    let Context { store, caller, .. } = &context;
    let (directory, now) = (store.directory(), store.clock().now());
    let (name, seconds) = name_and_lifetime(&new)?;
    let administrator = holder_name(caller, new.administrator.as_deref())?;
    let Some(holder) = administrators::find(directory, &administrator).await? else {
        let text = format!("there is no administrator {administrator:?}");
        return Err(AdminError::new(Kind::NoSuchObject, text));
    };
    let tenant = tenant::choose(&context, new.tenant.as_deref()).await?;
    let own_role = match caller.authority {
        Authority::Administrator { role, .. } if caller.token.is_some() => role,
        _ => holder.role,
    };
    let mut token = Token {
        name,
        administrator,
        role: new.role.unwrap_or(own_role),
        tenant: tenant.or_else(|| holder.tenant.clone()),
        created: now.0,
        expires: now.0.saturating_add(seconds * 1000),
        ..Token::default()
    };
    let wanted = token_store::authority(&token);
    if holder.disabled || !policy::covers(&holder.authority(), &wanted) || !policy::covers(&caller.authority, &wanted) {
        let text = "a token cannot have more rights than its administrator, or than the token that creates it";
        return Err(AdminError::new(Kind::NotAllowed, text));
    }
    let listing = token_store::list(directory, now).await?;
    let (mut obsolete, mut count, mut parent) = (listing.orphans, 0, None);
    for (other, _) in listing.tokens {
        if other.administrator != token.administrator {
            continue;
        }
        if caller.token.as_ref() == Some(&other.name) {
            token.expires = token.expires.min(other.expires);
            parent = Some(other.id.clone());
        }
        if other.state == TokenState::Expired {
            obsolete.push(other.id);
        } else if other.name == token.name {
            let text = format!("{} already has a token {:?}", token.administrator, token.name);
            return Err(AdminError::new(Kind::Exists, text));
        } else {
            count += 1;
        }
    }
    if caller.token.is_some() && parent.is_none() {
        return Err(AdminError::new(Kind::NotAllowed, "the API token was revoked"));
    }
    if count >= TOKENS_MAX {
        let text = format!("an administrator can have {TOKENS_MAX} tokens: revoke one first");
        return Err(AdminError::new(Kind::Exists, text));
    }
    token_store::remove(directory, &obsolete).await?;
    Ok(Json(
        token_store::issue(directory, store.entropy().as_ref(), &holder, parent, token).await?,
    ))
}

pub(crate) async fn remove(State(context): State<Context>, Path(id): Path<String>) -> Answer<()> {
    let Json(visible) = list(State(context.clone())).await?;
    if visible.iter().all(|token| token.id != id) {
        return Err(AdminError::new(Kind::NoSuchObject, "there is no token with that id"));
    }
    token_store::remove(context.store.directory(), &[id]).await?;
    Ok(Json(()))
}

fn name_and_lifetime(new: &NewToken) -> Result<(String, u64), AdminError> {
    let (name, seconds) = (trim(&new.name), new.valid_seconds.unwrap_or(DAYS_DEFAULT * DAY_SECONDS));
    let is_printable = !name.contains(|c: char| c.is_control() || is_invisible(c));
    let problem = if !is_printable || !(1..=NAME_CHARACTERS_MAX).contains(&name.chars().count()) {
        format!("a token's name must have 1 to {NAME_CHARACTERS_MAX} printable characters")
    } else if !(1..=DAYS_MAX * DAY_SECONDS).contains(&seconds) {
        format!("a token's lifetime must be between 1 second and {DAYS_MAX} days")
    } else {
        return Ok((name.to_owned(), seconds));
    };
    Err(AdminError::new(Kind::Usage, problem))
}

/// Tokens are personal: only the admin socket creates one for somebody else.
fn holder_name(caller: &Caller, named: Option<&str>) -> Result<String, AdminError> {
    match (named.map(|name| trim(name).to_lowercase()), caller.source) {
        (Some(name), Source::Socket) => Ok(name),
        (None, Source::Socket) => Err(AdminError::new(
            Kind::Usage,
            "a token belongs to an administrator: name one with --admin (see `everpost admin list`)",
        )),
        (Some(name), _) if name != caller.name => Err(AdminError::new(
            Kind::NotAllowed,
            "you can create tokens only for yourself",
        )),
        _ => Ok(caller.name.clone()),
    }
}

/// Unexpired tokens of one administrator.
const TOKENS_MAX: usize = 50;
/// The length of a token's name.
const NAME_CHARACTERS_MAX: usize = 64;
/// The lifetime of a token.
const DAYS_MAX: u64 = 366;
const DAYS_DEFAULT: u64 = 90;
const DAY_SECONDS: u64 = 24 * 60 * 60;
