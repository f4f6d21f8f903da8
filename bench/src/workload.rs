//! The workloads that compare servers: a fixed amount of work with the mail of [`Corpus`].
//!
//! Each one verifies the server's answers. A refusal or a wrong answer is an error, and no figure is reported.

mod append;
mod deliver;
mod folder;
mod read;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};

use crate::corpus::{Corpus, Sizes};
use crate::imap::Imap;
use crate::load::{self, Amount, Worker};
use crate::report::Figure;
use crate::stream::Endpoint;
use crate::target::{Target, pick};

/// A workload, as the command line describes it.
#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    #[arg(value_enum)]
    kind: Kind,
    /// Messages or logins. For `folder` and `pop3`: the messages that `fill` stored.
    #[arg(long, default_value_t = 1500, value_parser = value_parser!(u32).range(1..=100_000_000))]
    count: u32,
    /// How long `sustained` delivers.
    #[arg(long, default_value_t = 600, value_parser = value_parser!(u32).range(1..=86_400))]
    seconds: u32,
    /// Connections at the same time.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u32).range(1..=10_000))]
    connections: u32,
    /// The mailbox of `append`, `fill` and `folder`.
    #[arg(long, default_value = "INBOX")]
    mailbox: String,
    /// The steps of `folder`; all by default.
    #[arg(long, value_enum, value_delimiter = ',')]
    steps: Vec<folder::Step>,
    /// For `smtp` and `lmtp`: further mailboxes in which delivered mail counts, because a Sieve script files it there.
    #[arg(long, value_delimiter = ',', value_name = "MAILBOXES")]
    filed_in: Vec<String>,
    /// For `smtp` and `lmtp`: an RSA key in PEM. Each message is signed for its From domain with the selector `bench`,
    /// before the time starts.
    #[arg(long, value_name = "FILE")]
    dkim_key: Option<PathBuf>,
    /// Chooses the messages. `folder` and `pop3` need the --seed, --sizes and --pool of their `fill`.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The distribution of message sizes.
    #[arg(long, value_enum, default_value_t = Sizes::Mixed)]
    sizes: Sizes,
    /// Distinct message bodies.
    #[arg(long, default_value_t = 400, value_parser = value_parser!(u32).range(1..=100_000))]
    pool: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// SMTP delivery to all users in turn, until IMAP shows every message.
    Smtp,
    /// LMTP delivery to all users in turn.
    Lmtp,
    /// The same for --seconds: the rate of the whole time and of its first and last tenth, and the wait for the 250.
    Sustained,
    /// Submission to 200 domains under `.test`, until the last 250. The caller checks the next hop.
    Submit,
    /// APPEND, each connection as one user.
    Append,
    /// Connect, LOGIN, SELECT INBOX and LOGOUT, as all users in turn.
    Login,
    /// Store messages for `folder` or `pop3`.
    Fill,
    /// Commands on the first user's filled mailbox, each in a new session.
    Folder,
    /// Download the first user's filled INBOX.
    Pop3,
}

/// Runs one workload.
///
/// # Errors
/// The server refused a command, or its answer is wrong.
pub(crate) async fn run(target: &Target, options: &Options) -> Result<Vec<Figure>, String> {
    let context = Arc::new(Context {
        target: target.clone(),
        options: options.clone(),
        next: AtomicU32::new(0),
    });
    let (value, unit) = match options.kind {
        Kind::Smtp | Kind::Lmtp => (context.rate(deliver::inbound(&context).await?), "/s"),
        Kind::Submit => (context.rate(deliver::submit(&context).await?), "/s"),
        Kind::Append | Kind::Fill => (context.rate(append::run(&context).await?), "/s"),
        Kind::Login => (context.rate(read::login(&context).await?), "/s"),
        Kind::Pop3 => (read::download(&context).await? / 1e6, "MB/s"),
        Kind::Sustained => return deliver::sustained(&context).await,
        Kind::Folder => return folder::run(&context).await,
    };
    let name = name(&options.kind);
    Ok(vec![Figure { name, value, unit }])
}

/// What the connections of a workload share.
struct Context {
    target: Target,
    options: Options,
    next: AtomicU32,
}

impl Context {
    fn corpus(&self) -> Corpus {
        Corpus::new(self.options.seed, self.options.sizes, self.options.pool)
    }

    /// The number of the next operation, over all connections.
    fn next(&self) -> u32 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    fn rate(&self, elapsed: Duration) -> f64 {
        f64::from(self.options.count) / elapsed.as_secs_f64()
    }

