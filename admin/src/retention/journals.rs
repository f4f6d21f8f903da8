//! Requests about the journals of domains.

use admin_api::retention as api;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{Address, GroupId, feature_level, hex};
use directory::Typed;
use mailstore::StoreError;
use mailstore::archive::Journal;
use state::records::Scope;

use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::{parse_address, parse_domain};
use crate::request::replica::catch_up_briefly;

pub(crate) async fn list(State(context): State<Context>) -> Answer<Vec<api::Journal>> {
    catch_up_briefly(&context.store).await;
    let (directory, mut journals) = (context.store.directory(), Vec::new());
    for row in directory.domains().await? {
        if context.reach.owns(&row.domain) {
            let domain = row.domain.to_string();
            let address = directory
                .load::<Journal>(&Scope::Domain(row.domain), "")
                .await?
                .value
                .address;
            if !address.is_empty() {
                journals.push(api::Journal { domain, address });
            }
        }
    }
    Ok(Json(journals))
}

/// The folded addresses that get reports: those of all journals, and where an alias of a renamed account leads.
pub(crate) async fn recipients(context: &Context) -> Result<Vec<Address>, AdminError> {
    catch_up_briefly(&context.store).await;
    let (directory, mut addresses) = (context.store.directory(), Vec::new());
    for row in directory.domains().await? {
        let journal = directory.load::<Journal>(&Scope::Domain(row.domain), "").await?.value;
        if let Ok(address) = Address::parse(&journal.address) {
            let alias = directory.query(|reader| reader.alias(&address)).await?;
            addresses.extend(alias.iter().flat_map(|alias| &alias.targets).map(Address::folded));
            addresses.push(address.folded());
        }
    }
    Ok(addresses)
}

pub(crate) async fn set(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(request): Body<api::SetJournal>,
) -> Answer<()> {
    let (store, address) = (&context.store, parse_address(&request.address)?);
    let gate = store
        .groups()
        .check_level(GroupId::DIRECTORY, feature_level::ARCHIVING)
        .await;
    if let Some(refusal) = gate.map_err(StoreError::from)? {
        return Err(refusal.into());
    }
    let (scope, mut record) = load(&context, &domain).await?;
    if store.directory().is_local(&address.domain).await? {
        context.reach.check_address(&request.address)?;
        if store.directory().account(&address).await?.is_none() {
            let text = format!("there is no account {address}: a journal needs an account or an external address");
            return Err(AdminError::new(Kind::NoSuchObject, text));
        }
    }
    let (journal, address) = (&mut record.value, address.to_string());
    crate::request::notes::set_unchanged(journal.address == address);
    journal.address = address;
    if journal.key.is_empty() {
        journal.since = store.clock().now().0;
    }
    // The ids that a former archive has seen then keep no mail out of the journal.
    let key: [u8; 32] = store.entropy().bytes();
    journal.key = hex::encode(&key);
    store.directory().save(&scope, record).await?;
    Ok(Json(()))
}

/// The record stays, so that a later journal gets the reports that are still queued.
pub(crate) async fn remove(State(context): State<Context>, Path(domain): Path<String>) -> Answer<()> {
    let (scope, mut record) = load(&context, &domain).await?;
    if std::mem::take(&mut record.value.address).is_empty() {
        let text = format!("{domain} has no journal: see `everpost journal list`");
        return Err(AdminError::new(Kind::NoSuchObject, text));
    }
    context.store.directory().save(&scope, record).await?;
    Ok(Json(()))
}

async fn load(context: &Context, domain: &str) -> Result<(Scope, Typed<Journal>), AdminError> {
    let (directory, domain) = (context.store.directory(), parse_domain(domain)?);
    directory.confirm().await?;
    if !directory.is_local(&domain).await? {
        let text = format!("there is no domain {domain}: see `everpost domain list`");
        return Err(AdminError::new(Kind::NoSuchObject, text));
    }
    let scope = Scope::Domain(domain);
    let record = directory.load(&scope, "").await?;
    Ok((scope, record))
}
