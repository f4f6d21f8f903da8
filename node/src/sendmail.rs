//! `everpost sendmail`, and the binary under the name `sendmail`: submits standard input at the node of this machine.
//!
//! It needs no rights and reads no configuration. Exit code 0 means that the cluster has stored the message.

mod options;
pub(crate) mod socket;

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use admin_client::output;
use core_types::Address;
use mime::compose::field::Mailbox;
use smtp::sendmail::{self as message, Entry, ReadError};

use self::options::Options;

/// The socket, unless the environment names another.
const SOCKET: &str = "/run/everpost/sendmail";
const SOCKET_VARIABLE: &str = "SENDMAIL_SOCKET";
/// RFC 5321 4.5.3.2.6.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How long a node that restarts is waited for, in seconds. Cron does not try again.
const RESTART_SECONDS: u32 = 30;

// The exit codes of sysexits.h.
const USAGE: u8 = 64;
const DATA_ERROR: u8 = 65;
const NO_USER: u8 = 67;
const UNAVAILABLE: u8 = 69;
const IO_ERROR: u8 = 74;
const TRY_AGAIN: u8 = 75;
const NOT_ALLOWED: u8 = 77;

#[derive(Debug)]
struct Failure {
    code: u8,
    message: String,
}

impl Failure {
    fn new(code: u8, message: String) -> Self {
        Self { code, message }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::new(TRY_AGAIN, format!("the connection to the node failed: {error}"))
    }
}

/// Runs the command if the process was started as it. `everpost sendmail --help` is left to the command line's grammar.
#[must_use]
pub fn run_if_sendmail() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    let called = PathBuf::from(arguments.next()?);
    let name = called.file_name()?;
    if name == "newaliases" {
        // Debian Policy 11.6: packages call it after they have edited /etc/aliases.
        output::note("newaliases: Everpost does not read /etc/aliases; see `everpost alias --help`");
        return Some(ExitCode::SUCCESS);
    }

    let is_link = name == "sendmail";
    if !is_link && arguments.next()? != "sendmail" {
        return None;
    }
    let arguments: Vec<OsString> = arguments.collect();
    (is_link || !matches!(arguments.as_slice(), [only] if only == "--help" || only == "-h")).then(|| {
        let texts = arguments.iter().map(|argument| argument.to_string_lossy().into_owned());
        match Options::parse(texts).and_then(|options| run(&options)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(failure) => {
                output::note(&format!("sendmail: {}", failure.message));
                ExitCode::from(failure.code)
            }
        }
    })
}

fn run(options: &Options) -> Result<(), Failure> {
    if options.does_nothing {
        return Ok(());
    }
    if options.speaks_smtp {
        return Ok(pass_through(connect()?)?);
    }
    if options.recipients.is_empty() && !options.reads_recipients {
        return Err(Failure::new(USAGE, "name a recipient, or use -t".to_owned()));
    }
    // A job may write for hours, so the connection is made after its end.
    let message = message::read(io::stdin().lock(), options.ignores_dots).map_err(|error| match error {
        ReadError::Io(_) => Failure::new(IO_ERROR, error.to_string()),
        ReadError::TooLarge => Failure::new(DATA_ERROR, error.to_string()),
    })?;
    let mut session = Session(BufReader::new(connect()?));
    let greeting = session.reply("the connection")?;
    let domain = greeting
        .lines()
        .next()
        .and_then(|line| line.get(4..))
        .unwrap_or_default();
    let mut recipients = Vec::new();
    for list in &options.recipients {
        recipients.extend(message::entries(list.as_bytes(), domain));
    }
    if options.reads_recipients {
        recipients.extend(message::recipients(&message, domain));
    }
    if recipients.is_empty() {
        return Err(Failure::new(DATA_ERROR, "the message names no recipient".to_owned()));
    }
    let address_of = |text: &str| {
        message::entries(text.as_bytes(), domain)
            .pop()
            .map(|entry| entry.address)
    };
    let user = address_of(&crate::admin_listeners::name_of_user(
        rustix::process::getuid().as_raw(),
    ))
    .unwrap_or_default();
    let sender = match options.sender.as_deref() {
        Some("" | "<>") => String::new(),
        Some(text) => checked(&address_of(text).unwrap_or_default())?.to_string(),
        None => user.clone(),
    };
    let author = Mailbox {
        name: options.full_name.as_deref().unwrap_or_default(),
        address: if sender.is_empty() { &user } else { &sender },
    };
    let message = message::complete(&message, author, domain);
    session.send(options, &sender, &recipients, &message)
}

