//! Commands that call a node's admin API.

mod addresses;
mod drills;
mod islands;
mod matrix;
mod mirrors;
mod nodes;
mod queue;
mod recovery;
mod relocations;
mod routes;
mod sites;

use std::io::{BufRead, IsTerminal, Write};
use std::time::Duration;

use admin_api::{self as api, Endpoint, endpoints};

use crate::cli::{Account, Alias, Cli, Cluster, Command, Domain, Local, Node, Password, Recover, Uplink};
use crate::client::Client;
use crate::output::{self, octets};
use crate::{Exit, Failure};

pub(crate) async fn run(cli: Cli) -> Result<Option<Local>, Failure> {
    let Cli { json, dir, command } = cli;
    let local = match command {
        Command::Quickstart(options) => Local::Quickstart { dir, options, json },
        Command::Run { config } => Local::Run { config },
        Command::Cluster(Cluster::Init {
            config,
            name,
            site,
            mailbox_groups,
        }) => Local::ClusterInit {
            config,
            name,
            site,
            mailbox_groups,
        },
        Command::Node(Node::Join { token, config }) => Local::NodeJoin { token, config },
        Command::Recover(Recover::Mail { from_blobs, to }) => Local::RecoverMail { from_blobs, to },
        command => {
            let ask = Session {
                client: Client::find(&dir).await?,
                json,
            };
            ask.carry_out(command).await?;
            return Ok(None);
        }
    };
    Ok(Some(local))
}

/// What can be removed by its name.
trait Removable: serde::de::DeserializeOwned + serde::Serialize {
    /// What people call it.
    const KIND: &'static str;
    /// Lists all of them.
    const LIST: Endpoint<(), (), Vec<Self>>;
    /// Removes one by its name.
    const REMOVE: Endpoint<str, (), ()>;

    /// Without regard to case, this is what it is found by; to confirm, it has to be typed as it is.
    fn name(&self) -> &str;

    /// What will happen, for people.
    fn plan(&self) -> String;
}

impl Removable for api::Domain {
    const KIND: &'static str = "domain";
    const LIST: Endpoint<(), (), Vec<Self>> = endpoints::DOMAINS;
    const REMOVE: Endpoint<str, (), ()> = endpoints::REMOVE_DOMAIN;

    fn name(&self) -> &str {
        &self.domain
    }

    fn plan(&self) -> String {
        let domain = &self.domain;
        match self.addresses {
            0 => format!("domain {domain} will be removed; mail to it will be rejected"),
            count => format!(
                "domain {domain} has {count} accounts, aliases and lists: remove them before removing the domain"
            ),
        }
    }
}

impl Removable for api::Account {
    const KIND: &'static str = "account";
    const LIST: Endpoint<(), (), Vec<Self>> = endpoints::ACCOUNTS;
    const REMOVE: Endpoint<str, (), ()> = endpoints::REMOVE_ACCOUNT;

    fn name(&self) -> &str {
        &self.address
    }

    fn plan(&self) -> String {
        format!(
            "account {} with {} messages ({}) will be removed; its messages are kept for 30 days before they are deleted",
            self.address,
            self.messages,
            octets(self.used_bytes)
        )
    }
}

impl Removable for api::Alias {
    const KIND: &'static str = "alias";
    const LIST: Endpoint<(), (), Vec<Self>> = endpoints::ALIASES;
    const REMOVE: Endpoint<str, (), ()> = endpoints::REMOVE_ALIAS;

    fn name(&self) -> &str {
        &self.address
    }

    fn plan(&self) -> String {
        let targets = self.targets.join(", ");
        format!(
            "alias {} will be removed; its mail will no longer go to {targets}",
            self.address
        )
    }
}

struct Session {
    client: Client,
    json: bool,
}

