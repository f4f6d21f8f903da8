//! The push type of reminders. The account's schedule notes who has been told, so a new leader repeats none.

use super::feed::States;
use super::sender::{Attempt, Failure, PAUSE_MIN, Sender, Topic, longer, state_change};
use crate::{Error, account_id};

pub(super) const TYPE: &str = "everpost:Reminder";

impl Sender {
    /// Returns when the push service has dropped the subscription.
    pub(super) async fn push_reminders(&self) -> Result<(), Error> {
        let (mut watch, mut pause) = (self.mail.watch_records(), PAUSE_MIN);
        loop {
            if reminders::push::unpushed(&self.mail, &self.id).await?.is_none() {
                watch.changed().await;
                continue;
            }
            match self.uninterrupted(|sender, _| Box::pin(sender.push_reminder())).await? {
                Ok(()) => pause = PAUSE_MIN,
                Err(Failure::Gone) => return Ok(()),
                Err(Failure::Temporary(asked)) => pause = longer(pause, asked),
            }
            tokio::time::sleep(pause).await;
        }
    }

    async fn push_reminder(&self) -> Attempt {
        // The previous sender may just have pushed it.
        self.mail.sync().await?;
        let Some(id) = reminders::push::unpushed(&self.mail, &self.id).await? else {
            return Ok(Ok(()));
        };
        let json = state_change(&account_id(self.mail.account()), States::from([(TYPE, id.clone())]));
        let result = self.attempt(json, Topic::Reminder).await?;
        if result.is_ok() {
            reminders::push::note_pushed(&self.mail, &self.id, &id).await?;
        }
        Ok(result)
    }
}
