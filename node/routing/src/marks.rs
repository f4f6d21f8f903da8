//! Connection marks for a floating address that several routers of one LAN forward to.
//!
//! The replies all have the same source address, so only the hardware address of the first packet tells the router.

use std::io;
use std::net::IpAddr;
use std::process::{Command, Stdio};

/// The nftables commands that replace the node's table. Without marks they delete it.
pub(crate) fn ruleset(id: u32, floating: &[IpAddr], marks: &[(String, u32)]) -> String {
    let table = format!("ip everpost{id}");
    let mut commands = vec![format!("add table {table}; delete table {table}")];
    if !floating.is_empty() && !marks.is_empty() {
        let address = format!(
            "{{ {} }}",
            Vec::from_iter(floating.iter().map(ToString::to_string)).join(", ")
        );
        commands.extend([
            format!("add table {table}"),
            format!("add chain {table} arrivals {{ type filter hook input priority mangle; }}"),
            format!("add chain {table} replies {{ type route hook output priority mangle; }}"),
        ]);
        for (mac, mark) in marks {
            commands.extend([
                format!("add rule {table} arrivals ip daddr {address} ether saddr {mac} ct mark 0 ct mark set {mark}"),
                format!("add rule {table} replies ct mark {mark} meta mark set {mark}"),
            ]);
        }
    }
    commands.join("; ")
}

/// Runs the commands as one transaction.
pub(crate) fn load(ruleset: &str) -> io::Result<()> {
    let output = Command::new("nft").arg(ruleset).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(errors.lines().next().unwrap_or("it failed")))
}
