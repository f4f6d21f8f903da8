//! The grammar of `everpost import` and `everpost export`.

use std::path::PathBuf;

use admin_api::jobs::parse_kind;
use admin_client::{ImportDelete, ImportTls, MboxDialect};
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser, ValueParser};
use clap::{Args, Subcommand};
use serde::de::DeserializeOwned;

use super::OAuthLogin;

/// `everpost import FORMAT`
#[derive(Debug, Subcommand)]
pub enum Import {
    /// Copy mail from another IMAP server, which is not changed.
    Imap {
        /// The accounts.
        #[command(flatten)]
        options: ImportOptions,
        /// The server.
        #[command(flatten)]
        server: Box<ImportServer>,
        /// Dovecot's pop3_uidl_format (default: %08Xu%08Xv if the server is Dovecot).
        #[arg(long, value_name = "FORMAT", conflicts_with = "pop3_server")]
        uidl_format: Option<String>,
    },
    /// Copy mail from a Maildir, with the UIDs and keywords that Dovecot or Courier keep in it.
    Maildir {
        /// The accounts.
        #[command(flatten)]
        options: ImportOptions,
        /// The Maildir.
        #[arg(required_unless_present = "list")]
        path: Option<PathBuf>,
        /// Dovecot's pop3_uidl_format (default: %08Xu%08Xv).
        #[arg(long, value_name = "FORMAT")]
        uidl_format: Option<String>,
    },
    /// Copy mail from an mbox file or a directory of them.
    Mbox {
        /// The accounts.
        #[command(flatten)]
        options: ImportOptions,
        /// The file or directory.
        #[arg(required_unless_present = "list")]
        path: Option<PathBuf>,
        /// The mailbox for a single file (default: INBOX), or the parent of a directory's mailboxes.
        #[arg(long)]
        mailbox: Option<String>,
        /// How the file protects lines that begin with "From " (default: detected).
        #[arg(long, value_parser = mode::<MboxDialect>(DIALECTS))]
        dialect: Option<MboxDialect>,
    },
}

/// What all imports have in common.
#[derive(Debug, Args)]
pub struct ImportOptions {
    /// The account that gets the mail. It must exist.
    #[arg(required_unless_present = "list")]
    pub account: Option<String>,
    /// A CSV file of accounts, with the columns `account` and `path`, or `account`, `user` and `password`.
    #[arg(long, value_name = "FILE", conflicts_with = "account")]
    pub list: Option<PathBuf>,
    /// Leave out this mailbox and those below it. Can be repeated.
    #[arg(long, value_name = "MAILBOX")]
    pub exclude: Vec<String>,
    /// What to do with copied mail that the source has deleted since.
    #[arg(long, default_value = "safe", value_parser = mode::<ImportDelete>(DELETE_MODES))]
    pub delete: ImportDelete,
    /// Clients still use the source: keep its UIDs even in mailboxes that get other mail here.
    #[arg(long)]
    pub before_cut_over: bool,
    /// Show what would be imported, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// The server that `import imap` reads.
#[derive(Debug, Args)]
pub struct ImportServer {
    /// The IMAP server.
    #[arg(long, value_name = "HOST[:PORT]")]
    pub server: String,
    /// How to encrypt the connection (default: starttls on ports 143 and 110, else implicit).
    #[arg(long, value_parser = mode::<ImportTls>(TLS_MODES))]
    pub tls: Option<ImportTls>,
    /// A PEM file with further authorities to trust, or with the server's own certificate.
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// The login name on that server (default: the account's address).
    #[arg(long, conflicts_with = "list")]
    pub user: Option<String>,
    /// Log in as this administrator, with its password, on behalf of each user.
    #[arg(long, value_name = "USER")]
    pub master_user: Option<String>,
    /// A file whose first line is the password, or the OAuth client secret (default: standard input).
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Ask this POP3 server for the UIDLs of the INBOX.
    #[arg(long, value_name = "HOST[:PORT]")]
    pub pop3_server: Option<String>,
    /// A login with OAuth.
    #[command(flatten)]
    pub oauth: OAuthLogin,
    /// Log in with XOAUTH2, by the JSON key of a Google service account with domain-wide delegation.
    #[arg(long, value_name = "FILE")]
    pub service_account_file: Option<PathBuf>,
}

/// `everpost export FORMAT`
#[derive(Debug, Subcommand)]
pub enum Export {
    /// Write a Maildir for each account, with keywords and UIDs in Dovecot's form.
    Maildir(ExportOptions),
    /// Write an mbox file for each mailbox, with flags, keywords and UIDs in Dovecot's form.
    Mbox {
        /// The accounts and the target.
        #[command(flatten)]
        options: ExportOptions,
        /// Use mboxrd for programs that ignore Content-Length. Only mboxcl2 has UIDs.
        #[arg(long, default_value = "mboxcl2", value_parser = mode::<MboxDialect>(DIALECTS))]
        dialect: MboxDialect,
    },
    /// Write the deleted and preserved mail of accounts under a legal hold as Maildirs, with old events and contacts.
    LegalHold(ExportOptions),
}

/// What all exports have in common.
#[derive(Debug, Args)]
pub struct ExportOptions {
    /// The account to export.
    #[arg(long, required_unless_present = "domain", conflicts_with = "domain")]
    pub account: Option<String>,
    /// Export all accounts of this domain.
    #[arg(long)]
    pub domain: Option<String>,
    /// The directory that gets a new directory for each account.
    #[arg(long, value_name = "DIRECTORY")]
    pub to: PathBuf,
}

const DELETE_MODES: Modes = [
    (
        "safe",
        "All, unless the source seems to have lost mail or to be another one",
    ),
    ("all", "Also those"),
    ("none", "None"),
];
pub(super) const TLS_MODES: Modes = [
    ("implicit", "TLS from the first byte"),
    ("starttls", "STARTTLS, which must succeed"),
    (
        "none",
        "No encryption: passwords and mail cross the network in the clear",
    ),
];
const DIALECTS: Modes = [
    ("mboxo", "`From ` becomes `>From `"),
    ("mboxrd", "`From ` and `>From ` each get one more `>`"),
    (
        "mboxcl2",
        "Lines are unchanged, and Content-Length gives the end of the message. Dovecot uses it",
    ),
];

/// The name and the help of each variant of an enum.
type Modes = [(&'static str, &'static str); 3];

pub(super) fn mode<T: DeserializeOwned + Clone + Send + Sync + 'static>(modes: Modes) -> ValueParser {
    let values = modes.map(|(name, help)| PossibleValue::new(name).help(help));
    ValueParser::new(PossibleValuesParser::new(values).try_map(|name| parse_kind::<T>(&name)))
}