impl Session {
    async fn carry_out(&self, command: Command) -> Result<(), Failure> {
        match command {
            Command::Status { wan: false } => self.status().await,
            Command::Status { wan: true } => self.ways().await,
            Command::Uplink(Uplink::List) => self.uplinks().await,
            Command::Uplink(Uplink::Test { domain }) => self.test_uplinks(&domain).await,
            Command::Uplink(Uplink::Drain {
                uplink,
                node,
                time,
                undo,
                force,
            }) => {
                let time = if undo { Duration::ZERO } else { time };
                self.drain_uplink(node, &uplink, time, force).await
            }
            Command::Site(command) => self.site(command).await,
            Command::Mirror(command) => self.mirror(command).await,
            Command::Node(Node::Add { name, site }) => self.add_node(name, site).await,
            Command::Node(Node::List) => self.nodes().await,
            Command::Node(Node::Drain {
                node,
                undo,
                to,
                force,
                no_wait,
                consent,
            }) => self.drain(node, undo, to, force, no_wait, consent).await,
            Command::Node(Node::Replace {
                node,
                with,
                name,
                force,
                consent,
            }) => self.replace(node, with, name, force, consent).await,
            Command::Node(Node::Remove { node, force, consent }) => self.remove_node(node, force, consent).await,
            Command::Cluster(Cluster::Recover { consent }) => self.recover(None, consent).await,
            Command::Group(command) => self.group(command).await,
            Command::Setting(command) => self.setting(command).await,
            Command::Check => self.check().await,
            Command::Domain(command) => self.domain(command).await,
            Command::Account(command) => self.account(command).await,
            Command::Alias(command) => self.alias(command).await,
            Command::List(command) => self.list(command).await,
            Command::Queue(command) => self.queue(command).await,
            Command::Route(command) => self.route(command).await,
            // The others were handed on before a node was looked for.
            _ => Err(Failure::new(Exit::Usage, "this command does not contact a node")),
        }
    }

    async fn status(&self) -> Result<(), Failure> {
        let status = self.client.call(endpoints::STATUS).await?;
        if self.json {
            return output::json(&status);
        }
        output::line(&format!(
            "everpost {}: {} (node {}, cluster {})",
            status.version,
            word(status.health),
            status.node,
            status.cluster.get(..8).unwrap_or(&status.cluster)
        ));
        for check in &status.checks {
            output::line(&format!(
                "  {} {}: {} {}",
                word(check.severity),
                check.code,
                check.message,
                check.advice
            ));
        }
        output::line("");
        self.print_nodes(&status.nodes);
        output::line("");
        let group = |group: &api::GroupStatus| {
            vec![
                if group.group == 0 {
                    "directory".to_owned()
                } else {
                    group.group.to_string()
                },
                group.role.clone(),
                group.leader.map_or_else(|| "-".to_owned(), |leader| leader.to_string()),
                group.term.to_string(),
                group.applied.to_string(),
                numbers(&group.voters),
                group
                    .lag
                    .iter()
                    .map(|(node, lag)| format!("{node}:{lag}"))
                    .collect::<Vec<_>>()
                    .join(" "),
                group.digest.get(..8).unwrap_or_default().to_owned(),
            ]
        };
        output::table(
            &[
                "GROUP",
                "ROLE HERE",
                "LEADER",
                "TERM",
                "APPLIED",
                "VOTERS",
                "LAG",
                "DIGEST",
            ],
            &status.groups.iter().map(group).collect::<Vec<_>>(),
            "no groups",
        );
        for line in islands::lines(&status.groups, recovery::now()) {
            output::line(&line);
        }
        output::line("");
        output::line(&format!(
            "blobs {} ({}), under-replicated {}, corrupt {}, journal {}; index {}; disk free {}",
            status.blobs.count,
            octets(status.blobs.bytes),
            status.blobs.under_replicated,
            status.blobs.corrupt,
            status.blobs.journal_backlog,
            octets(status.disk.index_bytes),
            octets(status.disk.free_bytes),
        ));
        output::line(&queue::in_short(&status));
        Ok(())
    }

    async fn nodes(&self) -> Result<(), Failure> {
        let status = self.client.call(endpoints::STATUS).await?;
        if self.json {
            return output::json(&status.nodes);
        }
        self.print_nodes(&status.nodes);
        Ok(())
    }

    fn print_nodes(&self, nodes: &[api::NodeStatus]) {
        let node = |node: &api::NodeStatus| {
            let rtt = node
                .rtt_micros
                .map_or_else(String::new, |micros| format!("{:.1} ms", micros as f64 / 1000.0));
            vec![
                node.node.to_string(),
                node.name.clone(),
                node.site.clone(),
                node.address.clone(),
                node.state.clone(),
                node.duty.clone(),
                rtt,
            ]
        };
        output::table(
            &["NODE", "NAME", "SITE", "ADDRESS", "STATE", "DUTY", "RTT"],
            &nodes.iter().map(node).collect::<Vec<_>>(),
            "no nodes",
        );
    }