fn checked(address: &str) -> Result<Address, Failure> {
    Address::parse(address).map_err(|error| Failure::new(DATA_ERROR, format!("{address:?}: {error}")))
}

fn connect() -> Result<UnixStream, Failure> {
    let path = std::env::var_os(SOCKET_VARIABLE).map_or_else(|| SOCKET.into(), PathBuf::from);
    let mut seconds = 0;
    loop {
        match UnixStream::connect(&path) {
            Ok(stream) => {
                stream.set_read_timeout(Some(TIMEOUT))?;
                stream.set_write_timeout(Some(TIMEOUT))?;
                return Ok(stream);
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused && seconds < RESTART_SECONDS => {
                seconds += 1;
                std::thread::sleep(Duration::from_secs(1));
            }
            Err(error) => {
                let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
                let text = format!("cannot connect to {path:?}: {error}; a node must run with that as listen.sendmail");
                return Err(Failure::new(if is_denied { NOT_ALLOWED } else { TRY_AGAIN }, text));
            }
        }
    }
}

/// `-bs`: the caller speaks SMTP on standard input and output.
fn pass_through(mut stream: UnixStream) -> io::Result<()> {
    let mut commands = stream.try_clone()?;
    std::thread::spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut commands);
        let _ = commands.shutdown(std::net::Shutdown::Write);
    });
    io::copy(&mut stream, &mut io::stdout()).map(drop)
}

struct Session(BufReader<UnixStream>);

impl Session {
    /// Sends to all recipients that are accepted. The error is that of the first one that is not.
    fn send(&mut self, options: &Options, sender: &str, recipients: &[Entry], message: &[u8]) -> Result<(), Failure> {
        self.command("EHLO localhost", "the connection")?;
        let is_ascii = sender.is_ascii() && recipients.iter().all(|to| to.address.is_ascii());
        let (utf8, parameters) = (if is_ascii { "" } else { " SMTPUTF8" }, &options.parameters);
        self.command(
            &format!("MAIL FROM:<{sender}> BODY=8BITMIME{utf8}{parameters}"),
            "the sender",
        )?;
        let mut refused = Vec::new();
        for to in recipients {
            refused.extend(self.add_recipient(to, &options.notify).err());
        }
        if refused.len() < recipients.len() {
            let stream = self.0.get_mut();
            stream.write_all(format!("BDAT {} LAST\r\n", message.len()).as_bytes())?;
            stream.write_all(message)?;
            self.reply("the message")?;
        }
        let _ = self.command("QUIT", "");
        let text = Vec::from_iter(refused.iter().map(|failure| failure.message.as_str())).join("; ");
        refused
            .first()
            .map_or(Ok(()), |first| Err(Failure::new(first.code, text)))
    }

    /// The mail of this machine's `root` is the postmaster's, unless there is such an address.
    fn add_recipient(&mut self, to: &Entry, notify: &str) -> Result<(), Failure> {
        let address = checked(&to.address)?;
        let mut add = |address: &str| self.command(&format!("RCPT TO:<{address}>{notify}"), address);
        match add(&address.to_string()) {
            Err(failure) if failure.code == NO_USER && to.is_bare && address.local_part.as_str() == "root" => {
                add(&format!("postmaster@{}", address.domain))
            }
            result => result,
        }
    }

    fn command(&mut self, line: &str, subject: &str) -> Result<(), Failure> {
        self.0.get_mut().write_all(format!("{line}\r\n").as_bytes())?;
        self.reply(subject).map(drop)
    }

    /// The lines of a positive reply.
    fn reply(&mut self, subject: &str) -> Result<String, Failure> {
        let mut reply = String::new();
        loop {
            let mut line = String::new();
            if self.0.read_line(&mut line)? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            reply += &line;
            let code = match line.as_bytes() {
                [_, _, _, b'-', ..] => continue,
                [b'2', ..] => return Ok(reply),
                [b'4', ..] => TRY_AGAIN,
                _ if line.contains(" 5.1.1 ") => NO_USER,
                _ if line.contains(" 5.7.") => NOT_ALLOWED,
                [b'5', b'0', ..] | [b'5', b'5', b'2' | b'3', ..] => DATA_ERROR,
                _ => UNAVAILABLE,
            };
            return Err(Failure::new(
                code,
                format!("{subject} was refused: {}", line.trim_end()),
            ));
        }
    }
}
