//! The grammar of the command line: `everpost NOUN VERB`.

mod queue;
mod sites;

use std::path::PathBuf;
use std::time::Duration;

pub use queue::{Queue, QueueFilter, QueueState, Route, Selection};
pub use sites::{Mirror, Site, Whose};

use clap::{Args, Parser, Subcommand, ValueEnum};

/// A replicated mail store: every node runs every service, every message is kept on three nodes.
#[derive(Debug, Parser)]
#[command(name = "everpost", version, propagate_version = true, after_help = EXIT_CODES)]
pub struct Cli {
    /// Print JSON, in the documented shapes, in place of text.
    #[arg(long, global = true)]
    pub json: bool,
    /// The data directory of the node to ask, or the directory of a quickstart.
    #[arg(long, global = true, env = "EVERPOST_DIR", default_value = "everpost-data")]
    pub dir: PathBuf,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

const EXIT_CODES: &str = "Exit codes: 0 done, 1 failed, 2 usage, 67 no such object, 69 cluster or majority not reachable, \
73 exists already or quota, 75 try again, 77 not allowed, 78 configuration.";

/// Everything that can be done.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a whole site on this machine, ready for mail programs.
    Quickstart(Quickstart),
    /// Run one node, until it is told to stop (SIGTERM, SIGINT).
    Run {
        /// The node's configuration.
        #[arg(long)]
        config: PathBuf,
    },
    /// Show nodes, groups, copies, disk, and what is not as it should be.
    Status {
        /// Show the connections between sites in place of that.
        #[arg(long)]
        wan: bool,
    },
    /// Prove that all copies agree, or say which do not. Ends with 0 only if all copies were seen and agree.
    Check,
    /// Found a cluster.
    #[command(subcommand)]
    Cluster(Cluster),
    /// The places where nodes stand.
    #[command(subcommand)]
    Site(Site),
    /// Copies of mailboxes at another site.
    #[command(subcommand)]
    Mirror(Mirror),
    /// The ISP links by which sites reach each other.
    #[command(subcommand)]
    Uplink(Uplink),
    /// Add, drain, replace and remove nodes.
    #[command(subcommand)]
    Node(Node),
    /// The groups: who votes in them, and where.
    #[command(subcommand)]
    Group(Group),
    /// Settings of the whole cluster.
    #[command(subcommand)]
    Setting(Setting),
    /// The domains whose mail is kept here.
    #[command(subcommand)]
    Domain(Domain),
    /// The accounts.
    #[command(subcommand)]
    Account(Account),
    /// Addresses whose mail goes to other addresses.
    #[command(subcommand)]
    Alias(Alias),
    /// Distribution lists: addresses whose mail goes to their members.
    #[command(subcommand)]
    List(List),
    /// Mail that waits.
    #[command(subcommand)]
    Queue(Queue),
    /// How mail for other domains leaves.
    #[command(subcommand)]
    Route(Route),
    /// Get mail back when the cluster is gone.
    #[command(subcommand)]
    Recover(Recover),
}

/// `everpost quickstart`
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Quickstart {
    /// What to do with an existing quickstart.
    #[command(subcommand)]
    pub command: Option<QuickstartCommand>,
    /// How many nodes a site has; 3 where nothing is said.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=9))]
    pub nodes: Option<u64>,
    /// How many sites; 1 where nothing is said.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=16))]
    pub sites: Option<u64>,
    /// How many users: user1@DOMAIN, user2@DOMAIN, ...; 2 where nothing is said.
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=10_000))]
    pub users: Option<u64>,
    /// The domain; example.test where nothing is said.
    #[arg(long)]
    pub domain: Option<String>,
    /// The password of all users; a random one where none is given.
    #[arg(long)]
    pub password: Option<String>,
    /// Node K listens on this port plus 1000 times K plus the service's own port; 10000 where nothing is said.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1024..))]
    pub base_port: Option<u16>,
    /// Return when all nodes serve mail, and leave them running.
    #[arg(long)]
    pub detach: bool,
}

/// `everpost quickstart VERB`
#[derive(Debug, Subcommand)]
pub enum QuickstartCommand {
    /// End all nodes, in order.
    Stop,
    /// Start one node that is not running.
    Start {
        /// Which, from 1.
        #[arg(long)]
        node: u64,
    },
}

