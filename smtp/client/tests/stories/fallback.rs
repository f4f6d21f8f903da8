//! The next host and the other address family after a refusal.

use std::time::Duration;

use relay::Fate;
use tokio::time::Instant;

use super::support::{CLOSE, HANG, SENT, Server, World, envelope, send, send_one};

const NO_PTR: &str = "550 5.7.25 refused";
const LATER: &str = "451 4.3.0 later";

fn says(what: &'static str, reply: &str) -> Server {
    Server::default().says(what, reply)
}

/// Servers by the preference of their host and their IP version.
fn world(servers: impl IntoIterator<Item = (u16, u8, Server)>) -> World {
    let world = World::default();
    for (number, (preference, version, server)) in (1..).zip(servers) {
        let host = format!("mx{preference}.x.example");
        let network = if version == 4 { "192.0.2." } else { "2001:db8::" };
        world.exchanger("x.example", preference, &host);
        world.server(&host, &format!("{network}{number}"), server);
    }
    world
}

#[tokio::test(start_paused = true)]
async fn only_a_refusal_of_our_address_leads_to_the_other_family() {
    for (what, reply, fate) in [
        ("MAIL", NO_PTR, SENT),
        ("DATA", NO_PTR, SENT),
        (".", NO_PTR, SENT),
        (".", "550 5.7.26 unauthenticated", SENT),
        (".", "550-5.7.1 see our\r\n550 5.7.1 IPv6 guidelines", SENT),
        (".", "554 [2001:db8::9] is listed", SENT),
        ("RCPT", "550 no PTR record", SENT),
        ("RCPT", "554 5.7.1 access denied", SENT),
        ("RCPT", "550 5.2.1 no mail over IPv6", SENT),
        ("RCPT", "550 5.1.1 unknown user, client [2001:db8::9]", Fate::Never),
        ("RCPT", "550 <ip@x.example> is no recipient", Fate::Never),
        (".", "554 5.7.1 virus found", Fate::Never),
        (".", "552 5.3.4 too large", Fate::Never),
        (".", CLOSE, Fate::Later),
    ] {
        for preference in [1, 2] {
            let world = world([(1, 6, says(what, reply)), (preference, 4, Server::default())]);
            assert_eq!(send_one(&world).await.fate, fate, "{reply}");
            assert_eq!(world.connected().len(), 1 + usize::from(fate == SENT), "{reply}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_family_is_not_used_again_and_the_other_decides() {
    let (blocked, later, dead) = (says(".", NO_PTR), says("RCPT", LATER), says("connect", "<nobody>"));
    for (ipv6, ipv4, expected) in [
        (&blocked, &blocked, (Fate::Never, 2)),
        (&blocked, &later, (Fate::Later, 3)),
        (&blocked, &dead, (Fate::Later, 3)),
        (&later, &blocked, (Fate::Later, 3)),
        (&dead, &blocked, (Fate::Never, 3)),
    ] {
        let world = world((1..=2).flat_map(|host| [(host, 6, ipv6.clone()), (host, 4, ipv4.clone())]));
        let outcome = send_one(&world).await;
        assert_eq!((outcome.fate, world.connected().len()), expected, "{outcome:?}");
        assert!(!outcome.is_unreached);
    }
    for (first, second, fate) in [(4, 4, Fate::Never), (6, 6, Fate::Never), (4, 6, SENT)] {
        let world = world([(1, first, blocked.clone()), (2, second, Server::default())]);
        assert_eq!(send_one(&world).await.fate, fate);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_over_ipv6_is_deferred_while_an_a_lookup_fails() {
    for (version, reply, fate) in [
        (6, NO_PTR, Fate::Later),
        (6, "550 5.1.1 unknown user", Fate::Never),
        (6, "250 ok", SENT),
        // Some name servers never answer for AAAA.
        (4, NO_PTR, Fate::Never),
    ] {
        for host in ["mx1.x.example", "mx2.x.example"] {
            let world = world([1, 2].map(|preference| (preference, version, says("RCPT", reply))));
            world.is_half_known(host);
            let outcome = send_one(&world).await;
            assert_eq!((outcome.fate, outcome.is_unreached), (fate, false), "{outcome:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn temporary_refusals_cost_two_sessions_a_host_and_four_in_all() {
    let broken = [6, 4, 6, 4].map(|version| (1, version, says("RCPT", LATER)));
    let two = world(broken.into_iter().chain([(2, 4, Server::default())]));
    assert_eq!((send_one(&two).await.fate, two.connected().len()), (SENT, 3));
    let many = world((1..9).map(|host| (host, 4, says(".", LATER))));
    assert_eq!(
        (send_one(&many).await.reply.as_str(), many.connected().len()),
        (LATER, 4)
    );
}

#[tokio::test(start_paused = true)]
async fn the_next_server_gets_only_the_recipients_that_were_refused() {
    for (end, fate) in [("250 taken", SENT), (CLOSE, Fate::Later)] {
        let first = says("RCPT TO:<c", LATER).says("RCPT TO:<d", NO_PTR);
        let first = first.says("RCPT TO:<e", "550 5.1.1 unknown").says(".", end);
        let world = world([(1, 6, first), (2, 6, Server::default()), (3, 4, Server::default())]);
        let outcomes = send(
            &world,
            &envelope(&["b@x.example", "c@x.example", "d@x.example", "e@x.example"]),
        )
        .await;
        assert_eq!(
            Vec::from_iter(outcomes.iter().map(|it| it.fate)),
            [fate, SENT, SENT, Fate::Never]
        );
        let asked = ["b", "c", "d", "e"].map(|name| world.was_told(&format!("RCPT TO:<{name}")));
        assert_eq!((asked, world.messages().len()), ([1, 2, 2, 1], 3));
    }
}

#[tokio::test(start_paused = true)]
async fn silent_servers_do_not_keep_a_delivery_unrecorded() {
    let silent = (2..9).map(|host| (host, 4, says("connect", HANG)));
    let world = world(silent.chain([(1, 4, says("RCPT TO:<c", LATER))]));
    let start = Instant::now();
    let outcomes = send(&world, &envelope(&["b@x.example", "c@x.example"])).await;
    assert_eq!((outcomes[0].fate, outcomes[1].reply.as_str()), (SENT, LATER));
    assert_eq!(start.elapsed(), Duration::from_secs(40));
}
