//! [`Client`]: greeting, EHLO, STARTTLS, AUTH; then one transaction after the other.
//!
//! The caller carries out the [`Action`]s in their order. A password leaves only under TLS. Not here: time; the octets of the
//! message, which the caller feeds in when [`Action::SendBody`] asks for them.

use super::auth::Auth;
use super::command::{Envelope, Obstacle};
use super::extensions::Extensions;
use super::reply::{ReplyError, ReplyReader};
use super::transaction::{Progress, Transaction};
use crate::machine::Password;
use crate::reply::Reply;

/// What a connection is to be.
#[derive(Clone, Debug)]
pub struct Config {
    /// What the client calls itself.
    pub hostname: String,
    /// How it stands to TLS.
    pub tls: Tls,
    /// Who logs in.
    pub login: Option<Login>,
}

/// How a connection stands to TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    /// It has begun with TLS.
    Active,
    /// STARTTLS, or nothing at all.
    Required,
    /// STARTTLS where it is offered.
    Opportunistic,
    /// In clear, whatever is offered.
    Off,
}

/// A name and its password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The name.
    pub user: String,
    /// The password.
    pub password: Password,
    /// Whether the password is an OAuth access token.
    pub is_token: bool,
}

/// What happened.
#[derive(Debug)]
pub enum Input<'a> {
    /// The server's octets.
    Bytes(&'a [u8]),
    /// The handshake is done; what follows comes from inside TLS.
    TlsDone,
    /// After [`Action::Ready`]: a transaction.
    Begin(Box<Envelope>),
    /// After [`Action::SendBody`]: the next octets of the message.
    Body(&'a [u8]),
    /// That was all of them: as many as the envelope said. From here on the server may take the message.
    EndOfBody,
    /// After [`Action::Ready`]: no more transactions.
    Quit,
    /// The connection broke, or is given up.
    Disconnected,
}

/// What the caller shall do, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send these octets.
    Send(Vec<u8>),
    /// Shake hands, then [`Input::TlsDone`].
    StartTls,
    /// A transaction may begin.
    Ready,
    /// The server waits for the message.
    SendBody,
    /// The transaction is over, with a verdict for each recipient. [`Action::Ready`] or [`Action::Ended`] follows.
    Finished(Vec<Verdict>),
    /// Send what is unsent, and close.
    Ended(End),
}

/// What became of a recipient.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The server has taken over the responsibility.
    Accepted(Reply),
    /// It will not, or not now: its reply, and to what.
    Refused(Stage, Reply),
    /// It lacks what the message needs.
    Unfit(Obstacle),
    /// Nothing was decided: to be asked again, here or elsewhere.
    Unsettled,
    /// The whole message left, and no reply came: it may be delivered.
    Unknown,
}

/// To what a server replied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The connection.
    Connection,
    /// EHLO or HELO.
    Hello,
    /// STARTTLS.
    StartTls,
    /// MAIL.
    Mail,
    /// RCPT.
    Rcpt,
    /// DATA.
    Data,
    /// The end of the message.
    EndOfData,
    /// Nothing: it closes.
    Idle,
}

/// Why a connection is over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The server has nothing to say to us, or closes (421).
    Refused(Stage, Reply),
    /// It does not offer TLS, which is wanted.
    NoTls,
    /// It offers only AUTH mechanisms that we do not know.
    NoLogin,
    /// It does not know us.
    LoginRefused(Reply),
    /// It does not speak SMTP.
    NotSmtp(ReplyError),
    /// The connection broke.
    Disconnected,
    /// By [`Input::Quit`].
    Quit,
}

/// What the connection is doing, for the caller's time-outs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Waiting for the greeting or the reply to a command.
    Reply,
    /// Waiting for the reply to DATA.
    Data,
    /// Waiting for the reply to the end of data.
    EndOfData,
    /// Waiting for the caller.
    Caller,
    /// Over.
    Ended,
}

#[derive(Debug)]
enum State {
    Greeting,
    Ehlo,
    Helo,
    StartTls,
    Handshake,
    Auth(Auth),
    Ready,
    Transaction(Transaction),
    Quit,
    Ended,
}

/// One connection. See the module.
#[derive(Debug)]
pub struct Client {
    config: Config,
    state: State,
    replies: ReplyReader,
    extensions: Extensions,
    server_name: String,
    /// The server may hold something of a transaction that came to nothing.
    needs_reset: bool,
    /// The reply that made the client go on in clear text.
    tls_refusal: Option<Reply>,
}