/// `everpost cluster VERB`
#[derive(Debug, Subcommand)]
pub enum Cluster {
    /// Make the first node of a new cluster. Run it afterwards.
    Init {
        /// The node's configuration.
        #[arg(long)]
        config: PathBuf,
        /// The node's name.
        #[arg(long, default_value = "node-1")]
        name: String,
        /// The site's name.
        #[arg(long, default_value = "site-1")]
        site: String,
        /// How many mailbox groups the site has. It cannot be changed later.
        #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=256))]
        mailbox_groups: u32,
    },
    /// Go on with what this node has when most others are lost for good: the directory, then all groups.
    Recover {
        /// How to go about it.
        #[command(flatten)]
        consent: Consent,
    },
}

/// `everpost uplink VERB`
#[derive(Debug, Subcommand)]
pub enum Uplink {
    /// List the uplinks of all nodes, and whether each works.
    List,
    /// Test the uplinks that have a host name: their names in DNS, and whether port 25 is open, out and in. No mail is sent.
    Test {
        /// A domain of somebody else, whose mail server is connected to.
        domain: String,
    },
    /// Take an uplink out of use for a while: everything goes by the others. It comes back by itself.
    Drain {
        /// The uplink's name.
        uplink: String,
        /// The node's number.
        #[arg(long)]
        node: u64,
        /// For how long, as 90s, 10m or 2h.
        #[arg(long = "for", value_name = "TIME", default_value = "1h", value_parser = time)]
        time: Duration,
        /// Put it back now.
        #[arg(long, conflicts_with = "time")]
        undo: bool,
        /// Do it although the site reaches the others by no other one.
        #[arg(long)]
        force: bool,
    },
}

/// A time as people write it: a number of seconds, minutes or hours.
fn time(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = match text.get(digits.len()..) {
        Some("" | "s") => 1,
        Some("m") => 60,
        Some("h") => 3600,
        _ => return Err("a time is a number with s, m or h behind it, as 90s".to_owned()),
    };
    let number: u32 = digits
        .parse()
        .map_err(|_| "a time begins with a number, as 90s".to_owned())?;
    Ok(Duration::from_secs(u64::from(number) * unit))
}

/// `everpost node VERB`
#[derive(Debug, Subcommand)]
pub enum Node {
    /// Make a token with which one node may join; it is good for 15 minutes.
    Add {
        /// The name that the node will have.
        name: String,
        /// The site where it stands; that of the node that is asked, where nothing is said.
        #[arg(long)]
        site: Option<String>,
    },
    /// Make this machine a node of a cluster. Run it afterwards.
    ///
    /// A node that was removed may join again with its data directory: it hands in what only it has, and is to leave then.
    Join {
        /// What `everpost node add` printed.
        #[arg(long)]
        token: String,
        /// The node's configuration.
        #[arg(long)]
        config: PathBuf,
    },
    /// List the nodes.
    List,
    /// Let other nodes take over everything that depends on a node. It goes on serving mail programs.
    Drain {
        /// The node's number.
        node: u64,
        /// Take it back: the node is used again.
        #[arg(long, conflicts_with_all = ["to", "force"])]
        undo: bool,
        /// The node that takes its places; any where nothing is said.
        #[arg(long)]
        to: Option<u64>,
        /// Drain it although too few other nodes are there: there are fewer copies then.
        #[arg(long)]
        force: bool,
        /// Do not wait until it is done.
        #[arg(long)]
        no_wait: bool,
        /// How to go about it.
        #[command(flatten)]
        consent: Consent,
    },
    /// Have a new node take the place of another one, which may be dead, and remove that one.
    Replace {
        /// The number of the node that goes.
        node: u64,
        /// The number of the node that takes its place. Without it, a token is made with which a new node may join.
        #[arg(long)]
        with: Option<u64>,
        /// The name of the new node, where a token is made.
        #[arg(long, conflicts_with = "with")]
        name: Option<String>,
        /// Remove the old node although something may be lost.
        #[arg(long)]
        force: bool,
        /// How to go about it.
        #[command(flatten)]
        consent: Consent,
    },
    /// Remove a drained or dead node. No other node gets its number.
    Remove {
        /// The node's number.
        node: u64,
        /// Remove it although something may be lost.
        #[arg(long)]
        force: bool,
        /// How to go about it.
        #[command(flatten)]
        consent: Consent,
    },
}

