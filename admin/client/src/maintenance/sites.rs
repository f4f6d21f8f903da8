//! Fails sites over and back, and removes them.

use std::time::Duration;

use admin_api::{self as api, MirrorState, endpoints};

use crate::output::{self, duration, numbers};
use crate::{Consent, Exit, Failure, Pending, Session};

impl Session {
    /// Fails a lost site over to its mirrors.
    pub fn fail_over<'a>(&'a self, site: &'a str, consent: Consent) -> Pending<'a, ()> {
        Box::pin(async move {
            let mut mirrors = self.client.call(endpoints::MIRRORS).await?;
            mirrors.retain(|mirror| mirror.site == site);
            if mirrors.is_empty() {
                return Err(Failure::new(
                    Exit::NoSuchObject,
                    format!("no group at site {site} has a mirror"),
                ));
            }
            if mirrors.iter().all(|mirror| mirror.state == MirrorState::Unknown) {
                return Err(Failure::new(
                    Exit::Unreachable,
                    "the mirror cannot be reached from here: run the command on a node of the mirror's site",
                ));
            }
            mirrors.retain(|mirror| {
                !matches!(
                    mirror.state,
                    MirrorState::Current | MirrorState::Behind | MirrorState::Copying
                )
            });
            if mirrors.is_empty() {
                return Err(Failure::new(
                    Exit::NotAllowed,
                    format!("site {site} is not gone: its mirror can still reach it"),
                ));
            }
            let remains = self.client.call(endpoints::REMAINS).await?;
            let is_directory_lost = remains.iter().any(|group| group.group == 0 && !group.has_majority);
            let mut plan = output::table_lines(&MIRROR_HEADINGS, &mirror_rows(&mirrors, |_| false));
            plan.push(format!(
                "These groups will continue from their mirrors. Changes that only site {site} has are merged when it \
             returns; queued outbound mail may be sent twice."
            ));
            if is_directory_lost {
                plan.push(
                    "The directory has no quorum from here and will first be recovered from this node. Do not \
                 continue if this site is the one that is cut off."
                        .to_owned(),
                );
            }
            if !self.confirm_plan(&plan.join("\n"), consent, site)? {
                return Ok(());
            }
            if is_directory_lost {
                self.client.call(endpoints::RECOVER_GROUP.at(&0)).await?;
            }
            let mut failed = None;
            for api::Mirror { group, at, .. } in &mirrors {
                match self.client.call(endpoints::FAIL_OVER.at(group)).await {
                    Ok(()) => output::note(&format!("group {group} is now served at site {at}")),
                    Err(failure) => failed = failed.or(Some(failure)),
                }
            }
            failed.map_or_else(
                || self.tell(&format!("{} have failed over", mirror_summary(&mirrors))),
                Err,
            )
        })
    }

    /// Returns the groups of a site to it, and waits for them.
    pub fn fail_back<'a>(&'a self, site: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            self.client.call(endpoints::FAIL_BACK.at(site)).await?;
            let home = self.site_named(site).await?.nodes;
            loop {
                let groups = self.client.call(endpoints::GROUPS).await?;
                let is_home =
                    |group: &&api::Group| group.leader.is_some() && group.voters.iter().all(|node| home.contains(node));
                let mut away = self.client.call(endpoints::MIRRORS).await?;
                away.retain(|mirror| {
                    mirror.site == site && !groups.iter().filter(is_home).any(|group| group.group == mirror.group)
                });
                if away.is_empty() {
                    return self.tell(&format!("site {site} has all its groups"));
                }
                output::note(&format!(
                    "{} are failing back; this continues in the background",
                    mirror_summary(&away)
                ));
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })
    }

    /// Removes a site with its nodes, once its queues are empty.
    pub fn remove_site<'a>(&'a self, name: &'a str, force: bool, consent: Consent) -> Pending<'a, ()> {
        Box::pin(async move {
            let site = self.site_named(name).await?;
            let (name, nodes) = (&site.name, numbers(&site.nodes));
            let plan = match (site.accounts, force) {
                (0, _) if site.nodes.is_empty() => format!("site {name} will be removed"),
                (0, false) => format!(
                    "site {name} will stop accepting mail and will be removed with nodes {nodes} and its mirrors once its \
                 queues are empty"
                ),
                (0, true) => format!(
                    "site {name} will be removed with nodes {nodes} and its mirrors: mail stored only there will be lost \
                 permanently"
                ),
                (accounts, _) => format!(
                    "{accounts} accounts are stored at site {name}: move or remove them before removing the site \
                 (`account remove --force`, if the site is lost)"
                ),
            };
            if !self.confirm_plan(&plan, consent, name)? {
                return Ok(());
            }
            let done = format!("site {name} removed");
            if site.nodes.is_empty() {
                return self.change(endpoints::REMOVE_SITE.at(name), &(), &done).await;
            }
            let request = api::CloseSite { force };
            let mut told = None;
            loop {
                match self.client.send(endpoints::CLOSE_SITE.at(name), &request).await {
                    Ok(closure) if closure.removed => return self.tell(&done),
                    Ok(closure) if told.as_ref() == Some(&closure) => {}
                    Ok(closure) => {
                        for reason in closure.waits.iter().chain(closure.would_lose.iter().filter(|_| !force)) {
                            output::note(&format!("waiting: {reason}"));
                        }
                        told = Some(closure);
                    }
                    Err(failure) => return Err(failure),
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })
    }

    async fn site_named(&self, name: &str) -> Result<api::Site, Failure> {
        let sites = self.client.call(endpoints::SITES).await?;
        let site = sites.into_iter().find(|site| site.name == name);
        site.ok_or_else(|| {
            Failure::new(
                Exit::NoSuchObject,
                format!("there is no site {name}: see `everpost site list`"),
            )
        })
    }
}

/// How many groups and accounts these mirrors hold.
#[must_use]
pub fn mirror_summary(mirrors: &[api::Mirror]) -> String {
    let accounts: u64 = mirrors.iter().map(|mirror| mirror.accounts).sum();
    format!("{} groups with {accounts} accounts", mirrors.len())
}

/// The rows of a table with [`MIRROR_HEADINGS`].
pub fn mirror_rows(mirrors: &[api::Mirror], lacks_witness: impl Fn(&api::Mirror) -> bool) -> Vec<Vec<String>> {
    let time = |seconds: u64| duration(seconds.saturating_mul(1000));
    let row = |mirror: &api::Mirror| {
        vec![
            mirror.group.to_string(),
            mirror.site.clone(),
            format!("{}{}", mirror.at, if mirror.failed_over { " (home)" } else { "" }),
            mirror.accounts.to_string(),
            mirror.state.to_string(),
            mirror.lag_seconds.map_or_else(|| "-".to_owned(), time),
            format!("{} messages", mirror.lacking),
            match mirror.fail_over_seconds {
                None => "by hand".to_owned(),
                Some(_) if lacks_witness(mirror) => "by hand (automatic failover needs a third site)".to_owned(),
                Some(seconds) => format!("after {}", time(seconds)),
            },
        ]
    };
    mirrors.iter().map(row).collect()
}

/// The headings of a table of mirrors.
pub const MIRROR_HEADINGS: [&str; 8] = [
    "GROUP",
    "SITE",
    "MIRROR",
    "ACCOUNTS",
    "STATE",
    "LAG",
    "LACKS",
    "TAKES OVER",
];

const POLL_INTERVAL: Duration = Duration::from_secs(2);