impl Client {
    /// A client that waits for the greeting.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            config,
            state: State::Greeting,
            replies: ReplyReader::default(),
            extensions: Extensions::default(),
            server_name: String::new(),
            needs_reset: false,
            tls_refusal: None,
        }
    }

    /// What the server calls itself in its reply to EHLO or HELO.
    #[must_use]
    pub fn server_name(&self) -> &str {
        &self.server_name
    }

    /// What the server offers.
    #[must_use]
    pub const fn extensions(&self) -> &Extensions {
        &self.extensions
    }

    /// Whether the connection is under TLS.
    #[must_use]
    pub fn is_secure(&self) -> bool {
        self.config.tls == Tls::Active
    }

    /// Why opportunistic TLS was not used although the server may have it: its refusal of STARTTLS, or its temporary
    /// refusal of EHLO.
    #[must_use]
    pub const fn tls_refusal(&self) -> Option<&Reply> {
        self.tls_refusal.as_ref()
    }

    /// Whether there is a login that the server did not ask for: it does not offer AUTH.
    #[must_use]
    pub const fn skipped_login(&self) -> bool {
        self.config.login.is_some() && !self.extensions.auth
    }

    /// Octets of the server's that are held.
    #[must_use]
    pub fn buffered_bytes(&self) -> usize {
        self.replies.buffered_bytes()
    }

    /// What the connection is doing.
    #[must_use]
    pub fn phase(&self) -> Phase {
        match &self.state {
            State::Greeting | State::Ehlo | State::Helo | State::StartTls | State::Auth(_) | State::Quit => {
                Phase::Reply
            }
            State::Handshake | State::Ready => Phase::Caller,
            State::Transaction(transaction) => transaction.phase(),
            State::Ended => Phase::Ended,
        }
    }

    /// Takes what happened; appends what is to be done to `out`.
    pub fn handle(&mut self, input: Input<'_>, out: &mut Vec<Action>) {
        match (input, &mut self.state) {
            (_, State::Ended) => {}
            // A server is silent until the handshake begins. Octets in clear, were it half a reply, would be taken for the
            // protected session's (CVE-2021-38371).
            (Input::Bytes(bytes), State::Handshake) => {
                if !bytes.is_empty() {
                    let text = "octets in clear behind the reply to STARTTLS".to_owned();
                    self.end(End::NotSmtp(ReplyError::OutOfStep(text)), out);
                }
            }
            (Input::Bytes(bytes), _) => self.receive(bytes, out),
            (Input::Disconnected, State::Quit) => self.end(End::Quit, out),
            (Input::Disconnected, _) => self.end(End::Disconnected, out),
            (Input::TlsDone, State::Handshake) => {
                // RFC 3207 4.2: all knowledge from before TLS is discarded.
                self.config.tls = Tls::Active;
                self.extensions = Extensions::default();
                self.replies = ReplyReader::default();
                self.say_hello(out);
            }
            (Input::Begin(envelope), State::Ready) => {
                let transaction = Transaction::new(&envelope, &self.extensions, self.needs_reset);
                self.go_on(transaction, out);
            }
            (Input::Body(piece), State::Transaction(transaction)) => transaction.send_body(piece, out),
            (Input::EndOfBody, State::Transaction(transaction)) => transaction.end_body(out),
            (Input::Quit, State::Ready) => {
                out.push(send("QUIT\r\n"));
                self.state = State::Quit;
            }
            (Input::TlsDone | Input::Begin(_) | Input::Body(_) | Input::EndOfBody | Input::Quit, _) => {}
        }
    }

    fn receive(&mut self, mut bytes: &[u8], out: &mut Vec<Action>) {
        while !bytes.is_empty() && !matches!(self.state, State::Ended) {
            match self.replies.read(bytes) {
                Ok((used, reply)) => {
                    bytes = bytes.get(used..).unwrap_or_default();
                    if let Some(reply) = reply {
                        self.take_reply(reply, !bytes.is_empty(), out);
                    }
                }
                Err(error) => self.end(End::NotSmtp(error), out),
            }
        }
    }

    fn take_reply(&mut self, reply: Reply, more: bool, out: &mut Vec<Action>) {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Greeting if reply.is_positive() => self.say_hello(out),
            State::Greeting => self.refused(Stage::Connection, reply, out),
            State::Ehlo if reply.is_positive() => {
                self.extensions = Extensions::parse(&reply);
                self.greeted(&reply, out);
            }
            // RFC 5321 3.2: a server from before ESMTP. It has neither TLS nor AUTH, so who wants them stays away.
            State::Ehlo if self.may_say_helo(&reply) => {
                self.tls_refusal = (!reply.is_permanent()).then_some(reply);
                out.push(send(&format!("HELO {}\r\n", self.config.hostname)));
                self.state = State::Helo;
            }
            State::Helo if reply.is_positive() => self.greeted(&reply, out),
            State::Ehlo | State::Helo => self.refused(Stage::Hello, reply, out),
            // Octets in clear behind the reply would be taken for the protected session's (CVE-2021-38371).
            State::StartTls if reply.code == 220 && more => self.end(out_of_step(&reply), out),
            State::StartTls if reply.code == 220 => {
                out.push(Action::StartTls);
                self.state = State::Handshake;
            }
            State::StartTls if self.config.tls == Tls::Opportunistic && reply.code != 421 => {
                self.config.tls = Tls::Off;
                self.tls_refusal = Some(reply);
                self.log_in(out);
            }
            State::StartTls if reply.is_permanent() => self.take_leave(End::NoTls, out),
            State::StartTls => self.refused(Stage::StartTls, reply, out),
            State::Auth(auth) => self.take_auth_reply(auth, reply, out),
            State::Transaction(mut transaction) => {
                transaction.take_reply(reply, &mut self.needs_reset);
                self.go_on(transaction, out);
            }
            State::Ready if reply.code == 421 => self.end(End::Refused(Stage::Idle, reply), out),
            State::Quit => self.end(End::Quit, out),
            State::Handshake | State::Ready | State::Ended => self.end(out_of_step(&reply), out),
        }
    }

    fn may_say_helo(&self, refusal: &Reply) -> bool {
        self.config.login.is_none()
            && match self.config.tls {
                Tls::Required => false,
                Tls::Active => refusal.is_permanent(),
                Tls::Opportunistic | Tls::Off => refusal.code != 421,
            }
    }

    fn say_hello(&mut self, out: &mut Vec<Action>) {
        out.push(send(&format!("EHLO {}\r\n", self.config.hostname)));
        self.state = State::Ehlo;
    }

    fn greeted(&mut self, reply: &Reply, out: &mut Vec<Action>) {
        let name = reply.text.split([' ', '\n']).next().unwrap_or_default();
        name.clone_into(&mut self.server_name);
        match self.config.tls {
            Tls::Required | Tls::Opportunistic if self.extensions.start_tls => {
                out.push(send("STARTTLS\r\n"));
                self.state = State::StartTls;
            }
            Tls::Required => self.take_leave(End::NoTls, out),
            Tls::Active | Tls::Opportunistic | Tls::Off => self.log_in(out),
        }
    }

    fn log_in(&mut self, out: &mut Vec<Action>) {
        let Some(login) = &self.config.login else {
            return self.ready(out);
        };
        if self.config.tls != Tls::Active {
            return self.take_leave(End::NoTls, out);
        }
        // It may know us by our address.
        if !self.extensions.auth {
            return self.ready(out);
        }
        let mut auth = Auth::new(login, &self.extensions);
        let Some(command) = auth.begin() else {
            return self.take_leave(End::NoLogin, out);
        };
        out.push(send(&format!("{command}\r\n")));
        self.state = State::Auth(auth);
    }

    fn take_auth_reply(&mut self, mut auth: Auth, reply: Reply, out: &mut Vec<Action>) {
        if reply.is_positive() {
            return self.ready(out);
        }
        match auth.next_line(&reply) {
            Some(line) => {
                out.push(send(&format!("{line}\r\n")));
                self.state = State::Auth(auth);
            }
            None if reply.code == 334 => self.end(out_of_step(&reply), out),
            None => self.take_leave(End::LoginRefused(reply), out),
        }
    }

    fn ready(&mut self, out: &mut Vec<Action>) {
        out.push(Action::Ready);
        self.state = State::Ready;
    }

    fn go_on(&mut self, mut transaction: Transaction, out: &mut Vec<Action>) {
        match transaction.go_on(&self.extensions, out) {
            Progress::Open => self.state = State::Transaction(transaction),
            Progress::Finished => {
                out.push(Action::Finished(transaction.into_verdicts()));
                self.ready(out);
            }
            Progress::Ended(end) => {
                out.push(Action::Finished(transaction.into_verdicts()));
                self.state = State::Ended;
                out.push(Action::Ended(end));
            }
        }
    }

    /// RFC 5321 3.1: the server waits for QUIT, except behind its 421.
    fn refused(&mut self, stage: Stage, reply: Reply, out: &mut Vec<Action>) {
        if reply.code == 421 {
            self.end(End::Refused(stage, reply), out);
        } else {
            self.take_leave(End::Refused(stage, reply), out);
        }
    }

    fn take_leave(&mut self, end: End, out: &mut Vec<Action>) {
        out.push(send("QUIT\r\n"));
        self.end(end, out);
    }

    fn end(&mut self, end: End, out: &mut Vec<Action>) {
        if let State::Transaction(transaction) = std::mem::replace(&mut self.state, State::Ended) {
            out.push(Action::Finished(transaction.into_verdicts()));
        }
        out.push(Action::Ended(end));
    }
}

pub(super) fn send(text: &str) -> Action {
    Action::Send(text.as_bytes().to_vec())
}

pub(super) fn out_of_step(reply: &Reply) -> End {
    End::NotSmtp(ReplyError::OutOfStep(format!(
        "{} {}",
        reply.code,
        reply.text.replace('\n', " ")
    )))
}