/// How something is gone about that destroys.
#[derive(Clone, Copy, Debug, Args)]
pub struct Consent {
    /// Show what would be done, and do nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask.
    #[arg(long)]
    pub yes: bool,
}

/// `everpost group VERB`
#[derive(Debug, Subcommand)]
pub enum Group {
    /// List the groups.
    List,
    /// Have a node vote in a group in place of another one. The group stays there until `unpin`.
    Move {
        /// The group's number.
        #[arg(long)]
        group: u32,
        /// The node that votes now.
        #[arg(long)]
        from: u64,
        /// The node that is to vote.
        #[arg(long)]
        to: u64,
        /// Do not wait until it is done.
        #[arg(long)]
        no_wait: bool,
    },
    /// Keep a group where it is while the others are spread evenly.
    Pin {
        /// The group's number.
        #[arg(long)]
        group: u32,
    },
    /// Let a group be moved again.
    Unpin {
        /// The group's number.
        #[arg(long)]
        group: u32,
    },
    /// Have a group go on with what this node has of it, when the majority of its voters is lost for good.
    #[command(group = clap::ArgGroup::new("which").required(true))]
    Recover {
        /// The group's number; 0 is the directory, which comes first.
        #[arg(long, group = "which")]
        group: Option<u32>,
        /// Every group that has lost its majority.
        #[arg(long, group = "which")]
        all: bool,
        /// How to go about it.
        #[command(flatten)]
        consent: Consent,
    },
}

/// `everpost setting VERB`
#[derive(Debug, Subcommand)]
pub enum Setting {
    /// List the settings that differ from the defaults.
    List,
    /// Set one.
    Set {
        /// `replace_after`, `survivor_after`, `postmaster`, `submission.recipients_per_5min[.ADDRESS]`, `pace.DOMAIN` or `pace.*`. For routes
        /// there is `everpost route`.
        name: String,
        /// Seconds or `never` for `replace_after` (10 at least) and `survivor_after` (5 at least); an address for `postmaster`; else a
        /// number, 1 at least.
        value: String,
    },
    /// Go back to the default.
    Clear {
        /// Its name.
        name: String,
    },
}