    async fn add_node(&self, name: String, site: Option<String>) -> Result<(), Failure> {
        let token = self
            .client
            .send(endpoints::ADD_NODE, &api::NewNode { name, site })
            .await?;
        if self.json {
            return output::json(&token);
        }
        output::note(&format!(
            "The token is valid once, for {} minutes. On the new machine: everpost node join --config FILE --token ...",
            token.valid_seconds / 60
        ));
        output::line(&token.token);
        Ok(())
    }

    async fn domain(&self, command: Domain) -> Result<(), Failure> {
        match command {
            Domain::Add { domain } => {
                let request = api::NewDomain { domain };
                let done = format!("domain {} added", request.domain);
                self.change(endpoints::ADD_DOMAIN, &request, &done).await?;
                let postmaster_missing = api::HealthCode::PostmasterMissing.entry().code;
                // The domain is there: that the hint cannot be given is no failure.
                if let Ok(status) = self.client.call(endpoints::STATUS).await
                    && let Some(check) = status.checks.iter().find(|check| check.code == postmaster_missing)
                {
                    output::note(&format!("{} {}", check.message, check.advice));
                }
                Ok(())
            }
            Domain::Set {
                domain, site, no_site, ..
            } if no_site || site.is_some() => {
                let place = site.as_ref().map_or_else(
                    || "at the site where they are created".to_owned(),
                    |site| format!("at site {site}"),
                );
                let done = format!("new accounts of {domain} are stored {place}");
                self.change(endpoints::SET_DOMAIN_SITE.at(&domain), &api::DomainHome { site }, &done)
                    .await
            }
            // The grammar asks for one of them.
            Domain::Set { domain, catch_all, .. } => self.set_catch_all(&domain, catch_all).await,
            Domain::Remove { domain, dry_run, yes } => self.remove::<api::Domain>(&domain, dry_run, yes).await,
            Domain::List => {
                let domains = self.client.call(endpoints::DOMAINS).await?;
                if self.json {
                    return output::json(&domains);
                }
                let rows: Vec<_> = domains
                    .iter()
                    .map(|row| {
                        let catch_all = row.catch_all.clone().unwrap_or_else(|| "-".to_owned());
                        let site = row.site.clone().unwrap_or_else(|| "-".to_owned());
                        vec![row.domain.clone(), row.addresses.to_string(), catch_all, site]
                    })
                    .collect();
                output::table(
                    &["DOMAIN", "ADDRESSES", "CATCH-ALL", "SITE"],
                    &rows,
                    "no domains: add one with `everpost domain add`",
                );
                Ok(())
            }
        }
    }

    async fn account(&self, command: Account) -> Result<(), Failure> {
        match command {
            Account::Add {
                address,
                password,
                quota_bytes,
                site,
            } => {
                let password = read_password(password)?;
                let done = format!("account {address} added");
                let request = api::NewAccount {
                    address,
                    password,
                    quota_bytes,
                    site,
                };
                self.change(endpoints::ADD_ACCOUNT, &request, &done).await
            }
            Account::Passwd { address, password } => {
                let request = api::NewPassword {
                    password: read_password(password)?,
                };
                self.change(
                    endpoints::SET_PASSWORD.at(&address),
                    &request,
                    &format!("password of {address} set"),
                )
                .await
            }
            // The grammar asks for a number, or for none.
            Account::Quota { address, bytes, .. } => {
                let done = match bytes {
                    Some(bytes) => format!("quota of {address} set to {}", octets(bytes)),
                    None => format!("{address} has no quota"),
                };
                let request = api::NewQuota { quota_bytes: bytes };
                self.change(endpoints::SET_QUOTA.at(&address), &request, &done).await
            }
            Account::Forward {
                address,
                to,
                keep_copy,
                stop,
            } => self.forward(&address, to, keep_copy, stop).await,
            Account::Move {
                address,
                site,
                group,
                stop,
                no_wait,
            } => match stop {
                true => self.stay(&address, no_wait).await,
                false => {
                    self.relocate(&address, api::NewRelocation { site, group }, no_wait)
                        .await
                }
            },
            Account::Remove {
                address,
                force,
                consent,
            } => match force {
                true => self.abandon_account(&address, consent).await,
                false => {
                    self.remove::<api::Account>(&address, consent.dry_run, consent.yes)
                        .await
                }
            },
            Account::List => {
                let accounts = self.client.call(endpoints::ACCOUNTS).await?;
                if self.json {
                    return output::json(&accounts);
                }
                let row = |row: &api::Account| {
                    vec![
                        row.address.clone(),
                        row.messages.to_string(),
                        octets(row.used_bytes),
                        row.quota_bytes.map_or_else(|| "-".to_owned(), octets),
                        row.site.clone(),
                        row.group.to_string(),
                        row.state.clone(),
                    ]
                };
                let rows: Vec<_> = accounts.iter().map(row).collect();
                let empty = "no accounts: add one with `everpost account add`";
                output::table(
                    &["ADDRESS", "MESSAGES", "USED", "QUOTA", "SITE", "GROUP", "STATE"],
                    &rows,
                    empty,
                );
                Ok(())
            }
        }
    }

