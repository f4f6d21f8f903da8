//! Requests about the allow and block lists.

use admin_api::senders::{Action, SenderChange, SenderScope, Senders};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use filter::screening::lists::{self, Change, ChangeError, Sender};
use state::records::Scope;

use crate::request::account::{find_account, stored_address};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::parse_domain;
use crate::request::replica;

pub(crate) async fn list(State(context): State<Context>, Body(scope): Body<SenderScope>) -> Answer<Senders> {
    let directory = context.store.directory();
    // Without a quorum, this node's replica is still worth showing.
    replica::catch_up(&context.store).await;
    let scope = find_scope(&context, &scope).await?;
    Ok(Json(lists::list(directory, &scope).await?))
}

pub(crate) async fn change(State(context): State<Context>, Body(request): Body<SenderChange>) -> Answer<Senders> {
    let mut change = Change {
        greylist: request.greylist,
        dns_lists: request.dns_lists,
        ..Change::default()
    };
    for (texts, action) in [
        (&request.remove, None),
        (&request.allow, Some(Action::Allow)),
        (&request.block, Some(Action::Block)),
    ] {
        for text in texts {
            let sender = Sender::parse(text).map_err(|why| AdminError::new(Kind::Usage, why))?;
            change.entries.insert(sender, action);
        }
    }
    let directory = context.store.directory();
    directory.confirm().await?;
    let scope = find_scope(&context, &request.scope).await?;
    if scope == Scope::Cluster && (change.greylist.is_some() || change.dns_lists.is_some()) {
        let text = "give a domain or an account: the cluster has the settings filter.greylist and filter.dns_lists";
        return Err(AdminError::new(Kind::Usage, text));
    }
    match lists::change(directory, &scope, &change).await {
        Ok(senders) => Ok(Json(senders)),
        Err(ChangeError::Record(error)) => Err(error.into()),
        Err(error @ ChangeError::Missing(_)) => Err(AdminError::new(Kind::NoSuchObject, error.to_string())),
        Err(error @ ChangeError::TooMany) => Err(AdminError::new(Kind::Usage, error.to_string())),
    }
}

async fn find_scope(context: &Context, scope: &SenderScope) -> Result<Scope, AdminError> {
    match (&scope.domain, &scope.account) {
        (None, None) => Ok(Scope::Cluster),
        (Some(text), None) => {
            let domain = parse_domain(text)?;
            if !context.store.directory().is_local(&domain).await? {
                let text = format!("there is no domain {domain}: see `everpost domain list`");
                return Err(AdminError::new(Kind::NoSuchObject, text));
            }
            Ok(Scope::Domain(domain))
        }
        (None, Some(text)) => {
            let row = find_account(context, &stored_address(context, text).await?).await?;
            Ok(Scope::Account(row.account))
        }
        (Some(_), Some(_)) => Err(AdminError::new(Kind::Usage, "give a domain or an account, not both")),
    }
}
