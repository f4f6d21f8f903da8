//! Requests about the allow and block lists, large senders, the DNS lists and senders' reputation.

use admin_api::senders::{
    Action, DNS_LISTS, DnsListTested, ReputationQuery, SenderChange, SenderFiles, SenderReputation, SenderScope,
    Senders, URI_LISTS,
};
use admin_api::values::clean_address;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use filter::screening::lists::{self, Change, ChangeError, Sender};
use filter::screening::{ReputationKey, Screening, large_senders};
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

pub(crate) async fn large(State(context): State<Context>) -> Answer<Vec<String>> {
    replica::catch_up(&context.store).await;
    Ok(Json(large_senders::list(context.store.directory()).await?))
}

pub(crate) async fn load_large(
    State(context): State<Context>,
    Body(request): Body<SenderFiles>,
) -> Answer<Vec<String>> {
    let entries = large_senders::parse(&request.files).map_err(|why| AdminError::new(Kind::Usage, why))?;
    large_senders::replace(context.store.directory(), &entries).await?;
    Ok(Json(entries))
}

pub(crate) async fn test_dns_lists(State(context): State<Context>) -> Answer<Vec<DnsListTested>> {
    replica::catch_up(&context.store).await;
    let directory = context.store.directory();
    let read = directory.query(|reader| Ok([reader.setting(DNS_LISTS.name)?, reader.setting(URI_LISTS.name)?]));
    let [clients, uris] = read.await?.map(Option::unwrap_or_default);
    Ok(Json(screening(&context)?.test_dns_lists(&clients, &uris).await))
}

pub(crate) async fn reputation(
    State(context): State<Context>,
    Body(query): Body<ReputationQuery>,
) -> Answer<SenderReputation> {
    Ok(Json(screening(&context)?.reputation(&reputation_key(&query.sender)?)))
}

pub(crate) async fn reset_reputation(
    State(context): State<Context>,
    Body(query): Body<ReputationQuery>,
) -> Answer<SenderReputation> {
    let (screening, key) = (screening(&context)?, reputation_key(&query.sender)?);
    let before = screening.reputation(&key);
    screening.reset_reputation(&key);
    Ok(Json(before))
}

fn screening(context: &Context) -> Result<Screening, AdminError> {
    let missing = || AdminError::new(Kind::Failed, "this node has no sender checks");
    context.node.screening().ok_or_else(missing)
}

/// An IPv6 client is also accepted as the /64 that it is shown as.
fn reputation_key(text: &str) -> Result<ReputationKey, AdminError> {
    let text = clean_address(text);
    let name = text.trim_end_matches('>').rsplit('@').next().unwrap_or_default();
    if let Ok(address) = name.trim_end_matches("/64").trim_matches(['[', ']']).parse() {
        return Ok(ReputationKey::Client(address));
    }
    let domain = parse_domain(name).ok().filter(|_| name.contains(char::is_alphabetic));
    let invalid = || AdminError::new(Kind::Usage, format!("{text:?} is neither an IP address nor a domain"));
    domain.map(ReputationKey::Domain).ok_or_else(invalid)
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
