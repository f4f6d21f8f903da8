//! Greeting, EHLO, STARTTLS, AUTH.

use super::*;
use crate::Reply;

#[test]
fn a_server_from_before_esmtp_gets_helo() {
    let mut talk = Talk::new(config(Tls::Opportunistic));
    talk.server("220 old\r\n").expect("EHLO us.example\r\n");
    talk.server("500 what?\r\n").expect("HELO us.example\r\n");
    talk.server("250 old.example\r\n").expect("");
    assert!(talk.is_ready);
    assert_eq!(talk.client.server_name(), "old.example");
}

#[test]
fn who_wants_tls_or_a_login_does_not_stay_with_an_old_server() {
    let login = Some(login());
    for config in [
        config(Tls::Required),
        Config {
            login,
            ..config(Tls::Active)
        },
    ] {
        let mut talk = Talk::new(config);
        talk.server("220 old\r\n500 what?\r\n")
            .expect("EHLO us.example\r\nQUIT\r\n");
        assert!(matches!(talk.end, Some(End::Refused(Stage::Hello, _))));
    }
}

#[test]
fn a_greeting_that_says_no_ends_it_with_quit() {
    for (greeting, leave) in [
        ("554 not for you\r\n", "QUIT\r\n"),
        ("421 busy\r\n", ""),
        ("354 go\r\n", "QUIT\r\n"),
    ] {
        let mut talk = Talk::new(config(Tls::Off));
        talk.server(greeting).expect(leave);
        assert!(matches!(talk.end, Some(End::Refused(Stage::Connection, _))));
    }
}

#[test]
fn after_starttls_everything_begins_anew() {
    let mut talk = Talk::new(config(Tls::Opportunistic));
    talk.server("220 x\r\n250-mx\r\n250-CHUNKING\r\n250 STARTTLS\r\n")
        .expect("EHLO us.example\r\nSTARTTLS\r\n");
    talk.server("220 go\r\n");
    assert!(talk.starts_tls && !talk.client.is_secure());
    talk.input(Input::TlsDone).expect("EHLO us.example\r\n");
    talk.server("500 what?\r\n250 mx\r\n").expect("HELO us.example\r\n");
    assert!(talk.is_ready && talk.client.is_secure() && !talk.client.extensions().chunking);
}

#[test]
fn octets_in_clear_behind_the_reply_to_starttls_are_no_replies_of_the_session() {
    let mut talk = Talk::new(config(Tls::Opportunistic));
    talk.server("220 x\r\n250-mx\r\n250 STARTTLS\r\n")
        .server("220 go\r\n250 injected\r\n");
    assert!(!talk.starts_tls);
    assert!(matches!(talk.end, Some(End::NotSmtp(ReplyError::OutOfStep(_)))));
}

#[test]
fn octets_in_clear_before_the_handshake_end_the_connection() {
    // Of a whole reply the session would have noticed by itself; of the rest it would have made a part of the next one.
    for injected in ["250 injected\r\n", "250-CHUNKING\r\n", "2"] {
        let mut talk = Talk::new(config(Tls::Required));
        talk.server("220 x\r\n250-mx\r\n250 STARTTLS\r\n").server("220 go\r\n");
        assert!(talk.starts_tls && talk.end.is_none());
        talk.sent.clear();
        talk.server(injected).input(Input::TlsDone).expect("");
        assert!(
            matches!(talk.end, Some(End::NotSmtp(ReplyError::OutOfStep(_)))),
            "{injected:?}"
        );
    }
}

#[test]
fn without_starttls_it_goes_on_in_clear_only_where_it_may() {
    for refusal in ["250 mx\r\n", "250-mx\r\n250 STARTTLS\r\n502 no\r\n"] {
        let mut talk = Talk::new(config(Tls::Opportunistic));
        talk.server("220 x\r\n").server(refusal);
        assert!(talk.is_ready && !talk.client.is_secure());
        let mut talk = Talk::new(config(Tls::Required));
        talk.server("220 x\r\n").server(refusal);
        assert_eq!((talk.is_ready, &talk.end), (false, &Some(End::NoTls)));
    }
}

#[test]
fn who_has_no_tls_now_may_have_it_later() {
    for (refusal, leave) in [("454 not now\r\n", "QUIT\r\n"), ("421 busy\r\n", "")] {
        let mut talk = Talk::new(config(Tls::Required));
        talk.server("220 x\r\n250-mx\r\n250 STARTTLS\r\n").sent.clear();
        talk.server(refusal).expect(leave);
        assert!(matches!(talk.end, Some(End::Refused(Stage::StartTls, _))), "{refusal}");
    }
    let mut talk = Talk::new(config(Tls::Opportunistic));
    talk.server("220 x\r\n250-mx\r\n250 STARTTLS\r\n454 not now\r\n");
    assert!(talk.is_ready && !talk.client.is_secure());
}

fn login() -> Login {
    Login {
        user: "ann".to_owned(),
        password: "secret".to_owned().into(),
        is_token: false,
    }
}

fn with_login(tls: Tls) -> Talk {
    Talk::new(Config {
        login: Some(login()),
        ..config(tls)
    })
}

