//! Deletes the objects that removed nodes left in the tier under a replaced encryption key, and lists the folders of
//! other keys and clusters.
//!
//! An object goes only if no node of the site has a stub for it, and the site has the message under this node's key.

use std::collections::BTreeSet;

use admin_types::storage::{ForeignFolder, StoragePass};
use blobstore::{BlobError, Claim, Stub};

use crate::archive::space;
use crate::mover::{BATCH, Objects, Peers, concurrently};
use crate::policy::Policies;
use crate::{Tier, check_uplink, failed};

/// Fails if an object has to stay. The key `none` stands for unencrypted objects.
pub(crate) async fn erase(
    tier: &Tier,
    policies: &Policies,
    key_id: &str,
    report: &mut StoragePass,
) -> Result<(), BlobError> {
    let (archive, key_id) = (&tier.mover.archive, key_id.replace("none", "").to_lowercase());
    if key_id == archive.key_id() {
        return Err(failed(IN_USE));
    }
    let mut result = Ok(());
    for target in targets(policies, report) {
        check_uplink(&target).await?;
        archive.check(&target).await?;
        let (folder, mut kept) = (space(&tier.site.owner(), &key_id, &target), 0);
        for shard in 0..=u8::MAX {
            let objects = archive.list(&target, format!("{folder}/{shard:02x}")).await?;
            for batch in objects.chunks(BATCH) {
                let erased = erase_batch(tier, &target, batch.to_vec()).await?;
                report.erased += erased as u64;
                kept += batch.len() - erased;
            }
        }
        if kept > 0 {
            result = Err(failed(format!(
                "{kept} objects stay in the folder {folder} of {target}, because no other copy was found: delete the \
                 folder once `everpost check` passes, which shows that no mailbox needs them"
            )));
        }
    }
    result
}

/// The folders with messages that no site of this cluster has written under this node's key.
pub(crate) async fn foreign_folders(
    tier: &Tier,
    policies: &Policies,
    report: &StoragePass,
) -> Result<Vec<ForeignFolder>, BlobError> {
    let archive = &tier.mover.archive;
    let sites = tier
        .store
        .directory()
        .query(|reader| reader.sites())
        .await
        .map_err(failed)?;

    // Two targets may be spellings of one place, so all are listed before the cluster's own folders are left out.
    let mut found: Vec<(String, ForeignFolder)> = Vec::new();
    let mut own = BTreeSet::new();
    for target in targets(policies, report) {
        check_uplink(&target).await?;
        found.extend(archive.spaces(&target).await?);
        for row in &sites {
            own.insert(space(&tier.site.owner_at(row.site), &archive.key_id(), &target));
        }
    }

    found.retain(|(name, _)| !own.contains(name));
    Ok(found.into_iter().map(|(_, folder)| folder).collect())
}

/// The targets that a policy names, or that still hold messages of this node.
fn targets(policies: &Policies, report: &StoragePass) -> BTreeSet<String> {
    let mut targets: BTreeSet<String> = policies.values().filter_map(|policy| policy.tier.clone()).collect();
    targets.extend(report.cold_by_tier.keys().cloned());
    targets
}

/// Returns how many objects it deleted.
async fn erase_batch(tier: &Tier, target: &str, old: Objects) -> Result<usize, BlobError> {
    let has_stub = |claim: &Claim| claim.stub_size.is_some();
    let mut claims = tier.site.claims(&old).await?;
    claims.push(tier.store.blobs().claims(old.clone()).await?);
    if claims.iter().flatten().any(has_stub) {
        return Err(failed(IN_USE));
    }
    let new: Objects = old.iter().map(|(id, _)| (*id, tier.site.name(target, *id))).collect();
    let others = tier.site.claims(&new).await?;
    let own = tier.store.blobs().claims(new).await?;
    let mut deletions = Vec::new();
    for (index, ((id, name), own)) in old.into_iter().zip(own).enumerate() {
        let is_cold = has_stub(&own) || others.iter().any(|claims| claims.get(index).is_some_and(has_stub));
        if own.has_file || (is_cold && !tier.store.blobs().is_lost_in_tier(id)) {
            let stub = Stub {
                target: target.to_owned(),
                name,
                size: 0,
            };
            deletions.push(async move { tier.mover.archive.delete(&stub).await });
        }
    }
    let count = deletions.len();
    concurrently(deletions)
        .await
        .into_iter()
        .collect::<Result<(), _>>()
        .map(|()| count)
}

const IN_USE: &str = "a node of this site still uses the old key: replace all such nodes first";
