//! `account secure`: lists and revokes all that a thief can leave behind.

use admin_api::endpoints;
use admin_api::stolen::{ExposureKind, ExposureState, Exposures, SecureAccount};
use admin_client::output::{self, confirmed};
use admin_client::{Exit, Failure};

use super::Session;
use crate::cli::Consent;

impl Session {
    pub(super) async fn secure_account(&self, address: &str, keep: &[String], consent: Consent) -> Result<(), Failure> {
        let mut request = SecureAccount {
            dry_run: true,
            keep: ExposureKind::ALL.into(),
        };
        request
            .keep
            .retain(|kind| keep.iter().any(|name| name == kind.as_str()));
        if !consent.dry_run && !consent.yes {
            let plan = self
                .client
                .send(endpoints::SECURE_ACCOUNT.at(address), &request)
                .await?;
            table(&plan).iter().for_each(|line| output::note(line));
            if !confirmed(&format!("Type {address} to revoke all this: "), address)? {
                return Err(Failure::new(Exit::NotAllowed, "nothing was revoked"));
            }
        }
        request.dry_run = consent.dry_run;
        let result = self
            .client
            .send(endpoints::SECURE_ACCOUNT.at(address), &request)
            .await?;
        match self.json {
            true => output::json(&result)?,
            false => table(&result).iter().for_each(|line| output::line(line)),
        }
        advise(&result);
        let failed = result.exposures.iter().filter(|it| it.state == ExposureState::Failed);
        let failed = Vec::from_iter(failed.map(|it| it.kind.as_str())).join(", ");
        if failed.is_empty() {
            return Ok(());
        }
        let verb = if consent.dry_run { "listed" } else { "revoked" };
        // A message in the failure would add a second JSON document.
        output::note(&format!("not {verb}: {failed}; repeat the command later"));
        Err(Failure::new(Exit::TryAgain, ""))
    }
}

fn table(result: &Exposures) -> Vec<String> {
    let mut rows = Vec::new();
    for exposure in &result.exposures {
        let state = match exposure.state {
            ExposureState::Absent => "none",
            ExposureState::Found => "to revoke",
            ExposureState::Kept => "kept",
            ExposureState::Revoked => "revoked",
            ExposureState::Failed => "FAILED",
        };
        let more = (exposure.more > 0).then(|| format!("and {} more", exposure.more));
        let mut details = exposure
            .items
            .iter()
            .chain(&more)
            .chain(&exposure.error)
            .map(|text| output::visible(text));
        rows.push(vec![
            exposure.kind.as_str().to_owned(),
            state.to_owned(),
            details.next().unwrap_or_default(),
        ]);
        rows.extend(details.map(|text| vec![String::new(), String::new(), text]));
    }
    output::table_lines(&["KIND", "STATE", "DETAIL"], &rows)
}

/// Says what the administrator has to do next.
fn advise(result: &Exposures) {
    let address = output::visible(&result.address);
    for exposure in result.exposures.iter().filter(|it| it.state == ExposureState::Revoked) {
        output::note(&match exposure.kind {
            ExposureKind::Password => format!("give the user a new password: `everpost account passwd {address}`"),
            ExposureKind::ExternalLogin => format!(
                "the account is disabled: secure it in LDAP or at the identity provider, then run \
                 `everpost account enable {address}`"
            ),
            ExposureKind::Scripts => format!("the scripts are kept: see `everpost sieve list --account {address}`"),
            ExposureKind::QueuedMail => "its queued mail is on hold: use `everpost queue drop` or `release`".to_owned(),
            _ => continue,
        });
    }
    if result.awaits_quorum {
        output::note(
            "unreachable nodes lack these changes: repeat the command at each running site, and after the outage",
        );
    }
}
