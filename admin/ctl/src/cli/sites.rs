//! The grammar of `everpost site` and `everpost mirror`.

use std::time::Duration;

use clap::{Args, Subcommand};

use super::{Consent, time};

/// `everpost site VERB`
#[derive(Debug, Subcommand)]
pub enum Site {
    /// Add a site. It begins with its first node: `everpost site token`.
    Add {
        /// Its name.
        name: String,
        /// How many mailbox groups it has. It cannot be changed later.
        #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=256))]
        mailbox_groups: u32,
    },
    /// List the sites.
    List,
    /// Make a token with which one node may join a site; it is good for 15 minutes.
    Token {
        /// The site's name.
        site: String,
        /// The name that the node will have.
        node: String,
    },
    /// Ask each node of a site once a second, and tell how soon and by which uplinks it answers.
    Ping {
        /// The site's name.
        site: String,
        /// How often.
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=86_400))]
        count: u32,
    },
    /// Rehearse the failure of an uplink of this site: it is out of use for a while, and comes back by itself.
    Drill {
        /// The uplink's name.
        #[arg(long, value_name = "UPLINK")]
        fail: String,
        /// For how long, as 90s, 10m or 2h.
        #[arg(long = "for", value_name = "TIME", default_value = "60s", value_parser = time)]
        time: Duration,
        /// Do it although the site reaches the others by no other one.
        #[arg(long)]
        force: bool,
    },
    /// Seal what crosses sites with a new key. That happens by itself every 30 days, and when a node was removed.
    RotateKey,
    /// Have the mirrors of a site that is gone take over. What it did meanwhile is merged when it comes back.
    FailOver {
        /// The site that is gone.
        site: String,
        /// How it is gone about.
        #[command(flatten)]
        consent: Consent,
    },
    /// Give a site that is back its groups again. Mail programs notice nothing.
    FailBack {
        /// The site that is back.
        site: String,
    },
    /// Remove a site with its nodes, once its queues are empty. Refused while accounts live there.
    Remove {
        /// Its name.
        name: String,
        /// Do not wait for mail that may be there and nowhere else: for a site that is lost.
        #[arg(long)]
        force: bool,
        /// How it is gone about.
        #[command(flatten)]
        consent: Consent,
    },
}

/// `everpost mirror VERB`
#[derive(Debug, Subcommand)]
pub enum Mirror {
    /// Keep a copy of mailboxes at another site, or change when that takes over.
    Set {
        /// Which mailboxes.
        #[command(flatten)]
        whose: Whose,
        /// The site that keeps the copy.
        #[arg(long, value_name = "SITE")]
        at: String,
        /// Take over by itself when the home has been gone for so long, as 10m, and a third site agrees. Otherwise only by hand.
        #[arg(long, value_name = "TIME", value_parser = time)]
        fail_over_after: Option<Duration>,
    },
    /// List the mirrors, and how far behind each is.
    List,
    /// End a mirror, and remove its copy.
    Remove {
        /// Which mailboxes.
        #[command(flatten)]
        whose: Whose,
        /// Do it although nodes at home are away, or lack the bytes of messages.
        #[arg(long)]
        force: bool,
        /// How it is gone about.
        #[command(flatten)]
        consent: Consent,
    },
}

/// Which mailboxes are meant.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct Whose {
    /// All of this site.
    #[arg(long)]
    pub site: Option<String>,
    /// Those of this domain, and all others in their groups.
    #[arg(long)]
    pub domain: Option<String>,
    /// Those of this account, and all others in its group.
    #[arg(long, value_name = "ADDRESS")]
    pub account: Option<String>,
}
