//! What someone who has stolen an account can leave behind, and its revocation.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A kind of access to an account, or of influence on its mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ExposureKind {
    /// App passwords and their tokens.
    AppPasswords,
    /// The password, which is replaced by one that nobody knows.
    Password,
    /// Logins by LDAP or single sign-on. The account is disabled, because only that system can revoke them.
    ExternalLogin,
    /// Web sessions, open connections, and applications' authorization codes and access tokens.
    Sessions,
    /// The authenticator app, security keys, passkeys and recovery codes.
    SecondFactors,
    /// The forwarding addresses.
    Forwarding,
    /// The active Sieve script, which is deactivated.
    Scripts,
    /// The vacation reply.
    Vacation,
    /// Rights on single mailboxes. Shares of the whole account stay, since no user can grant them.
    MailboxShares,
    /// Shares and feed links of calendars and address books.
    CollectionShares,
    /// Shares of folders of files, and links to files.
    FileShares,
    /// URLs with URLAUTH.
    MessageLinks,
    /// JMAP push subscriptions.
    PushSubscriptions,
    /// Sending identities with their Reply-To, Bcc and signatures, and the display name.
    Identities,
    /// Allowed and blocked senders.
    Senders,
    /// Stored logins at WebDAV servers.
    FileLogins,
    /// Messages and invitations that wait in the outbox, which are canceled.
    DelayedMail,
    /// Queued mail that the account has sent or forwarded, which is put on hold.
    QueuedMail,
}

impl ExposureKind {
    /// Every kind, in the order of revocation.
    pub const ALL: [Self; 18] = [
        Self::AppPasswords,
        Self::Password,
        Self::ExternalLogin,
        Self::Sessions,
        Self::SecondFactors,
        Self::Forwarding,
        Self::Scripts,
        Self::Vacation,
        Self::MailboxShares,
        Self::CollectionShares,
        Self::FileShares,
        Self::MessageLinks,
        Self::PushSubscriptions,
        Self::Identities,
        Self::Senders,
        Self::FileLogins,
        Self::DelayedMail,
        Self::QueuedMail,
    ];

    /// Its name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::AppPasswords => "app-passwords",
            Self::Password => "password",
            Self::ExternalLogin => "external-login",
            Self::Sessions => "sessions",
            Self::SecondFactors => "second-factors",
            Self::Forwarding => "forwarding",
            Self::Scripts => "scripts",
            Self::Vacation => "vacation",
            Self::MailboxShares => "mailbox-shares",
            Self::CollectionShares => "collection-shares",
            Self::FileShares => "file-shares",
            Self::MessageLinks => "message-links",
            Self::PushSubscriptions => "push-subscriptions",
            Self::Identities => "identities",
            Self::Senders => "senders",
            Self::FileLogins => "file-logins",
            Self::DelayedMail => "delayed-mail",
            Self::QueuedMail => "queued-mail",
        }
    }
}

/// For `endpoints::SECURE_ACCOUNT`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SecureAccount {
    /// Only list what there is.
    pub dry_run: bool,
    /// The kinds to leave as they are.
    pub keep: Vec<ExposureKind>,
}

/// What an account has, and what became of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Exposures {
    /// The account's address.
    pub address: String,
    /// One for each kind.
    pub exposures: Vec<Exposure>,
    /// Whether changes of the login hold only on the reachable nodes so far.
    pub awaits_quorum: bool,
}

/// What an account has of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Exposure {
    /// The kind.
    pub kind: ExposureKind,
    /// What became of it.
    pub state: ExposureState,
    /// The first 100 items, without secrets. Passwords, sessions and message links have none.
    pub items: Vec<String>,
    /// The number of further items.
    pub more: usize,
    /// Why it has failed.
    pub error: Option<String>,
}

/// What became of an [`Exposure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ExposureState {
    /// The account has nothing of this kind.
    Absent,
    /// A dry run has found it.
    Found,
    /// It stays, as requested.
    Kept,
    /// It is revoked.
    Revoked,
    /// It could not be listed or revoked completely. Repeat the request.
    Failed,
}
