//! The client against this crate's own server machine: what goes in on one side comes out on the other.

use core_types::testing::Random;

use super::*;
use crate::{Enhanced, Machine, Reply, Role};

/// The server: what it was told, and a fault in what it offers.
struct Server {
    machine: Machine,
    hides: &'static [&'static str],
    messages: Vec<Vec<u8>>,
    transactions: Vec<crate::Transaction>,
}

impl Server {
    fn new(hides: &'static [&'static str]) -> Self {
        Self {
            machine: Machine::new(crate::Config {
                role: Role::Relay,
                hostname: "them.example".to_owned(),
                tls: crate::Tls::None,
                plain_login: false,
                size_max: 1 << 20,
            }),
            hides,
            messages: Vec::new(),
            transactions: Vec::new(),
        }
    }

    /// What it answers to an input.
    fn answer(&mut self, input: crate::Input<'_>) -> Vec<u8> {
        let (mut actions, mut octets) = (Vec::new(), Vec::new());
        self.machine.handle(input, &mut actions);
        while !actions.is_empty() {
            for action in std::mem::take(&mut actions) {
                let verdict = match action {
                    crate::Action::Reply(reply) => {
                        octets.extend(reply);
                        continue;
                    }
                    crate::Action::DataBegin(transaction) => {
                        self.transactions.push(*transaction);
                        self.messages.push(Vec::new());
                        continue;
                    }
                    crate::Action::MessageBytes(bytes) => {
                        self.messages.last_mut().unwrap().extend(bytes);
                        continue;
                    }
                    crate::Action::CheckRecipient { recipient, .. } if recipient.as_sent.starts_with("no") => {
                        crate::Verdict::Refused(Reply::new(550, Enhanced(5, 1, 1), "Unknown"))
                    }
                    crate::Action::EndOfData => {
                        crate::Verdict::Data(vec![Reply::new(250, Enhanced(2, 0, 0), "stored")])
                    }
                    crate::Action::Close | crate::Action::Refused(_) => continue,
                    _ => crate::Verdict::Accepted,
                };
                self.machine.handle(crate::Input::Verdict(verdict), &mut actions);
            }
        }
        let mut text = String::from_utf8(octets).unwrap();
        for keyword in self.hides {
            text = text.replace(keyword, "X");
        }
        text.into_bytes()
    }
}

/// CRLF only, with dots and long lines where they hurt.
fn message(random: &mut Random) -> Vec<u8> {
    let pieces: [&[u8]; 6] = [b"\r\n", b".", b"x", b"\r\n.\r\n", b"..", b"\xc3\xbc"];
    let mut message = b"Subject: x\r\n\r\n".to_vec();
    for _ in 0..random.below(40) {
        message.extend_from_slice(random.one(&pieces).unwrap());
    }
    message.extend_from_slice(b"\r\n");
    message
}

#[test]
fn messages_arrive_as_they_left_by_data_and_by_chunks() {
    let mut random = Random::new(7);
    for round in 0..400 {
        let hides: &[&str] = [
            &[][..],
            &["CHUNKING"],
            &["PIPELINING"],
            &["CHUNKING", "PIPELINING", "DSN"],
        ][round % 4];
        let mut server = Server::new(hides);
        let mut talk = Talk::new(config(Tls::Opportunistic));
        let greeting = server.answer(crate::Input::Connected);
        talk.input(Input::Bytes(&greeting));
        let mut sent = Vec::new();
        while talk.end.is_none() {
            if std::mem::take(&mut talk.is_ready) {
                if sent.len() == 3 {
                    talk.input(Input::Quit);
                } else {
                    sent.push(message(&mut random));
                    let mut envelope = envelope(&["yes@x.example", "no@x.example", "\u{fc}@x.example"]);
                    envelope.size = sent.last().unwrap().len() as u64;
                    envelope.eight_bit = true;
                    talk.input(Input::Begin(Box::new(envelope)));
                }
            }
            if std::mem::take(&mut talk.wants_body) {
                for piece in sent.last().unwrap().chunks(1 + random.below(20)) {
                    talk.input(Input::Body(piece));
                }
                talk.input(Input::EndOfBody);
            }
            let octets = std::mem::take(&mut talk.sent);
            assert!(!octets.is_empty() || talk.is_ready || talk.end.is_some(), "it goes on");
            for read in octets.chunks(1 + random.below(200)) {
                let answer = server.answer(crate::Input::Bytes(read));
                talk.input(Input::Bytes(&answer));
            }
        }
        assert_eq!(talk.end, Some(End::Quit));
        assert_eq!(server.messages, sent, "{hides:?}");
        assert!(
            server
                .transactions
                .iter()
                .all(|it| it.recipients.len() == 2 && it.smtputf8)
        );
        assert_eq!(talk.codes(), [('+', 250), ('-', 550), ('+', 250)]);
    }
}
