//! The grammar of `uplink add`, `uplink remove` and `setup --uplink`.

use std::net::IpAddr;

use admin_api::values::trim;
use clap::{Args, FromArgMatches as _, Subcommand};

use super::Consent;

/// The `uplink` commands that change this machine's configuration.
#[derive(Debug, Subcommand)]
pub enum LocalUplink {
    /// Add an ISP line to the node on this machine, and restart the node.
    ///
    /// It edits the file given with `--config` (default: /etc/everpost/everpost.toml). If the node's first uplink is
    /// not the line of the default route, that line is added before it as `main`.
    Add {
        /// The line.
        #[command(flatten)]
        uplink: Box<NewUplink>,
        /// Show what would be added without changing anything.
        #[arg(long)]
        dry_run: bool,
        /// When the change takes effect.
        #[command(flatten)]
        restart: UplinkRestart,
    },
    /// Remove an ISP line from the node on this machine, and restart the node.
    Remove {
        /// The uplink's name.
        name: String,
        /// Confirmation options.
        #[command(flatten)]
        consent: Consent,
        /// When the change takes effect.
        #[command(flatten)]
        restart: UplinkRestart,
    },
}

/// When a change of uplinks takes effect.
#[derive(Clone, Copy, Debug, Args)]
pub struct UplinkRestart {
    /// Leave the node running. The change takes effect at its next start.
    #[arg(long)]
    pub no_restart: bool,
    /// Restart even if other nodes are down, so that mail may be interrupted.
    #[arg(long, conflicts_with = "no_restart")]
    pub force: bool,
}

/// An ISP line, as the administrator describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct NewUplink {
    /// A name for the line, such as dsl.
    pub name: String,
    /// The network device, whose address may change, or this machine's fixed address on the line's LAN.
    #[arg(value_name = "DEVICE|ADDRESS")]
    pub local: String,
    /// The line's router (default: found in the routes, or at the first or last address of the subnet).
    #[arg(long, value_name = "IP")]
    pub gateway: Option<IpAddr>,
    /// The DNS name of the line's public address, for sending and receiving mail directly.
    #[arg(long)]
    pub hostname: Option<String>,
    /// Where other sites reach this line: HOST:PORT, or :PORT if its public address changes.
    #[arg(long, value_name = "ADDRESS")]
    pub advertised: Option<String>,
    /// The local port for other sites (default: that of `--advertised`, or the first free one from 7440).
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// A resolver of this line, or `none`. May be repeated (default: the router, if it answers queries).
    #[arg(long, value_name = "ADDRESS")]
    pub dns: Vec<String>,
    /// A free address in the line's LAN that one running node holds. Let the router forward to it.
    #[arg(long, value_name = "IP")]
    pub floating: Option<std::net::Ipv4Addr>,
    /// Use the line only while no unmetered one works.
    #[arg(long)]
    pub metered: bool,
}

impl NewUplink {
    /// Parses `NAME=DEVICE,OPTION=VALUE,...`, whose options are those of `uplink add`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut parts = text.split(',').map(trim);
        let first = parts.next().and_then(|first| first.split_once('='));
        let (name, local) = first.ok_or("expected NAME=DEVICE or NAME=ADDRESS, such as mobile=usb0,metered")?;
        let options = parts.map(|option| format!("--{option}"));
        let arguments = options.chain(["--", trim(name), trim(local)].map(str::to_owned));
        let grammar = Self::augment_args(
            clap::Command::new("uplink")
                .no_binary_name(true)
                .disable_help_flag(true),
        );
        let parsed = grammar.try_get_matches_from(arguments);
        parsed
            .and_then(|matches| Self::from_arg_matches(&matches))
            .map_err(|error| {
                let text = error.to_string().replace("'--", "'");
                let cause = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
                format!("{cause}; `everpost uplink add --help` lists the options")
            })
    }
}
