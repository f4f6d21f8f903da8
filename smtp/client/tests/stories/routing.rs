//! From a domain to the server that takes the message.

use std::time::Duration;

use relay::{DnsError, Fate, MailExchanger, Route, RouteTls, Settings, SmartHost, Status};
use tokio::time::Instant;

use super::support::{SENT, Server, World, envelope, expect, send, send_by, send_one, settings};

#[tokio::test(start_paused = true)]
async fn a_message_arrives_at_the_server_of_its_domain() {
    let world = World::with(Server::default());
    let outcome = send_one(&world).await;
    expect(&outcome, SENT, Status(2, 0, 0), "250 2.0.0 taken");
    assert_eq!(outcome.remote.as_deref(), Some("mx.x.example [192.0.2.1]:25"));
    assert_eq!(world.messages(), [b"Subject: x\r\n\r\n..hello\r\n.\r\n"]);
    assert_eq!(
        world.told()[..4],
        [
            "EHLO us.example",
            "MAIL FROM:<ann@us.example> SIZE=22",
            "RCPT TO:<b@x.example>",
            "DATA"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn smtpout_mx_null() {
    let world = World::default();
    world.exchanger("x.example", 0, "");
    expect(&send_one(&world).await, Fate::Never, Status(5, 1, 10), "556 5.1.10");
}

#[tokio::test(start_paused = true)]
async fn smtpout_mx_500() {
    let world = World::default();
    for number in 0..500 {
        let host = format!("mx{number}.x.example");
        world.exchanger("x.example", 500 - number, &host);
        let address = [192, 0, 2, u8::try_from(number % 250).unwrap()];
        world.addresses(&host, Ok(vec![address.into()]));
    }
    expect(&send_one(&world).await, Fate::Later, Status(4, 4, 1), "no connection");
    let expected: Vec<String> = (480..500)
        .rev()
        .map(|number| format!("192.0.2.{}", number % 250))
        .collect();
    assert_eq!(world.connected(), expected, "the first 20 by preference");
}

#[tokio::test(start_paused = true)]
async fn smtpout_mx_private() {
    for address in ["127.0.0.1", "10.1.2.3", "fe80::1", "::ffff:127.0.0.1"] {
        let world = World::default();
        world.exchanger("x.example", 10, "mx.x.example");
        world.server("mx.x.example", address, Server::default());
        expect(&send_one(&world).await, Fate::Never, Status(5, 4, 4), "private address");
        world.is_half_known("mx.x.example");
        expect(
            &send_one(&world).await,
            Fate::Later,
            Status(4, 4, 3),
            "DNS does not answer",
        );
        assert!(world.connected().is_empty());
        let settings = Settings {
            allow_private: true,
            ..settings()
        };
        let client = world.client_with(settings, relay::ClientTls::new(None).unwrap());
        let outcomes = send_by(&client, &Route::Mx, &envelope(&["b@x.example"])).await;
        assert_eq!(outcomes[0].fate, SENT, "{address}");
    }
}

#[tokio::test(start_paused = true)]
async fn smtpout_mx_loop_self() {
    let world = World::default();
    world.exchanger("x.example", 10, "us.example");
    expect(&send_one(&world).await, Fate::Never, Status(5, 4, 6), "does not host");
    assert!(world.connected().is_empty());
    // By another name it is the greeting that tells.
    let world = World::with(Server::default().says("EHLO", "250 US.example"));
    expect(&send_one(&world).await, Fate::Never, Status(5, 4, 6), "does not host");
    assert_eq!(world.was_told("MAIL"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_domain_that_does_not_exist_is_given_up_and_dns_without_an_answer_is_not() {
    let world = World::default();
    expect(&send_one(&world).await, Fate::Never, Status(5, 1, 2), "does not exist");
    world.exchangers("x.example", Err(DnsError::Unavailable("SERVFAIL".to_owned())));
    expect(&send_one(&world).await, Fate::Later, Status(4, 4, 3), "SERVFAIL");
    // It exists, has no MX record, and no address either.
    world.exchangers("x.example", Ok(Vec::new()));
    expect(&send_one(&world).await, Fate::Never, Status(5, 1, 2), "no mail server");
    world.server("x.example", "192.0.2.7", Server::default());
    assert_eq!(send_one(&world).await.fate, SENT, "the domain is its own server");
}

#[tokio::test(start_paused = true)]
async fn a_server_without_an_address_leads_on_to_the_next() {
    let world = World::with(Server::default());
    world.exchanger("x.example", 5, "gone.x.example");
    assert_eq!(send_one(&world).await.fate, SENT);
    let world = World::default();
    world.exchanger("x.example", 5, "gone.x.example");
    expect(&send_one(&world).await, Fate::Never, Status(5, 4, 4), "has no address");
    // One that may come back is worth more than one that is gone.
    world.exchanger("x.example", 1, "slow.x.example");
    world.addresses("slow.x.example", Err(DnsError::Unavailable("timed out".to_owned())));
    expect(&send_one(&world).await, Fate::Later, Status(4, 4, 3), "timed out");
}

#[tokio::test(start_paused = true)]
async fn a_dead_address_costs_seconds_and_the_other_kind_comes_next() {
    let world = World::default();
    world.exchanger("x.example", 10, "mx.x.example");
    for address in ["2001:db8::1", "2001:db8::2"] {
        world.server("mx.x.example", address, Server::default().says("connect", "<nobody>"));
    }
    world.server("mx.x.example", "192.0.2.1", Server::default());
    let start = Instant::now();
    assert_eq!(send_one(&world).await.fate, SENT);
    assert!(start.elapsed() < Duration::from_secs(11), "{:?}", start.elapsed());
    assert_eq!(world.connected().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_kind_of_address_can_be_switched_off() {
    let world = World::default();
    world.exchanger("x.example", 10, "mx.x.example");
    world.server("mx.x.example", "2001:db8::1", Server::default());
    let settings = Settings {
        ipv6: false,
        ..settings()
    };
    let client = world.client_with(settings, relay::ClientTls::new(None).unwrap());
    let outcomes = send_by(&client, &Route::Mx, &envelope(&["b@x.example"])).await;
    expect(&outcomes[0], Fate::Later, Status(4, 4, 4), "`ipv6`");
}

#[tokio::test(start_paused = true)]
async fn an_address_in_brackets_needs_no_dns() {
    let world = World::default();
    world.server("unused", "192.0.2.9", Server::default());
    let outcomes = send(&world, &envelope(&["b@[192.0.2.9]"])).await;
    assert_eq!(outcomes[0].fate, SENT);
}

#[tokio::test(start_paused = true)]
async fn a_smart_host_takes_mail_for_every_domain_wherever_it_stands() {
    let world = World::default();
    world.addresses("relay.lan", Ok(vec!["10.0.0.1".parse().unwrap()]));
    world.server_at("10.0.0.1:2525".parse().unwrap(), Server::default());
    let route = |host: &str| {
        Route::SmartHost(SmartHost {
            host: host.to_owned(),
            port: 2525,
            tls: RouteTls::Opportunistic,
            pin: None,
            login: None,
        })
    };
    let envelope = envelope(&["b@nowhere.example"]);
    for host in ["relay.lan", "10.0.0.1"] {
        assert_eq!(send_by(&world.client(), &route(host), &envelope).await[0].fate, SENT);
    }
    // It may have our own name: another program on this machine.
    let beside = Server::default().says("EHLO", "250 us.example");
    world.server_at("127.0.0.1:2525".parse().unwrap(), beside);
    let outcomes = send_by(&world.client(), &route("127.0.0.1"), &envelope).await;
    assert_eq!(outcomes[0].fate, SENT, "{outcomes:?}");
    // Its name in the route is the operator's mistake, and no reason to give up the mail.
    let outcomes = send_by(&world.client(), &route("typo.lan"), &envelope).await;
    expect(&outcomes[0], Fate::Later, Status(4, 4, 4), "correct the route");
}

#[tokio::test(start_paused = true)]
async fn many_records_for_one_host_are_one_server() {
    let world = World::default();
    let record = |preference| MailExchanger {
        preference,
        host: "mx.x.example".to_owned(),
    };
    world.exchangers("x.example", Ok(vec![record(1), record(2), record(3)]));
    world.addresses("mx.x.example", Ok(vec!["192.0.2.1".parse().unwrap()]));
    assert_eq!(send_one(&world).await.fate, Fate::Later);
    assert_eq!(world.connected().len(), 1);
}
