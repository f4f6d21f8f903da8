//! `everpost mirror`, and the removal of an account at a lost site.

use admin_api::{self as api, endpoints};
use admin_client::maintenance::{MIRROR_HEADINGS, mirror_rows, mirror_summary};
use admin_client::{Exit, Failure, output};

use super::Session;
use super::addresses::named;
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
                let meant = mirror_summary(&self.change_mirrors(&request).await?);
                self.tell(&format!(
                    "{meant} are mirrored at site {at}; `everpost mirror list` shows the progress"
                ))
            }
            Mirror::List => {
                let mirrors = self.client.call(endpoints::MIRRORS).await?;
                if self.json {
                    return output::json(&mirrors);
                }
                let (mut sites, mut checks) = (0, Vec::new());
                if mirrors.iter().any(|mirror| mirror.fail_over_seconds.is_some()) {
                    sites = self.client.call(endpoints::SITES).await?.len();
                    checks = self.client.call(endpoints::STATUS).await?.checks;
                }
                let rows = mirror_rows(&mirrors, |mirror| sites < 3 || lacks_witness(mirror, &checks));
                output::table(&MIRROR_HEADINGS, &rows, "no mirrors: `everpost mirror set --help`");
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
                let plan = format!("{} will be stored at their home site only", mirror_summary(&mirrors));
                if !self.confirm_plan(&plan, consent.into(), "remove")? {
                    return Ok(());
                }
                request.dry_run = false;
                self.change_mirrors(&request).await?;
                self.tell("the mirror is removed")
            }
        }
    }

    /// The mirrors that the groups which are meant have afterwards.
    async fn change_mirrors(&self, request: &api::MirrorChange) -> Result<Vec<api::Mirror>, Failure> {
        let groups = self.client.send(endpoints::CHANGE_MIRRORS, request).await?;
        let mut mirrors = self.client.call(endpoints::MIRRORS).await?;
        mirrors.retain(|mirror| groups.contains(&mirror.group));
        Ok(mirrors)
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
        if !self.confirm_plan(&plan, consent.into(), address)? {
            return Ok(());
        }
        self.change(
            endpoints::ABANDON_ACCOUNT.at(stored),
            &(),
            &format!("account {address} removed"),
        )
        .await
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

/// Whether a health check says that this mirror cannot fail over automatically.
fn lacks_witness(mirror: &api::Mirror, checks: &[api::Check]) -> bool {
    let sites = format!("to site {} from site {} ", mirror.at, mirror.site);
    let code = api::HealthCode::WitnessMissing.entry().code;
    checks
        .iter()
        .any(|check| check.code == code && check.message.contains(&sites))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_without_a_witness_takes_over_by_hand() {
        let mirror = serde_json::json!([{
            "group": 1, "site": "a", "at": "b", "failed_over": false, "accounts": 1, "state": "current",
            "late_nodes": [], "lacking": 0, "fail_over_seconds": 30,
        }]);
        let mirrors: Vec<api::Mirror> = serde_json::from_value(mirror).unwrap();
        for (sites, expected) in [
            ("to site b from site a", "by hand"),
            ("to site c from site a", "after 30 s"),
        ] {
            let checks = [api::HealthCode::WitnessMissing.check(format!("automatic failover {sites} is not possible"))];
            let row = mirror_rows(&mirrors, |mirror| lacks_witness(mirror, &checks)).concat();
            assert!(row.last().unwrap().starts_with(expected), "{row:?}");
        }
    }
}
