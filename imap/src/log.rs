//! The log lines for logins, mailbox deletions and ACLs. Their fields are stable: fail2ban filters and audits use them.
//!
//! Text that a client chose is a string field, which the log quotes and escapes, and follows the fields to be trusted.

use std::net::IpAddr;

use core_types::MailboxName;
use core_types::limits::{DOMAIN_BYTES_MAX, LOCAL_PART_BYTES_MAX};
use directory::Account;
use state::rows::MailboxRow;

pub(crate) fn login(client: IpAddr, account: &Account) {
    let (client, user) = (client.to_canonical(), account.address.to_string());
    tracing::info!(protocol = "imap", %client, outcome = "ok", user, "login");
}

pub(crate) fn login_referred(client: IpAddr, account: &Account, server: &str) {
    let (client, user) = (client.to_canonical(), account.address.to_string());
    tracing::info!(protocol = "imap", %client, server, user, "login referred");
}

/// `name` is what the client sent; it is cut at the length of an address.
pub(crate) fn login_failed(client: IpAddr, name: &str, outcome: &'static str) {
    let client = client.to_canonical();
    let user: String = name.chars().take(LOCAL_PART_BYTES_MAX + 1 + DOMAIN_BYTES_MAX).collect();
    tracing::info!(protocol = "imap", %client, outcome, user, "login failed");
}

pub(crate) fn mailbox_deleted(client: IpAddr, account: &Account, row: &MailboxRow, outcome: &'static str) {
    let (client, user) = (client.to_canonical(), account.address.to_string());
    let (mailbox, messages) = (row.name.as_str(), row.message_count);
    tracing::info!(protocol = "imap", %client, outcome, user, mailbox, messages, "mailbox deleted");
}

pub(crate) fn acl_changed(client: IpAddr, account: &Account, name: &MailboxName, grantee: &str, rights: &str) {
    let (client, user, mailbox) = (client.to_canonical(), account.address.to_string(), name.as_str());
    // Letters may repeat without end.
    let rights: String = rights.chars().take(32).collect();
    tracing::info!(protocol = "imap", %client, user, grantee, rights, mailbox, "ACL changed");
}