#[test]
fn logging_in_by_plain_and_by_login() {
    let mut talk = with_login(Tls::Active);
    talk.server("220 x\r\n250-mx\r\n250 AUTH LOGIN PLAIN\r\n")
        .expect("EHLO us.example\r\nAUTH PLAIN AGFubgBzZWNyZXQ=\r\n");
    // This server ignores the initial response.
    talk.server("334 \r\n").expect("AGFubgBzZWNyZXQ=\r\n");
    talk.server("235 hello\r\n");
    assert!(talk.is_ready);
    let mut talk = with_login(Tls::Active);
    talk.server("220 x\r\n250-mx\r\n250 AUTH=LOGIN\r\n")
        .expect("EHLO us.example\r\nAUTH LOGIN\r\n");
    talk.server("334 VXNlcm5hbWU6\r\n").expect("YW5u\r\n");
    talk.server("334 UGFzc3dvcmQ6\r\n").expect("c2VjcmV0\r\n");
    talk.server("334 and your PIN?\r\n").expect("*\r\n");
    talk.server("501 as you like\r\n").expect("QUIT\r\n");
    assert!(matches!(talk.end, Some(End::LoginRefused(Reply { code: 501, .. }))));
}

#[test]
fn a_server_that_never_has_enough_of_the_login_is_left() {
    let mut talk = with_login(Tls::Active);
    talk.server("220 x\r\n250-mx\r\n250 AUTH PLAIN\r\n").sent.clear();
    talk.server(&"334 \r\n".repeat(1000))
        .expect("AGFubgBzZWNyZXQ=\r\n*\r\n");
    assert!(matches!(talk.end, Some(End::NotSmtp(ReplyError::OutOfStep(_)))));
}

#[test]
fn a_password_never_leaves_in_clear() {
    for tls in [Tls::Off, Tls::Opportunistic] {
        let mut talk = with_login(tls);
        talk.server("220 x\r\n250-mx\r\n250 AUTH PLAIN\r\n")
            .expect("EHLO us.example\r\nQUIT\r\n");
        assert_eq!(talk.end, Some(End::NoTls));
    }
    let mut talk = with_login(Tls::Active);
    talk.server("220 x\r\n250-mx\r\n250 AUTH SCRAM-SHA-256\r\n");
    assert_eq!(talk.end, Some(End::NoLogin));
}

#[test]
fn who_speaks_unasked_is_left() {
    let mut talk = Talk::ready("");
    talk.server("250 hello?\r\n");
    assert!(matches!(talk.end, Some(End::NotSmtp(ReplyError::OutOfStep(_)))));
    let mut talk = Talk::ready("");
    talk.server("421 you are too slow\r\n");
    assert!(matches!(talk.end, Some(End::Refused(Stage::Idle, _))));
}

#[test]
fn another_auth_dialect_is_tried_only_where_the_first_was_not_understood() {
    let offer = "220 x\r\n250-mx\r\n250 AUTH PLAIN LOGIN\r\n";
    let mut talk = with_login(Tls::Active);
    talk.server(offer).sent.clear();
    talk.server("501 no initial response\r\n").expect("AUTH PLAIN\r\n");
    talk.server("504 not really\r\n").expect("AUTH LOGIN\r\n");
    talk.server("334 Username:\r\n334 Password:\r\n250 ok\r\n")
        .expect("YW5u\r\nc2VjcmV0\r\n");
    assert!(talk.is_ready);
    let mut talk = with_login(Tls::Active);
    talk.server(offer).sent.clear();
    talk.server("535 wrong\r\n").expect("QUIT\r\n");
}

#[test]
fn a_token_is_sent_by_xoauth2_only() {
    let offered = |mechanisms: &str| {
        let mut talk = Talk::new(Config {
            login: Some(Login {
                is_token: true,
                ..login()
            }),
            ..config(Tls::Active)
        });
        talk.server("220 x\r\n").sent.clear();
        talk.server(&format!("250-mx\r\n250 AUTH {mechanisms}\r\n"));
        talk
    };
    let response = "dXNlcj1hbm4BYXV0aD1CZWFyZXIgc2VjcmV0AQE=";
    let mut talk = offered("PLAIN LOGIN XOAUTH2");
    talk.expect(&format!("AUTH XOAUTH2 {response}\r\n"));
    talk.server("501 no initial response\r\n334 \r\n")
        .expect(&format!("AUTH XOAUTH2\r\n{response}\r\n"));
    talk.server("334 e30=\r\n").expect("\r\n");
    talk.server("535 expired\r\n").expect("QUIT\r\n");
    offered("PLAIN LOGIN").expect("QUIT\r\n");
}

#[test]
fn a_long_password_is_no_initial_response() {
    let password = "x".repeat(400).into();
    let mut talk = Talk::new(Config {
        login: Some(Login { password, ..login() }),
        ..config(Tls::Active)
    });
    talk.server("220 x\r\n250-mx\r\n250 AUTH PLAIN\r\n")
        .expect("EHLO us.example\r\nAUTH PLAIN\r\n");
}

#[test]
fn any_2xx_greets_and_any_refusal_of_ehlo_but_421_leads_to_helo() {
    let mut talk = Talk::new(config(Tls::Opportunistic));
    talk.server("250 hello\r\n451 what?\r\n250 mx\r\n")
        .expect("EHLO us.example\r\nHELO us.example\r\n");
    assert!(talk.is_ready && talk.client.tls_refusal().is_some());
    let mut talk = Talk::new(config(Tls::Opportunistic));
    talk.server("220 x\r\n421 busy\r\n").expect("EHLO us.example\r\n");
    assert!(talk.end.is_some());
}