    /// Makes `count` operations with one worker for each connection, and returns their time.
    async fn drive<W: Worker>(&self, count: u32, worker: impl FnMut(u32) -> W) -> Result<Duration, String> {
        let workers = (0..self.options.connections).map(worker).collect();
        let outcome = load::run(workers, Amount::Exactly(count.into())).await;
        outcome.first_error.map_or(Ok(outcome.elapsed), Err)
    }

    /// An IMAP session of an account, at the address of a connection.
    async fn imap(&self, connection: u32, account: u32) -> Result<Imap, String> {
        let endpoint = endpoint(&self.target.imap, connection, "imap")?;
        Imap::open(endpoint, connection, self.target.account(account)?).await
    }

    /// The number of messages in each account's mailbox of this name, at the address of a connection.
    async fn counts(&self, connection: u32, mailbox: &str) -> Result<Vec<u32>, String> {
        let mut counts = Vec::new();
        for (account, _) in (0..).zip(&self.target.accounts) {
            let mut imap = self.imap(connection, account).await?;
            counts.push(imap.status(mailbox).await?);
            imap.logout().await?;
        }
        Ok(counts)
    }

    /// Their sum at the first address.
    async fn total(&self, mailbox: &str) -> Result<u64, String> {
        Ok(self.counts(0, mailbox).await?.into_iter().map(u64::from).sum())
    }
}

fn endpoint<'a>(all: &'a [Endpoint], connection: u32, option: &str) -> Result<&'a Endpoint, String> {
    pick(all, connection).ok_or_else(|| format!("this workload needs an address: give --{option} or --quickstart"))
}

fn verify<T: PartialEq + std::fmt::Display>(what: &str, found: T, expected: T) -> Result<(), String> {
    if found == expected {
        Ok(())
    } else {
        Err(format!("wrong answer: {what} is {found}, expected {expected}"))
    }
}

/// The name of a value on the command line.
fn name(value: &impl ValueEnum) -> String {
    value
        .to_possible_value()
        .map(|value| value.get_name().to_owned())
        .unwrap_or_default()
}

/// The To field of appended messages.
const APPENDED_TO: &str = "me@example.test";

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::{Cli, Command, fake};

    async fn against_the_fake(target: &Target, arguments: &str) -> Result<Vec<Figure>, String> {
        let line = format!("everpost-bench workload --pool 1 --sizes small {arguments}");
        let Command::Workload(options) = Cli::parse_from(line.split(' ')).command else {
            panic!("not a workload");
        };
        run(target, &options).await
    }

    #[tokio::test]
    async fn a_server_that_only_says_yes_gets_no_figure() {
        let mut target = fake::target().await;
        // `smtp` waits this long for the mail to appear.
        target.imap[0].timeout = Duration::from_secs(5);
        for (arguments, error) in [
            ("lmtp --count 5", "number of stored messages is 0, expected 5"),
            ("smtp --count 5", "number of stored messages is 0, expected 5"),
            ("sustained --seconds 1", "number of stored messages is 0, expected "),
            ("append --count 5", "number of stored messages is 0, expected 5"),
            ("fill --count 55", "number of stored messages is 0, expected 55"),
            ("pop3 --count 4", "STAT is 3, expected 4"),
            ("pop3 --count 3", "size of the messages is 69,"),
            ("folder --steps select", "EXISTS is 0, expected 1500"),
        ] {
            let found = against_the_fake(&target, arguments).await.unwrap_err();
            assert!(found.contains(error), "{arguments}: {found}");
        }
        for step in folder::Step::value_variants()
            .iter()
            .map(name)
            .filter(|step| step != "select")
        {
            let arguments = format!("folder --mailbox three --count 3 --steps {step}");
            let found = against_the_fake(&target, &arguments).await.unwrap_err();
            assert!(found.starts_with(&format!("{step}: wrong answer")), "{found}");
        }
    }

    #[tokio::test]
    async fn right_answers_give_a_figure() {
        let target = fake::target().await;
        for arguments in [
            "login --count 9",
            "submit --count 9",
            "folder --mailbox three --count 3 --steps select",
        ] {
            let figures = against_the_fake(&target, arguments).await.unwrap();
            assert!(figures.len() == 1 && figures[0].value > 0.0, "{arguments}: {figures:?}");
        }
    }

    #[tokio::test]
    async fn a_refusal_is_an_error() {
        let mut target = fake::target().await;
        target.accounts[0].address = "nobody@example.test".to_owned();
        assert!(against_the_fake(&target, "submit").await.unwrap_err().contains("550"));
        assert!(against_the_fake(&target, "login").await.unwrap_err().contains(" NO "));
    }
}