/// `everpost domain VERB`
#[derive(Debug, Subcommand)]
pub enum Domain {
    /// Keep the mail of a domain.
    Add {
        /// The domain.
        domain: String,
    },
    /// List the domains.
    List,
    /// Say who gets a domain's mail that nobody else gets, or where its new accounts live.
    #[command(group = clap::ArgGroup::new("what").required(true))]
    Set {
        /// The domain.
        domain: String,
        /// Who gets it.
        #[arg(long, group = "what", value_name = "ADDRESS")]
        catch_all: Option<String>,
        /// Refuse it.
        #[arg(long, group = "what")]
        no_catch_all: bool,
        /// Its home site. Accounts that exist stay where they are.
        #[arg(long, group = "what")]
        site: Option<String>,
        /// None: accounts live where they are made.
        #[arg(long, group = "what")]
        no_site: bool,
    },
    /// Stop keeping a domain's mail. Refused while it has accounts or aliases.
    Remove {
        /// The domain.
        domain: String,
        /// Show what would be removed, and remove nothing.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
}

/// `everpost account VERB`
#[derive(Debug, Subcommand)]
pub enum Account {
    /// Add an account; its address is its login name.
    Add {
        /// The address.
        address: String,
        /// Where its password is.
        #[command(flatten)]
        password: Password,
        /// Octets it may keep; no limit where nothing is said.
        #[arg(long)]
        quota_bytes: Option<u64>,
        /// The site where its mailboxes are; that of the node that is asked, where nothing is said.
        #[arg(long)]
        site: Option<String>,
    },
    /// List the accounts.
    List,
    /// Set an account's password.
    Passwd {
        /// The address.
        address: String,
        /// Where its password is.
        #[command(flatten)]
        password: Password,
    },
    /// Set how much an account may keep. What it has stays, also where that is more.
    Quota {
        /// The address.
        address: String,
        /// Octets it may keep.
        #[arg(required_unless_present = "unlimited")]
        bytes: Option<u64>,
        /// Let it keep as much as there is room for.
        #[arg(long, conflicts_with = "bytes")]
        unlimited: bool,
    },
    /// Send an account's mail on to other addresses; replaces what was set before. Without `--to` and `--stop`: tell where it
    /// goes.
    Forward {
        /// The account's address.
        address: String,
        /// Where its mail goes. May be given several times.
        #[arg(long, value_name = "ADDRESS")]
        to: Vec<String>,
        /// The account gets it too.
        #[arg(long, requires = "to")]
        keep_copy: bool,
        /// Let its mail stay.
        #[arg(long, conflicts_with = "to")]
        stop: bool,
    },
    /// Have an account live at another site. Its mail goes there while it is used.
    #[command(group = clap::ArgGroup::new("where").required(true))]
    Move {
        /// The address.
        address: String,
        /// The site.
        #[arg(long, group = "where")]
        site: Option<String>,
        /// A mailbox group, of this site or another.
        #[arg(long, group = "where")]
        group: Option<u32>,
        /// Let it stay where it is.
        #[arg(long, group = "where")]
        stop: bool,
        /// Do not wait until it is done.
        #[arg(long)]
        no_wait: bool,
    },
    /// Remove an account with all its mail.
    Remove {
        /// The address.
        address: String,
        /// Also where its mailbox group does not answer: for a site that is lost for good, and has no mirror.
        #[arg(long)]
        force: bool,
        /// Whether it is done, or only shown.
        #[command(flatten)]
        consent: Consent,
    },
}

/// Where a password comes from: standard input, where nothing is said.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct Password {
    /// The password. Other users of this machine can see it while the command runs.
    #[arg(long)]
    pub password: Option<String>,
    /// A file whose first line is the password.
    #[arg(long)]
    pub password_file: Option<PathBuf>,
}