    /// Shows what will go, asks, and removes it.
    async fn remove<T: Removable>(&self, name: &str, dry_run: bool, yes: bool) -> Result<(), Failure> {
        let rows = self.client.call(T::LIST).await?;
        let row = rows
            .iter()
            .find(|row| row.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| Failure::new(Exit::NoSuchObject, format!("there is no {} {name}", T::KIND)))?;
        let (name, plan) = (row.name(), row.plan());
        if dry_run && self.json {
            return output::json(&serde_json::json!({ "would_remove": row, "plan": plan }));
        }
        output::note(&plan);
        if dry_run {
            return Ok(());
        }
        if !yes && !confirmed(&format!("Type {name} to continue: "), name)? {
            return Err(Failure::new(Exit::NotAllowed, "nothing was removed"));
        }
        let done = format!("{} {name} removed", T::KIND);
        self.change(T::REMOVE.at(name), &(), &done).await
    }

    async fn alias(&self, command: Alias) -> Result<(), Failure> {
        match command {
            Alias::Set { address, targets } => {
                let done = format!("alias {address} set");
                self.change(endpoints::SET_ALIAS, &api::Alias { address, targets }, &done)
                    .await
            }
            Alias::Remove { address, dry_run, yes } => self.remove::<api::Alias>(&address, dry_run, yes).await,
            Alias::List => {
                let aliases = self.client.call(endpoints::ALIASES).await?;
                if self.json {
                    return output::json(&aliases);
                }
                let rows: Vec<_> = aliases
                    .iter()
                    .map(|row| vec![row.address.clone(), row.targets.join(", ")])
                    .collect();
                output::table(&["ALIAS", "TARGETS"], &rows, "no aliases");
                Ok(())
            }
        }
    }

    async fn change<Q: serde::Serialize>(
        &self,
        endpoint: Endpoint<(), Q, ()>,
        request: &Q,
        done: &str,
    ) -> Result<(), Failure> {
        self.client.send(endpoint, request).await?;
        if self.json {
            output::json(&serde_json::json!({ "done": true }))
        } else {
            output::line(done);
            Ok(())
        }
    }
}

fn word(health: api::Health) -> &'static str {
    match health {
        api::Health::Ok => "OK",
        api::Health::Warning => "WARNING",
        api::Health::Error => "ERROR",
    }
}

fn numbers(values: &[u64]) -> String {
    values.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn read_password(password: Password) -> Result<String, Failure> {
    let unreadable = |what: &str, error: std::io::Error| Failure::new(Exit::Usage, format!("{what}: {error}"));
    let text = match (password.password, password.password_file) {
        (Some(password), _) => return Ok(password),
        (None, Some(path)) => {
            std::fs::read_to_string(&path).map_err(|error| unreadable(&path.display().to_string(), error))?
        }
        (None, None) => {
            if std::io::stdin().is_terminal() {
                prompt("Password (will be echoed): ");
            }
            let mut line = String::new();
            std::io::stdin()
                .lock()
                .read_line(&mut line)
                .map_err(|error| unreadable("standard input", error))?;
            line
        }
    };
    let first = text.lines().next().unwrap_or_default();
    if first.is_empty() {
        return Err(Failure::new(
            Exit::Usage,
            "the password is empty: give it on standard input or with --password-file",
        ));
    }
    Ok(first.to_owned())
}

fn confirmed(question: &str, wanted: &str) -> Result<bool, Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::new(
            Exit::Usage,
            "cannot ask for confirmation without a terminal: use --yes",
        ));
    }
    prompt(question);
    let mut line = String::new();
    std::io::stdin()
        .lock()
        .read_line(&mut line)
        .map_err(|error| Failure::new(Exit::Failed, error.to_string()))?;
    Ok(line.trim() == wanted)
}

fn prompt(text: &str) {
    let mut stderr = std::io::stderr().lock();
    let _ = stderr.write_all(text.as_bytes());
    let _ = stderr.flush();
}
