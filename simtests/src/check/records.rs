//! The final listing of all generic records, with their values.

use crate::book::Book;
use crate::client::{Answer, Failure};
use crate::workload::record::store::{Store, call};
use crate::workload::world::World;

/// Through how many nodes records are listed, spread over the sites. The rows of all nodes are compared anyway.
const NODES: usize = 3;

/// Gives the judge the records of every owner that a client used. Every blob must be readable.
pub(super) async fn list(world: &World) -> Answer<()> {
    let members = world.members();
    let nodes = members.iter().step_by(members.len().div_ceil(NODES).max(1));
    for owner in world.book.judge(|judge| judge.records.owners()) {
        for node in nodes.clone().copied() {
            let began = Book::now();
            let listed = Store::at(world, node, owner).list().await;
            let failed = |failure| Failure::Unknown(format!("records of {owner:?} at node {}: {failure}", node + 1));
            let found = listed.map_err(failed)?;
            let copies = found.iter().filter(|found| found.is_copy()).count();
            world.book.add("record.conflict_copy", copies as u64);
            world.book.add("record.listed", found.len() as u64);
            let call = call(node, began);
            world.book.judge(|judge| judge.records.listed(owner, call, found));
        }
    }
    Ok(())
}
