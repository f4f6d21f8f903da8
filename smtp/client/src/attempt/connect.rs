//! From an address to a session that is ready for the message, with the TLS that route and sender want.

use std::io;
use std::net::SocketAddr;

use core_types::limits::RELAY_CONNECT_TIMEOUT;
use listener::TlsError;
use outbound::tls::Certificate;
use smtp_proto::client::{self, Config, End, Stage, Tls};

use super::Attempt;
use crate::outcome::NO_CONNECTION;
use crate::policy::{Check, FailureKind, hold};
use crate::servers::{Security, Server};
use crate::session::{Broken, Closed, Handshake, Session};
use crate::{Fate, Outcome, Status, mx};

impl Attempt<'_> {
    /// Connects, in clear where TLS is offered but does not work and nobody asked for it (RFC 3207 4.1, RFC 7435).
    pub(super) async fn open(&self, server: &Server, address: SocketAddr) -> Result<Session, Outcome> {
        let tls = match server.security {
            Security::Implicit => Tls::Active,
            Security::StartTls | Security::Encrypted => Tls::Required,
            Security::Opportunistic => Tls::Opportunistic,
        };
        let mut handshake = None;
        let opened = match self.open_with(server, address, tls).await {
            Err(Closed::Broken(Broken::Handshake(error))) if tls == Tls::Opportunistic => {
                self.log_clear_text(server, address, &error.to_string());
                handshake = Some(FailureKind::ValidationFailure.because(format!("TLS failed: {error}")));
                self.open_with(server, address, Tls::Off).await
            }
            opened => opened,
        };
        if let Err(closed) = &opened {
            self.check_closed(server, address.ip(), closed)?;
        }
        let mut session = opened.map_err(|closed| self.not_opened(server, closed))?;
        if let Some(reply) = session.tls_refusal() {
            self.log_clear_text(server, address, &reply.to_string());
        }
        // The greeting of a server that is ourselves: MX records led here by another name. A smart host beside us, on the same
        // machine, may have that name as well.
        let hostname = self.client.settings.hostname.as_str();
        if !server.is_chosen && hostname != UNNAMED && session.server_name().eq_ignore_ascii_case(hostname) {
            tokio::spawn(session.quit());
            return Err(mx::loops_back(self.task.destination));
        }
        if let Err(outcome) = self.check_session((server, address.ip()), &mut session, handshake) {
            tokio::spawn(session.quit());
            return Err(outcome);
        }
        Ok(session)
    }

    fn log_clear_text(&self, server: &Server, address: SocketAddr, reason: &str) {
        let queue_id = &self.task.envelope.queue_id;
        tracing::warn!(%queue_id, host = server.host, %address, reason, "TLS failed; falling back to clear text");
    }

    async fn open_with(&self, server: &Server, address: SocketAddr, tls: Tls) -> Result<Session, Closed> {
        let connecting = tokio::time::timeout(RELAY_CONNECT_TIMEOUT, self.client.outbound.connect(address));
        let connected = connecting
            .await
            .map_err(|_| format!("no answer within {RELAY_CONNECT_TIMEOUT:?}"))
            .and_then(|connected| connected.map_err(|error| error.to_string()));
        let mut stream = connected.map_err(|reason| Closed::Broken(Broken::NotConnected(reason)))?;
        let check = server.check.as_ref();
        let certificate = match server.security {
            Security::Implicit | Security::StartTls => server.pin.map_or(Certificate::Good, Certificate::Pinned),
            Security::Encrypted if check.is_some_and(Check::authenticates) => Certificate::KeyHolder,
            Security::Encrypted | Security::Opportunistic => Certificate::Any,
        };
        if tls == Tls::Active {
            let secured = self.client.tls.connect(stream, &server.host, certificate).await;
            let secured = secured.inspect_err(|_| self.client.outbound.distrust(address));
            stream = secured.map_err(|error| Closed::Broken(error.into()))?.stream;
        }
        let config = Config {
            hostname: self.client.hello.clone(),
            tls,
            login: server.login.as_ref().map(|login| client::Login {
                user: login.user.clone(),
                password: login.password.clone().into(),
                is_token: login.oauth.is_some(),
            }),
        };
        // REQUIRETLS checks the certificate against this name, so the TLSA base domain must not replace it.
        let dane = check.filter(|_| !matches!(certificate, Certificate::Good));
        let handshake = Handshake {
            tls: self.client.tls.clone(),
            host: dane.and_then(Check::server_name).unwrap_or(&server.host).to_owned(),
            certificate,
        };
        Session::open(stream, config, handshake).await
    }

    /// What it means that a connection did not come so far that a message could be handed over.
    fn not_opened(&self, server: &Server, closed: Closed) -> Outcome {
        let is_mute = matches!(closed, Closed::Broken(Broken::Io(_)) | Closed::Said(End::Disconnected));
        // A smart host wants something that its route does not give: each further message would fail as this one did, and a wrong
        // password that is tried all the time locks the account.
        let is_route_wrong = matches!(
            closed,
            Closed::Said(End::NoTls | End::NoLogin | End::LoginRefused(_)) | Closed::Broken(Broken::Handshake(_))
        );
        let is_for_all = server.is_chosen && !self.task.envelope.demands_tls();
        // It wants nothing from this address now: who goes on asking is blocked for longer.
        let is_turned_away = matches!(closed, Closed::Said(End::Refused(Stage::Connection | Stage::Hello, _)));
        let outcome = self.closed(server, closed);
        let is_turned_away = is_turned_away && outcome.fate == Fate::Later;
        Outcome {
            is_unreached: outcome.is_unreached || is_mute || is_turned_away || (is_route_wrong && is_for_all),
            ..outcome
        }
    }

    /// What a connection's end means for those of whom nothing was said.
    pub(super) fn closed(&self, server: &Server, closed: Closed) -> Outcome {
        let require_tls = self.task.envelope.demands_tls();
        match closed {
            Closed::Said(End::NoTls) if require_tls => Outcome::without_require_tls("the server does not offer TLS"),
            Closed::Said(End::NoTls) if server.security == Security::Encrypted => {
                Outcome::later(Status(4, 7, 10), hold::required("the server does not offer TLS"))
            }
            Closed::Said(End::Refused(Stage::StartTls, reply)) if server.security == Security::Encrypted => {
                let refusal = Outcome::not_now(&reply);
                let cause = format!("the server refused STARTTLS ({:.150})", refusal.reply);
                Outcome {
                    reply: hold::required(&cause),
                    ..refusal
                }
            }
            Closed::Broken(Broken::Handshake(error)) if server.security == Security::Encrypted => {
                Outcome::later(Status(4, 7, 5), hold::required(&format!("TLS failed ({error})")))
            }
            // A smart host that never takes mail (521) is a mistake of its route, as a wrong password is.
            Closed::Said(End::Refused(Stage::Connection, reply)) if server.is_chosen => Outcome::not_now(&reply),
            Closed::Said(end) => Outcome::ended(&end),
            Closed::Broken(Broken::NotConnected(reason)) => {
                Outcome::unreached(Status(4, 4, 1), format!("{NO_CONNECTION}: {reason}"))
            }
            Closed::Broken(Broken::Io(reason)) => Outcome::later(Status(4, 4, 2), reason),
            Closed::Broken(Broken::Handshake(error @ TlsError::NotPinned(_))) => Outcome::later(
                Status(4, 7, 5),
                format!("{error}; if the server has a new certificate, pin that with `everpost route set`"),
            ),
            Closed::Broken(Broken::Handshake(error)) if server.pin.is_some() => {
                Outcome::later(Status(4, 7, 5), format!("TLS with {} failed: {error}", server.host))
            }
            Closed::Broken(Broken::Handshake(error)) if require_tls && is_answer(&error) => {
                Outcome::without_require_tls(&format!("the server's TLS is not good ({error})"))
            }
            Closed::Broken(Broken::Handshake(error)) => {
                let text = format!(
                    "TLS with {} does not come about: {error}; see its certificate, and the authorities in relay.extra_ca or relay.ca",
                    server.host
                );
                Outcome::later(Status(4, 7, 5), text)
            }
        }
    }
}

/// Whether TLS itself said no, rather than the network.
fn is_answer(error: &TlsError) -> bool {
    match error {
        TlsError::Certificate(_) | TlsError::NotPinned(_) => true,
        TlsError::Handshake(error) => matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::Other),
        TlsError::Timeout => false,
    }
}

/// How a node calls itself that was not told its name. Others do as well.
const UNNAMED: &str = "localhost";
