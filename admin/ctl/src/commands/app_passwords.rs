//! `everpost app-password`: generates, lists and revokes app passwords.

use admin_api::app_passwords::{AppPasswordNames, NewAppPassword};
use admin_api::endpoints;
use admin_api::login_policy::LoginProtocol;
use admin_api::values::{format_time, trim};
use admin_client::{Exit, Failure, output};

use super::Session;
use crate::cli::{AppPassword, Consent};

impl Session {
    pub(super) async fn app_password(&self, command: AppPassword) -> Result<(), Failure> {
        match command {
            AppPassword::Add {
                address,
                name,
                protocols,
            } => {
                let endpoint = endpoints::ADD_APP_PASSWORD.at(&address);
                let created = self.client.send(endpoint, &NewAppPassword { name, protocols }).await?;
                if self.json {
                    return output::json(&created);
                }
                output::line(&created.password);
                output::note("it cannot be shown again; the spaces are optional");
                Ok(())
            }
            AppPassword::List { address } => {
                let entries = self.client.call(endpoints::APP_PASSWORDS.at(&address)).await?;
                if self.json {
                    return output::json(&entries);
                }
                let rows = entries.into_iter().map(|entry| {
                    vec![
                        entry.name,
                        format_time(entry.created),
                        entry
                            .protocols
                            .as_deref()
                            .map_or_else(|| "all".to_owned(), LoginProtocol::list),
                    ]
                });
                output::table(
                    &["NAME", "CREATED", "PROTOCOLS"],
                    &Vec::from_iter(rows),
                    "no app passwords",
                );
                Ok(())
            }
            AppPassword::Revoke {
                address, name, consent, ..
            } => self.revoke_app_passwords(&address, name, consent).await,
        }
    }

    async fn revoke_app_passwords(&self, address: &str, name: Option<String>, consent: Consent) -> Result<(), Failure> {
        let entries = self.client.call(endpoints::APP_PASSWORDS.at(address)).await?;
        let mut names = Vec::from_iter(entries.into_iter().map(|entry| entry.name));
        if let Some(name) = name {
            names.retain(|own| own == trim(&name));
            if names.is_empty() {
                return Err(Failure::new(
                    Exit::NoSuchObject,
                    format!("{address} has no app password {name:?}"),
                ));
            }
        }
        let count = output::count(names.len() as u64, "app password");
        let plan = format!("{count} of {address} will be revoked");
        if consent.dry_run && self.json {
            return output::json(&serde_json::json!({ "would_remove": names, "plan": plan }));
        }
        output::note(&plan);
        if consent.dry_run {
            return Ok(());
        }
        output::confirm(consent.yes, "yes", "nothing was revoked")?;
        let endpoint = endpoints::REVOKE_APP_PASSWORDS.at(address);
        self.change(endpoint, &AppPasswordNames { names }, &format!("{count} revoked"))
            .await?;
        self.note_pending_login(address).await;
        Ok(())
    }
}
