//! Plans a rebalance of a site's accounts, and starts its moves.
//!
//! No plan is stored: after an interruption, a new plan continues from what has moved. Accounts move only between
//! groups with the same site and mirror. Not here: pacing (`ctl`), and the move itself (`mailstore`).

mod planner;

use std::collections::BTreeMap;

use admin_api::rebalance::{GroupBalance, GroupLoad, PlannedMove, RebalancePlan, RebalanceScope};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::State;
use core_types::{AccountId, GroupId, SiteId, UnixMillis};
use futures_util::future::try_join_all;
use state::directory::Reader;
use state::{DirectoryOp, ReadError};

use self::planner::Item;
use crate::cluster::account_sizes::{self, AccountSize};
use crate::cluster::new_groups;
use crate::request::account::{find_account, stored_address};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::proposal::change;
use crate::request::site;

/// What a move must not change: the site, and the mirror's two sites and failover time.
type Protection = (Option<SiteId>, Option<(SiteId, SiteId, Option<u64>)>);

/// An account of the site.
struct Candidate {
    address: String,
    group: GroupId,
    /// The target of a move in progress.
    moving_to: Option<GroupId>,
    is_movable: bool,
    size: AccountSize,
}

pub(crate) async fn plan(State(context): State<Context>, Body(scope): Body<RebalanceScope>) -> Answer<RebalancePlan> {
    new_groups::check_level(&context).await?;
    context.store.directory().confirm().await?;
    let site = site::find(&context, scope.site.as_deref()).await?;
    let classes = context.store.directory().query(|reader| {
        let mut classes = BTreeMap::<Protection, Vec<GroupId>>::new();
        for row in reader.groups_of(site)? {
            classes
                .entry(protection(reader, row.group)?)
                .or_default()
                .push(row.group);
        }
        Ok(classes)
    });
    let mut plan = RebalancePlan::default();
    for ((active_site, _), groups) in classes.await? {
        if active_site != Some(site) {
            let text = "that site has failed over to its mirror: run `everpost site fail-back` first";
            return Err(AdminError::new(Kind::NotAllowed, text));
        }
        let accounts = try_join_all(groups.iter().map(|group| measure(&context, *group))).await?;
        let accounts: Vec<Candidate> = accounts.into_iter().flatten().collect();
        let pool = context.node.pool();
        let pool = pool.ok_or_else(|| AdminError::new(Kind::TryAgain, "the node is starting: try again"))?;
        pool.run_here(&mut || extend_plan(&mut plan, &groups, &accounts));
    }
    plan.groups.sort_by_key(|balance| balance.group);
    Ok(Json(plan))
}

/// Starts a move, unless its plan is out of date. Repeating it is harmless.
pub(crate) async fn start(State(context): State<Context>, Body(planned): Body<PlannedMove>) -> Answer<()> {
    let (directory, address) = (context.store.directory(), &planned.address);
    directory.confirm().await?;
    let row = find_account(&context, &stored_address(&context, address).await?).await?;
    let (from, to) = (GroupId(planned.from), GroupId(planned.to));
    if row.group == to {
        return Ok(Json(()));
    }
    let is_alike = directory.query(|reader| Ok(protection(reader, from)? == protection(reader, to)?));
    if row.group != from || !is_alike.await? {
        let text = format!("account {address} has left group {from}, or group {to} has another site or mirror");
        return Err(AdminError::new(Kind::NotAllowed, text));
    }
    new_groups::check_formed(&context, to).await?;
    let (account, number) = (row.account, u64::from_le_bytes(context.store.entropy().bytes()));
    change(&context, DirectoryOp::RelocateAccount { account, to, number }).await
}

fn protection(reader: &Reader<'_>, group: GroupId) -> Result<Protection, ReadError> {
    let mirror = reader
        .mirror(group)?
        .map(|row| (row.home, row.at, row.fail_over_seconds));
    Ok((reader.group(group)?.and_then(|row| row.site), mirror))
}

async fn measure(context: &Context, group: GroupId) -> Result<Vec<Candidate>, AdminError> {
    new_groups::check_formed(context, group).await?;
    let since = UnixMillis(context.store.clock().now().0.saturating_sub(LOAD_WINDOW_MILLIS));
    let sizes = Vec::from_iter(account_sizes::of_group(context, group, Some(since)).await?);
    let mut accounts = Vec::with_capacity(sizes.len());
    for page in sizes.chunks(DIRECTORY_ROWS) {
        accounts.extend(
            context
                .store
                .directory()
                .query(|reader| describe(reader, group, page))
                .await?,
        );
    }
    Ok(accounts)
}

fn describe(
    reader: &Reader<'_>,
    group: GroupId,
    sizes: &[(AccountId, AccountSize)],
) -> Result<Vec<Candidate>, ReadError> {
    let mut accounts = Vec::new();
    for &(account, size) in sizes {
        if let Some(row) = reader.account(account)?.filter(|row| row.group == group) {
            let moving = reader.relocation(account)?;
            accounts.push(Candidate {
                address: row.address.to_string(),
                group,
                is_movable: row.active && moving.is_none(),
                moving_to: moving.filter(|row| !row.is_there && !row.is_stopped).map(|row| row.to),
                size,
            });
        }
    }
    Ok(accounts)
}

/// Adds sorted groups with the same protection, and their accounts. One that is leaving these groups is left out.
fn extend_plan(plan: &mut RebalancePlan, groups: &[GroupId], accounts: &[Candidate]) {
    let items = accounts.iter().filter_map(|account| {
        let item = Item {
            group: groups.binary_search(&account.moving_to.unwrap_or(account.group)).ok()?,
            bytes: account.size.quota.used_bytes,
            load: account.size.recent_messages,
            is_movable: account.is_movable,
        };
        Some((account, item))
    });
    let (accounts, items): (Vec<_>, Vec<_>) = items.unzip();
    let (mut before, mut after) = (BTreeMap::<_, GroupLoad>::new(), BTreeMap::new());
    for (account, target) in accounts.into_iter().zip(planner::plan(groups.len(), &items)) {
        let (from, to) = (account.group, groups.get(target).copied().unwrap_or(account.group));
        for load in [before.entry(from).or_default(), after.entry(to).or_default()] {
            load.accounts += 1;
            load.bytes += account.size.quota.used_bytes;
            load.recent_messages += account.size.recent_messages;
        }
        if from != to {
            let position = account.moving_to.map_or(plan.moves.len(), |_| 0);
            let (address, from, to) = (account.address.clone(), from.0, to.0);
            plan.moves.insert(position, PlannedMove { address, from, to });
            plan.bytes += account.size.quota.used_bytes;
        }
    }
    plan.groups.extend(groups.iter().map(|group| GroupBalance {
        group: group.0,
        before: before.remove(group).unwrap_or_default(),
        after: after.remove(group).unwrap_or_default(),
    }));
}

/// A week covers working days and the weekend alike.
const LOAD_WINDOW_MILLIS: u64 = 7 * 86_400_000;
/// The accounts of one read. The directory applies nothing meanwhile.
const DIRECTORY_ROWS: usize = 500;
