//! TLS: where it may be missing, and where not.

use std::sync::Arc;

use listener::ServerTls;
use relay::{ClientTls, Fate, Fingerprint, Login, Outcome, RelayClient, Route, RouteTls, SmartHost, Status};

use super::support::{SENT, Server, World, envelope, expect, send_by, settings};

/// A certificate for a name, and a client that trusts it.
fn certificate(name: &str) -> (Arc<ServerTls>, ClientTls) {
    let made = rcgen::generate_simple_self_signed(vec![name.to_owned()]).unwrap();
    let pem = made.cert.pem();
    let server = ServerTls::from_pem(pem.as_bytes(), made.signing_key.serialize_pem().as_bytes()).unwrap();
    (Arc::new(server), ClientTls::new(Some(pem.as_bytes())).unwrap())
}

fn smart_host(tls: RouteTls, login: bool) -> Route {
    Route::SmartHost(SmartHost {
        host: "mx.x.example".to_owned(),
        port: 25,
        tls,
        pin: None,
        login: login.then(|| Login {
            user: "ann".to_owned(),
            password: "secret".to_owned(),
            oauth: None,
        }),
    })
}

async fn send(client: &RelayClient, route: &Route, require_tls: bool) -> Outcome {
    let mut envelope = envelope(&["b@x.example"]);
    envelope.require_tls = require_tls;
    send_by(client, route, &envelope).await.remove(0)
}

