//! The final flags of the messages that `workload::flag` clients own.

use oracle::flags::Clears;
use oracle::message::read;

use crate::book::Book;
use crate::client::imap::Imap;
use crate::client::{Answer, Failure};
use crate::workload::flag::mailbox_of;
use crate::workload::world::World;
use crate::workload::{PASSWORD, SENDER};

/// Reads each client's mailbox through one node, and has its flags judged.
pub(super) async fn judge(world: &World) -> Answer<()> {
    let (logs, members) = (world.flag_logs(), world.site.members());
    let Some(node) = members.first().filter(|_| !logs.is_empty()) else {
        return Ok(());
    };
    let clears = if world.book.judge(|judge| judge.changes_sides()) {
        Clears::MayBeLost
    } else {
        Clears::Kept
    };
    let mut imap = Imap::login(*node, SENDER, PASSWORD, &world.book, "the flag check").await?;
    for (client, log) in logs {
        let (_, fetched) = match super::read_all(&mut imap, &mailbox_of(client), true).await {
            // It may never have been created. If it had messages, the ledger misses them.
            Err(Failure::Refused(_)) => continue,
            shown => shown?,
        };
        let messages = fetched
            .iter()
            .filter_map(|message| Some((read(&message.body).token?, message.flags)));
        let report = log.judge(Book::now(), &messages.collect::<Vec<_>>(), clears);
        world.book.add("flags.decided", report.decided);
        world.book.add("flags.returned", report.returned);
        world.book.found(report.violations);
    }
    imap.logout().await;
    Ok(())
}
