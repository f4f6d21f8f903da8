//! `everpost classifier`: the models of the spam classifier.

use admin_api::classifier::{ModelChoice, Training};
use admin_api::endpoints;
use admin_client::output::{self, count, octets, visible};
use admin_client::{Exit, Failure};

use super::Session;
use crate::cli::{Classifier, Consent};

impl Session {
    pub(super) async fn classifier(&self, command: Classifier) -> Result<(), Failure> {
        match command {
            Classifier::Show { address } => self.show_model(ModelChoice { account: address }).await,
            Classifier::Train { address, shared } => {
                let account = address;
                self.train_model(Training { account, shared }).await
            }
            Classifier::Reset { address, consent, .. } => {
                self.reset_model(ModelChoice { account: address }, consent).await
            }
        }
    }

    async fn show_model(&self, choice: ModelChoice) -> Result<(), Failure> {
        let model = self.client.send(endpoints::CLASSIFIER, &choice).await?;
        if self.json {
            return output::json(&model);
        }
        let name = model.account.unwrap_or_else(|| "shared".to_owned());
        let row = vec![name, model.spam.to_string(), model.ham.to_string(), octets(model.bytes)];
        output::table(&["MODEL", "SPAM", "HAM", "SIZE"], &[row], "");
        if model.trusted == Some(false) {
            output::note(&format!(
                "not in use: {} of the 3 accounts that it needs have trained it; `everpost classifier train ADDRESS --shared` starts it",
                model.contributors.unwrap_or(0)
            ));
        }
        Ok(())
    }

    async fn train_model(&self, training: Training) -> Result<(), Failure> {
        let trained = self.client.send(endpoints::TRAIN_CLASSIFIER, &training).await?;
        if self.json {
            return output::json(&trained);
        }
        output::line(&format!(
            "learned {} as spam and {} as ham",
            count(trained.spam, "message"),
            trained.ham
        ));
        if trained.spam == 0 {
            output::note("Junk has no new spam to learn; unread mail that a filter put there does not count");
        }
        Ok(())
    }

    async fn reset_model(&self, choice: ModelChoice, consent: Consent) -> Result<(), Failure> {
        let model = match &choice.account {
            Some(address) => format!("the model of {}", visible(address)),
            None => "the shared model".to_owned(),
        };
        // A model that cannot be read can still be reset.
        let plan = match self.client.send(endpoints::CLASSIFIER, &choice).await {
            Ok(status) => format!("{model} will forget {}", count(status.spam + status.ham, "message")),
            Err(failure) if failure.exit == Exit::Failed => format!("{model} cannot be read and will be deleted"),
            Err(failure) => return Err(failure),
        };
        if consent.dry_run && self.json {
            return output::json(&serde_json::json!({ "plan": plan }));
        }
        output::note(&plan);
        if consent.dry_run {
            return Ok(());
        }
        output::confirm(consent.yes, "reset", "nothing was done")?;
        self.change(endpoints::RESET_CLASSIFIER, &choice, &format!("{model} was reset"))
            .await
    }
}