#[tokio::test(start_paused = true)]
async fn any_certificate_keeps_out_who_only_listens() {
    let (server, _) = certificate("somebody.else");
    let world = World::with(Server::default().offers("STARTTLS").with_tls(server, false));
    let outcome = send(&world.client(), &Route::Mx, false).await;
    assert_eq!((outcome.fate, outcome.used_tls), (SENT, Some(true)));
    assert_eq!((world.was_told("STARTTLS"), world.was_told("EHLO")), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_handshake_it_goes_in_clear_unless_somebody_asked_for_tls() {
    // It offers STARTTLS, and closes when the handshake begins.
    let broken = || World::with(Server::default().offers("STARTTLS, REQUIRETLS"));
    let world = broken();
    let outcome = send(&world.client(), &Route::Mx, false).await;
    assert_eq!((outcome.fate, outcome.used_tls), (SENT, Some(false)));
    assert_eq!((world.connected().len(), world.was_told("STARTTLS")), (2, 1));
    for (route, require_tls) in [
        (Route::Mx, true),
        (smart_host(RouteTls::Opportunistic, false), true),
        (smart_host(RouteTls::StartTls, false), false),
        (smart_host(RouteTls::Opportunistic, true), false),
    ] {
        let world = broken();
        let outcome = send(&world.client(), &route, require_tls).await;
        assert_ne!(outcome.fate, SENT, "{outcome:?}");
        assert_eq!(world.was_told("MAIL"), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_refused_in_clear_may_be_taken_under_tls_next_time() {
    let failing = || Server::default().offers("STARTTLS");
    for (what, reply, fate) in [
        ("MAIL", "530 5.7.0 Must issue a STARTTLS command first", Fate::Later),
        ("RCPT", "550 5.7.1 Session encryption is required", Fate::Later),
        ("DATA", "554 no", Fate::Later),
        ("RCPT", "550 5.1.1 who?", Fate::Never),
        ("RCPT", "550 No such user", Fate::Never),
        ("RCPT", "550 TLS required", Fate::Later),
        (".", "550 5.7.10 not in clear", Fate::Later),
        (".", "554 5.7.1 spam", Fate::Never),
    ] {
        for server in [failing(), failing().says("STARTTLS", "454 not now")] {
            let world = World::with(server.says(what, reply));
            assert_eq!(send(&world.client(), &Route::Mx, false).await.fate, fate, "{reply}");
        }
    }
    // Who wants TLS and does not offer it has other servers, or will be mended.
    let world = World::with(Server::default().says("MAIL", "530 5.7.0 TLS first"));
    expect(
        &send(&world.client(), &Route::Mx, false).await,
        Fate::Later,
        Status(4, 7, 0),
        "TLS first",
    );
    world.exchanger("x.example", 20, "mx2.x.example");
    world.server("mx2.x.example", "192.0.2.2", Server::default());
    assert_eq!(send(&world.client(), &Route::Mx, false).await.fate, SENT);
}

#[tokio::test(start_paused = true)]
async fn what_a_server_lacks_in_clear_it_may_have_under_tls() {
    let failing = || Server::default().offers("STARTTLS, SIZE 1000");
    let no_ehlo = Server::default().says("EHLO", "451 not now");
    for server in [failing(), failing().says("STARTTLS", "454 not now"), no_ehlo] {
        let world = World::with(server);
        let mut envelope = envelope(&["b@x.example"]);
        (envelope.eight_bit, envelope.smtputf8) = (true, true);
        let outcome = send_by(&world.client(), &Route::Mx, &envelope).await.remove(0);
        expect(&outcome, Fate::Later, Status(4, 6, 7), "SMTPUTF8");
        assert_eq!(world.was_told("MAIL"), 0);
    }
    // How much it takes it says in clear as well.
    let world = World::with(Server::default().offers("STARTTLS, SIZE 21"));
    let outcome = send(&world.client(), &Route::Mx, false).await;
    expect(&outcome, Fate::Never, Status(5, 3, 4), "21 octets");
}

#[tokio::test(start_paused = true)]
async fn a_connection_in_clear_is_not_kept_where_tls_was_offered() {
    let world = World::with(Server::default().offers("STARTTLS").says("STARTTLS", "454 not now"));
    let client = world.client();
    for _ in 0..2 {
        assert_eq!(send(&client, &Route::Mx, false).await.fate, SENT);
    }
    assert_eq!((world.connected().len(), world.was_told("STARTTLS")), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn smtpout_starttls_stripped() {
    let world = World::with(Server::default());
    let outcome = send(&world.client(), &smart_host(RouteTls::StartTls, false), false).await;
    expect(&outcome, Fate::Later, Status(4, 7, 10), "does not offer TLS");
    let outcome = send(&world.client(), &Route::Mx, true).await;
    expect(&outcome, Fate::Never, Status(5, 7, 30), "REQUIRETLS");
    assert_eq!(world.was_told("MAIL"), 0, "never in clear");
    // Offered, and not there now: no reason to give the message up.
    for refusal in ["454 4.7.0 TLS not available", "421 4.3.2 busy"] {
        let busy = Server::default()
            .offers("STARTTLS, REQUIRETLS")
            .says("STARTTLS", refusal);
        let world = World::with(busy);
        assert_eq!(
            send(&world.client(), &Route::Mx, true).await.fate,
            Fate::Later,
            "{refusal}"
        );
        assert_eq!(world.was_told("MAIL"), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn smtpout_cert_mismatch() {
    let (server, tls) = certificate("somebody.else");
    let client = |world: &World| world.client_with(settings(), tls.clone());
    for (route_tls, implicit) in [(RouteTls::StartTls, false), (RouteTls::Implicit, true)] {
        let server = Server::default()
            .offers("STARTTLS")
            .with_tls(Arc::clone(&server), implicit);
        let world = World::with(server);
        let outcome = send(&client(&world), &smart_host(route_tls, true), false).await;
        expect(&outcome, Fate::Later, Status(4, 7, 5), "certificate");
        assert_eq!((world.was_told("AUTH"), world.was_told("MAIL")), (0, 0));
    }
    let server = Server::default().offers("STARTTLS, REQUIRETLS").with_tls(server, false);
    let world = World::with(server);
    let outcome = send(&client(&world), &Route::Mx, true).await;
    expect(&outcome, Fate::Never, Status(5, 7, 30), "not good");
}

#[tokio::test(start_paused = true)]
async fn requiretls_asks_the_server_to_go_on_so() {
    let (server, tls) = certificate("mx.x.example");
    for (extensions, fate) in [("STARTTLS, REQUIRETLS", SENT), ("STARTTLS", Fate::Never)] {
        let server = Server::default()
            .offers(extensions)
            .with_tls(Arc::clone(&server), false);
        let world = World::with(server);
        let outcome = send(&world.client_with(settings(), tls.clone()), &Route::Mx, true).await;
        assert_eq!(outcome.fate, fate, "{outcome:?}");
        let asked = world.was_told("MAIL FROM:<ann@us.example> REQUIRETLS");
        assert_eq!(asked, usize::from(fate == SENT));
    }
}

#[tokio::test(start_paused = true)]
async fn a_smart_host_knows_us_by_name_and_password() {
    let (server, tls) = certificate("mx.x.example");
    let by_starttls = Server::default().offers("STARTTLS").offers("AUTH PLAIN");
    let implicit = Server::default().offers("AUTH PLAIN");
    for (route_tls, server) in [
        (RouteTls::StartTls, by_starttls.with_tls(Arc::clone(&server), false)),
        (RouteTls::Implicit, implicit.with_tls(server, true)),
    ] {
        let world = World::with(server.says("AUTH", "334 ").says("AGFubgBzZWNyZXQ=", "235 hello"));
        let client = world.client_with(settings(), tls.clone());
        let outcome = send(&client, &smart_host(route_tls, true), false).await;
        assert_eq!(outcome.fate, SENT, "{outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_smart_host_that_wants_another_route_is_not_asked_with_each_message() {
    let (server, tls) = certificate("mx.x.example");
    let wrong_password = Server::default()
        .offers("STARTTLS")
        .offers("AUTH PLAIN")
        .with_tls(server, false)
        .says("AUTH", "535 5.7.8 no");
    for (server, status, text) in [
        (wrong_password, Status(4, 7, 8), "see the name and password"),
        (Server::default(), Status(4, 7, 10), "does not offer TLS"),
        (
            Server::default().says("connect", "521 5.3.2 no mail here"),
            Status(4, 3, 2),
            "no mail here",
        ),
    ] {
        let world = World::with(server);
        let client = world.client_with(settings(), tls.clone());
        let outcome = send(&client, &smart_host(RouteTls::StartTls, true), false).await;
        expect(&outcome, Fate::Later, status, text);
        assert!(outcome.is_unreached, "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn smtpout_tls_close_truncation() {
    let (server, tls) = certificate("mx.x.example");
    let server = Server::default().offers("STARTTLS").with_tls(server, false);
    // Behind 250 the end of the connection changes nothing.
    let world = World::with(server.clone().cuts());
    let client = world.client_with(settings(), tls.clone());
    assert_eq!(send(&client, &Route::Mx, false).await.fate, SENT);
    assert_eq!((world.connected().len(), world.was_told("EHLO")), (1, 2), "under TLS");
    // Before it nothing is known.
    let world = World::with(server.says(".", super::support::CLOSE));
    let outcome = send(&world.client_with(settings(), tls), &Route::Mx, false).await;
    expect(&outcome, Fate::Later, Status(4, 4, 2), "may arrive twice");
}

#[tokio::test(start_paused = true)]
async fn a_smart_host_without_auth_is_tried_and_its_refusal_defers() {
    let (server, tls) = certificate("mx.x.example");
    for (reply, fate) in [
        ("250 ok", SENT),
        ("554 5.7.1 relay access denied", Fate::Later),
        ("550 5.1.1 who?", Fate::Never),
    ] {
        let world = World::with(
            Server::default()
                .with_tls(Arc::clone(&server), true)
                .says("RCPT", reply),
        );
        let client = world.client_with(settings(), tls.clone());
        let outcome = send(&client, &smart_host(RouteTls::Implicit, true), false).await;
        assert_eq!((outcome.fate, world.was_told("AUTH")), (fate, 0), "{reply}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_fallback_to_clear_text_is_logged() {
    let log = fixtures::CapturedLog::start();
    let failing = || Server::default().offers("STARTTLS");
    for server in [Server::default(), failing(), failing().says("STARTTLS", "454 not now")] {
        assert_eq!(send(&World::with(server).client(), &Route::Mx, false).await.fate, SENT);
    }
    let log = log.text();
    assert_eq!(log.matches("falling back to clear text queue_id=1").count(), 2, "{log}");
    assert!(log.contains("reason=\"454 not now\""), "{log}");
}

fn pinned(tls: RouteTls, pin: Fingerprint) -> Route {
    let mut route = smart_host(tls, false);
    if let Route::SmartHost(host) = &mut route {
        host.pin = Some(pin);
    }
    route
}

#[tokio::test(start_paused = true)]
async fn only_the_pinned_certificate_gets_mail() {
    let made = rcgen::generate_simple_self_signed(vec!["mx.x.example".to_owned()]).unwrap();
    let server = Arc::new(ServerTls::from_pem(made.cert.der(), &made.signing_key.serialize_der()).unwrap());
    let pin = Fingerprint::of(made.cert.der());
    for tls in [RouteTls::Implicit, RouteTls::StartTls, RouteTls::Opportunistic] {
        let offering = Server::default().offers("STARTTLS, REQUIRETLS");
        let world = World::with(offering.with_tls(Arc::clone(&server), tls == RouteTls::Implicit));
        assert_eq!(send(&world.client(), &pinned(tls, pin), false).await.fate, SENT);
        // Neither a trusted issuer nor an open connection stands in for the pin.
        let client = world.client_with(settings(), ClientTls::new(Some(made.cert.der())).unwrap());
        assert_eq!(send(&client, &pinned(tls, pin), true).await.fate, SENT);
        for require_tls in [false, true] {
            let outcome = send(&client, &pinned(tls, Fingerprint::of(b"another")), require_tls).await;
            expect(&outcome, Fate::Later, Status(4, 7, 5), &pin.to_string());
        }
        assert_eq!(world.was_told("MAIL"), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pinned_route_never_falls_back_to_clear_text() {
    let failing = || Server::default().offers("STARTTLS");
    for server in [Server::default(), failing(), failing().says("STARTTLS", "454 not now")] {
        let world = World::with(server);
        let route = pinned(RouteTls::Opportunistic, Fingerprint::of(b"any"));
        assert_eq!(send(&world.client(), &route, false).await.fate, Fate::Later);
        assert_eq!(world.was_told("MAIL"), 0);
    }
}
