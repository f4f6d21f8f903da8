//! `everpost mirror`, and `everpost site fail-over`, `fail-back` and `remove`.

use std::time::Duration;

use admin_api::{self as api, MirrorState, endpoints};
use admin_client::{Exit, Failure, output};
use serde_json::json;

use super::addresses::named;
use super::queue::duration;
use super::{Session, numbers};
use crate::cli::{Consent, Mirror, Whose};

impl Session {
    pub(super) async fn mirror(&self, command: Mirror) -> Result<(), Failure> {
        match command {
            Mirror::Set {
                whose,
                at,
                fail_over_after,
            } => {
                let request = api::MirrorChange {
                    at: Some(at.clone()),
                    fail_over_seconds: fail_over_after.map(|time| time.as_secs()),
                    ..change_of(whose)
                };
                let meant = summary(&self.change_mirrors(&request).await?);
                self.tell(&format!(
                    "{meant} are mirrored at site {at}; `everpost mirror list` shows the progress"
                ))
            }
            Mirror::List => {
                let mirrors = self.mirrors().await?;
                if self.json {
                    return output::json(&mirrors);
                }
                let (mut sites, mut checks) = (0, Vec::new());
                if mirrors.iter().any(|mirror| mirror.fail_over_seconds.is_some()) {
                    sites = self.client.call(endpoints::SITES).await?.len();
                    checks = self.client.call(endpoints::STATUS).await?.checks;
                }
                let rows = rows(&mirrors, |mirror| sites < 3 || lacks_witness(mirror, &checks));
                output::table(&HEADINGS, &rows, "no mirrors: `everpost mirror set --help`");
                Ok(())
            }
            Mirror::Remove { whose, force, consent } => {
                let mut request = api::MirrorChange {
                    remove: true,
                    force,
                    dry_run: true,
                    ..change_of(whose)
                };
                let mirrors = self.change_mirrors(&request).await?;
                if mirrors.is_empty() {
                    return Err(Failure::new(
                        Exit::NoSuchObject,
                        "there is no such mirror: see `everpost mirror list`",
                    ));
                }
                let plan = format!("{} will be stored at their home site only", summary(&mirrors));
                if !self.may_go_on(&plan, consent, "remove")? {
                    return Ok(());
                }
                request.dry_run = false;
                self.change_mirrors(&request).await?;
                self.tell("the mirror is removed")
            }
        }
    }

    async fn mirrors(&self) -> Result<Vec<api::Mirror>, Failure> {
        self.client.call(endpoints::MIRRORS).await
    }

    /// The mirrors that the groups which are meant have afterwards.
    async fn change_mirrors(&self, request: &api::MirrorChange) -> Result<Vec<api::Mirror>, Failure> {
        let groups = self.client.send(endpoints::CHANGE_MIRRORS, request).await?;
        let mut mirrors = self.mirrors().await?;
        mirrors.retain(|mirror| groups.contains(&mirror.group));
        Ok(mirrors)
    }

    pub(super) async fn fail_over(&self, site: &str, consent: Consent) -> Result<(), Failure> {
        let mut mirrors = self.mirrors().await?;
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
        let mut plan = output::table_lines(&HEADINGS, &rows(&mirrors, |_| false));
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
        if !self.may_go_on(&plan.join("\n"), consent, site)? {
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
        failed.map_or_else(|| self.tell(&format!("{} have failed over", summary(&mirrors))), Err)
    }

    pub(super) async fn fail_back(&self, site: &str) -> Result<(), Failure> {
        self.client.call(endpoints::FAIL_BACK.at(site)).await?;
        let home = self.site_named(site).await?.nodes;
        loop {
            let groups = self.client.call(endpoints::GROUPS).await?;
            let is_home =
                |group: &&api::Group| group.leader.is_some() && group.voters.iter().all(|node| home.contains(node));
            let mut away = self.mirrors().await?;
            away.retain(|mirror| {
                mirror.site == site && !groups.iter().filter(is_home).any(|group| group.group == mirror.group)
            });
            if away.is_empty() {
                return self.tell(&format!("site {site} has all its groups"));
            }
            output::note(&format!(
                "{} are failing back; this continues in the background",
                summary(&away)
            ));
            tokio::time::sleep(LOOK).await;
        }
    }

    pub(super) async fn remove_site(&self, name: &str, force: bool, consent: Consent) -> Result<(), Failure> {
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
        if !self.may_go_on(&plan, consent, name)? {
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
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Removes an account whose site may be lost.
    pub(super) async fn abandon_account(&self, address: &str, consent: Consent) -> Result<(), Failure> {
        let accounts = self.client.call(endpoints::ACCOUNTS).await?;
        let api::Account {
            address: stored, site, ..
        } = &named(accounts, address)?;
        let (address, references) = (&output::visible(stored), self.references_to(stored).await);
        let plan = format!(
            "account {address} will be removed even if site {site} is lost: its mail becomes permanently \
             inaccessible{references}"
        );
        if !self.may_go_on(&plan, consent, address)? {
            return Ok(());
        }
        self.change(
            endpoints::ABANDON_ACCOUNT.at(stored),
            &(),
            &format!("account {address} removed"),
        )
        .await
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

    /// Shows a plan; whether it is to be carried out.
    fn may_go_on(&self, plan: &str, consent: Consent, word: &str) -> Result<bool, Failure> {
        if consent.dry_run && self.json {
            return output::json(&json!({ "plan": plan })).map(|()| false);
        }
        output::note(plan);
        output::confirm(consent.dry_run || consent.yes, word, "nothing was done")?;
        Ok(!consent.dry_run)
    }
}

fn change_of(Whose { site, domain, account }: Whose) -> api::MirrorChange {
    api::MirrorChange {
        site,
        domain,
        account,
        ..api::MirrorChange::default()
    }
}

fn summary(mirrors: &[api::Mirror]) -> String {
    let accounts: u64 = mirrors.iter().map(|mirror| mirror.accounts).sum();
    format!("{} groups with {accounts} accounts", mirrors.len())
}

const HEADINGS: [&str; 8] = [
    "GROUP",
    "SITE",
    "MIRROR",
    "ACCOUNTS",
    "STATE",
    "LAG",
    "LACKS",
    "TAKES OVER",
];

/// Whether a health check says that this mirror cannot fail over automatically.
fn lacks_witness(mirror: &api::Mirror, checks: &[api::Check]) -> bool {
    let sites = format!("to site {} from site {} ", mirror.at, mirror.site);
    let code = api::HealthCode::WitnessMissing.entry().code;
    checks
        .iter()
        .any(|check| check.code == code && check.message.contains(&sites))
}

fn rows(mirrors: &[api::Mirror], lacks_witness: impl Fn(&api::Mirror) -> bool) -> Vec<Vec<String>> {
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

/// Between two looks.
const LOOK: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_without_a_witness_takes_over_by_hand() {
        let mirror = json!([{
            "group": 1, "site": "a", "at": "b", "failed_over": false, "accounts": 1, "state": "current",
            "late_nodes": [], "lacking": 0, "fail_over_seconds": 30,
        }]);
        let mirrors: Vec<api::Mirror> = serde_json::from_value(mirror).unwrap();
        for (sites, expected) in [
            ("to site b from site a", "by hand"),
            ("to site c from site a", "after 30 s"),
        ] {
            let checks = [api::HealthCode::WitnessMissing.check(format!("automatic failover {sites} is not possible"))];
            let row = rows(&mirrors, |mirror| lacks_witness(mirror, &checks)).concat();
            assert!(row.last().unwrap().starts_with(expected), "{row:?}");
        }
    }
}
