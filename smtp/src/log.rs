//! Log lines for logins and refusals. Filters such as fail2ban depend on their messages and fields.
//!
//! Text from clients is logged as string values, which the log's format quotes and escapes.

use std::net::IpAddr;

use directory::Account;
use smtp_proto::{Refused, Role};

pub(crate) fn logged_in(role: Role, peer: IpAddr, account: &Account) {
    let (protocol, client) = (protocol(role), peer.to_canonical());
    tracing::info!(protocol, %client, outcome = "ok", user = account.address.to_string(), "login");
}

pub(crate) fn refused(role: Role, peer: IpAddr, refused: &Refused) {
    let (protocol, client) = (protocol(role), peer.to_canonical());
    let Refused {
        command,
        user,
        sender,
        recipient,
        reply,
    } = refused;
    let (code, reply) = (reply.code, reply.to_string());
    if *command != "AUTH" {
        tracing::info!(protocol, %client, user, command, sender, recipient, code, reply, "refused");
        return;
    }
    let outcome = match code {
        535 if refused.reply.enhanced == Some(smtp_proto::Enhanced(5, 7, 13)) => "disabled",
        535 => "bad_credentials",
        421 => "throttled",
        454 => "unavailable",
        _ => "protocol_error",
    };
    tracing::info!(protocol, %client, outcome, user, code, reply, "login failed");
}

const fn protocol(role: Role) -> &'static str {
    match role {
        Role::Relay => "smtp",
        Role::Submission => "submission",
        Role::Lmtp => "lmtp",
    }
}
