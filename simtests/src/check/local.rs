//! I41: mail of a site for its own people does not leave it.
//!
//! What leaves is encrypted twice, so it is counted: while nobody does anything, and for as long while mail that does not compress is
//! delivered and read at every node. Then one message goes to another site, which the same count has to find.

use std::time::Duration;

use futures_util::future::try_join_all;
use oracle::history::Token;
use oracle::message::compose_dense;
use tokio::time::{Instant, sleep_until};

use super::is_last;
use crate::client::imap::Imap;
use crate::client::smtp::Smtp;
use crate::client::{Answer, Failure};
use crate::host::INLINE_BYTES;
use crate::net::Weather;
use crate::net::internet::Traffic;
use crate::workload::world::World;
use crate::workload::{PASSWORD, address};

/// How long each count is.
const WINDOW: Duration = Duration::from_secs(10);
/// Octets of messages: one goes through the journal of blobs, one does not.
const SIZES: [usize; 2] = [INLINE_BYTES / 2, INLINE_BYTES * 4];
/// Probes and heartbeats are not the same in each count: there may be one octet more in so many.
const MORE_ONE_IN: u64 = 20;

/// See the module. What is wrong is in the book.
///
/// # Errors
/// When a message is not taken, or not shown.
pub async fn stays_local(world: &World, weather: &Weather) -> Answer<()> {
    // What the last look has sent to other sites is still being tidied up, and the senders' history is written.
    let users = (1..=world.users).map(|user| file_first_message(world, user));
    during(weather, try_join_all(users)).await?;

    let idle = during(weather, async { Ok(()) }).await?;
    let users = (1..=world.users).map(|user| at_home(world, user));
    let busy = during(weather, try_join_all(users)).await?;
    if has_mail(idle, busy) {
        world.book.violation(
            "I41",
            format!("with local mail {busy:?} left the sites, and without it {idle:?}"),
        );
    }
    let message = compose_dense(Token(0), SIZES[0]);
    let crossing = during(weather, deliver(world, (world.home(2)[0], false), 1, &message)).await?;
    if !has_mail(idle, crossing) {
        world.book.violation(
            "I41",
            format!("a message for another site was not noticed: {crossing:?}, and without it {idle:?}"),
        );
    }
    for (name, traffic) in [("idle", idle), ("local", busy), ("crossing", crossing)] {
        world.book.add(&format!("wan.{name}.octets"), traffic.octets);
        world.book.add(&format!("wan.{name}.bulk"), traffic.bulk);
    }
    Ok(())
}

const fn has_mail(idle: Traffic, busy: Traffic) -> bool {
    busy.bulk > 0 || busy.octets > idle.octets + idle.octets / MORE_ONE_IN
}

/// What leaves the sites in a window that begins with some work.
async fn during<T>(weather: &Weather, work: impl Future<Output = Answer<T>>) -> Answer<Traffic> {
    let (before, end) = (weather.traffic(), Instant::now() + WINDOW);
    work.await?;
    sleep_until(end).await;
    let after = weather.traffic();
    Ok(Traffic {
        datagrams: after.datagrams - before.datagrams,
        octets: after.octets - before.octets,
        bulk: after.bulk - before.bulk,
    })
}

/// Has a user file one message away from INBOX, which makes its sender's domain known.
///
/// The first such message of a domain adds an entry to the spam filter's history. That is in the directory, which
/// every site has. Later ones must write nothing, at whichever node they are filed, so they are counted.
async fn file_first_message(world: &World, user: u32) -> Answer<()> {
    let node = world.home(user)[0];
    let message = compose_dense(Token(1), SIZES[0]);
    deliver(world, (node, false), user, &message).await?;

    let host = world.hosts[node].address();
    let mut imap = Imap::login(host, &address(user), PASSWORD, &world.book, "a reader at home").await?;
    if !is_last(&mut imap, &message).await? {
        return Err(Failure::Unknown(format!("{host} does not show what it just took")));
    }
    imap.command("COPY * Work").await?;
    imap.logout().await;
    Ok(())
}

/// Each node of a user's site takes mail for him, and the next one shows and copies it.
async fn at_home(world: &World, user: u32) -> Answer<()> {
    let nodes = world.home(user);
    for (node, next) in nodes.iter().zip(nodes.iter().cycle().skip(1)) {
        let next = world.hosts[*next].address();
        let mut imap = Imap::login(next, &address(user), PASSWORD, &world.book, "a reader at home").await?;
        for size in SIZES {
            let message = compose_dense(Token((size + node) as u64), size);
            deliver(world, (*node, node % 2 == 0), user, &message).await?;
            if !is_last(&mut imap, &message).await? {
                return Err(Failure::Unknown(format!(
                    "{next} does not show what its site just took"
                )));
            }
            imap.command("COPY * Work").await?;
            world.book.add("local.octets", message.len() as u64);
        }
        imap.logout().await;
    }
    Ok(())
}

async fn deliver(world: &World, (node, lmtp): (usize, bool), user: u32, message: &[u8]) -> Answer<()> {
    let mut smtp = Smtp::connect(world.hosts[node].address(), lmtp).await?;
    let outcomes = smtp.deliver("a@example.org", &[address(user)], message).await?;
    outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
}