/// `everpost alias VERB`
#[derive(Debug, Subcommand)]
pub enum Alias {
    /// Send an address's mail to other addresses; replaces what was set before.
    Set {
        /// The alias.
        address: String,
        /// Where its mail goes.
        #[arg(required = true)]
        targets: Vec<String>,
    },
    /// List the aliases.
    List,
    /// Remove an alias.
    Remove {
        /// The alias.
        address: String,
        /// Show what would be removed, and remove nothing.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
}

/// `everpost list VERB`
#[derive(Debug, Subcommand)]
pub enum List {
    /// Add a list.
    Add {
        /// Its address.
        address: String,
        /// Who is told of members that cannot be reached: an address in a domain that is kept here.
        #[arg(long)]
        owner: String,
        /// Who may send to it.
        #[arg(long, value_enum, default_value_t = Posting::Members)]
        post: Posting,
        /// Who gets what is sent to it.
        members: Vec<String>,
    },
    /// Change a list's owner, or who may send to it.
    #[command(group = clap::ArgGroup::new("what").required(true).multiple(true))]
    Set {
        /// The list.
        address: String,
        /// Who is told of members that cannot be reached.
        #[arg(long, group = "what")]
        owner: Option<String>,
        /// Who may send to it.
        #[arg(long, value_enum, group = "what")]
        post: Option<Posting>,
    },
    /// Show who is on a list, or change it.
    Members {
        /// The list.
        address: String,
        /// Who comes. May be given several times.
        #[arg(long, value_name = "ADDRESS")]
        add: Vec<String>,
        /// Who goes. May be given several times.
        #[arg(long, value_name = "ADDRESS")]
        remove: Vec<String>,
    },
    /// List the lists.
    List,
    /// Remove a list.
    Remove {
        /// The list.
        address: String,
        /// Show what would be removed, and remove nothing.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
}

/// Who may send to a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Posting {
    /// Everybody.
    Anyone,
    /// Its members.
    Members,
    /// Everybody with an address in a domain that is kept here.
    Domains,
}

/// `everpost recover WHAT`
#[derive(Debug, Subcommand)]
pub enum Recover {
    /// Rebuild mailboxes as Maildir folders from the blobs and manifests of a stopped node.
    Mail {
        /// The node's data directory, with `blobs` and `manifest` in it.
        #[arg(long)]
        from_blobs: PathBuf,
        /// Where to write; it must not exist or be empty.
        #[arg(long)]
        to: PathBuf,
    },
}

/// Commands that the binary carries out itself.
#[derive(Debug)]
pub enum Local {
    /// `quickstart`
    Quickstart {
        /// The quickstart's directory.
        dir: PathBuf,
        /// What was asked for.
        options: Quickstart,
        /// Print JSON.
        json: bool,
    },
    /// `run`
    Run {
        /// The node's configuration.
        config: PathBuf,
    },
    /// `cluster init`
    ClusterInit {
        /// The node's configuration.
        config: PathBuf,
        /// The node's name.
        name: String,
        /// The site's name.
        site: String,
        /// How many mailbox groups the site has.
        mailbox_groups: u32,
    },
    /// `node join`
    NodeJoin {
        /// The token.
        token: String,
        /// The node's configuration.
        config: PathBuf,
    },
    /// `recover mail`
    RecoverMail {
        /// The node's data directory.
        from_blobs: PathBuf,
        /// Where to write.
        to: PathBuf,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_grammar_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_commands_of_the_documentation_parse() {
        for line in [
            "everpost quickstart --nodes 3 --detach",
            "everpost quickstart stop --dir x",
            "everpost quickstart start --dir x --node 2",
            "everpost status --json",
            "everpost account add a@b.example --password-file f",
            "everpost alias set info@b.example a@b.example c@b.example",
            "everpost alias remove info@b.example --dry-run",
            "everpost domain remove b.example --yes",
            "everpost domain set b.example --catch-all a@b.example",
            "everpost domain set b.example --no-catch-all",
            "everpost account forward a@b.example --to c@b.example --to d@e.example --keep-copy",
            "everpost account forward a@b.example --stop",
            "everpost account forward a@b.example --json",
            "everpost list add all@b.example --owner a@b.example --post domains c@b.example d@e.example",
            "everpost list set all@b.example --owner a@b.example --post anyone",
            "everpost list members all@b.example --add f@b.example --remove c@b.example",
            "everpost list members all@b.example",
            "everpost list remove all@b.example --yes",
            "everpost node join --token t --config c.toml",
            "everpost quickstart --sites 2",
            "everpost site add berlin --mailbox-groups 4",
            "everpost site token berlin node-4",
            "everpost site remove berlin --dry-run",
            "everpost site ping berlin --count 3",
            "everpost site drill --fail dsl --for 60s",
            "everpost uplink drain dsl --node 1 --for 2h",
            "everpost uplink drain dsl --node 1 --undo",
            "everpost node add node-4 --site berlin",
            "everpost account add a@b.example --site berlin",
            "everpost account move a@b.example --site berlin --no-wait",
            "everpost account move a@b.example --group 3",
            "everpost account move a@b.example --stop",
            "everpost node drain 2",
            "everpost node drain 2 --to 4 --no-wait",
            "everpost node drain 2 --undo",
            "everpost node replace 2 --with 4 --yes",
            "everpost node replace 2 --name mx9",
            "everpost node remove 2 --dry-run --json",
            "everpost group list",
            "everpost group move --group 3 --from 1 --to 4",
            "everpost group unpin --group 3",
            "everpost group recover --group 3 --dry-run",
            "everpost group recover --all --yes --json",
            "everpost cluster recover --dry-run",
            "everpost setting set replace_after 3600",
            "everpost setting clear replace_after",
            "everpost check --json",
            "everpost recover mail --from-blobs d --to out",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_ok(), "{line}");
        }
        for line in [
            "everpost quickstart --nodes 0",
            "everpost domain set b.example",
            "everpost domain set b.example --catch-all a@b.example --no-catch-all",
            "everpost account forward a@b.example --to c@b.example --stop",
            "everpost account forward a@b.example --keep-copy",
            "everpost account move a@b.example",
            "everpost site drill --fail dsl --for soon",
            "everpost uplink drain dsl",
            "everpost account move a@b.example --site berlin --stop",
            "everpost list set all@b.example",
            "everpost group recover",
            "everpost group recover --all --group 3",
            "everpost list add all@b.example --owner a@b.example --post nobody",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }
}
