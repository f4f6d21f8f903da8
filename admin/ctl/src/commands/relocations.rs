//! `everpost account move`.

use std::time::{Duration, Instant};

use admin_api::{self as api, endpoints};
use admin_client::{Exit, Failure, output};

use super::Session;
use super::addresses::named;

impl Session {
    /// Has an account live elsewhere.
    pub(super) async fn relocate(&self, address: &str, to: api::NewRelocation, no_wait: bool) -> Result<(), Failure> {
        let place = match (&to.site, to.group) {
            (Some(site), _) => format!("at site {site}"),
            (None, group) => format!("in group {}", group.unwrap_or_default()),
        };
        let begun = self.client.send(endpoints::START_ACCOUNT_MOVE.at(address), &to).await;
        let was_there = begun.is_err();
        match begun {
            // Whoever asks again wants to know that it is done.
            Err(failure) if failure.exit == Exit::Exists => {}
            Err(failure) => return Err(failure),
            Ok(()) if no_wait => {
                return self.tell(&format!(
                    "account {address} is being moved; run the same command without --no-wait to wait for it"
                ));
            }
            Ok(()) => self.until(address, |moving| moving.state == "there").await?,
        }
        let home = self.home(address).await?;
        if to.site.is_some_and(|site| site != home.site) || to.group.is_some_and(|group| group != home.group) {
            let text = format!(
                "account {address} stays at site {}: the move was cancelled in the meantime",
                home.site
            );
            return Err(Failure::new(Exit::NotAllowed, text));
        }
        match was_there {
            true => self.tell_unchanged(&format!("account {address} is already stored {place}")),
            false => self.tell(&format!("account {address} is now stored {place}")),
        }
    }

    /// Has an account stay where it is.
    pub(super) async fn stay(&self, address: &str, no_wait: bool) -> Result<(), Failure> {
        let before = self.home(address).await?;
        self.client.call(endpoints::STOP_ACCOUNT_MOVE.at(address)).await?;
        if !no_wait {
            self.until(address, |moving| moving.state == "there").await?;
        }
        let home = self.home(address).await?;
        if home.group != before.group {
            let text = format!(
                "account {address} has already moved to site {}, group {}",
                home.site, home.group
            );
            return Err(Failure::new(Exit::NotAllowed, text));
        }
        self.tell(&format!("account {address} stays where it is"))
    }

    /// Where it lives.
    async fn home(&self, address: &str) -> Result<api::Account, Failure> {
        named(self.client.call(endpoints::ACCOUNTS).await?, address)
    }

    async fn relocation(&self, address: &str) -> Result<Option<api::Relocation>, Failure> {
        self.client.call(endpoints::ACCOUNT_MOVE.at(address)).await
    }

    /// Waits until the move is over, or so far, and shows how far it is.
    async fn until(&self, address: &str, is_enough: impl Fn(&api::Relocation) -> bool) -> Result<(), Failure> {
        let (mut told, mut heard) = (Instant::now(), Instant::now());
        loop {
            match self.relocation(address).await {
                Ok(None) => return Ok(()),
                Ok(Some(moving)) if is_enough(&moving) => return Ok(()),
                Ok(Some(moving)) => {
                    heard = Instant::now();
                    if told.elapsed() >= PROGRESS_EVERY {
                        told = Instant::now();
                        output::note(&format!(
                            "{} of {} messages copied",
                            moving.messages_there, moving.messages
                        ));
                    }
                }
                // The node that was asked may be waiting for others.
                Err(failure) if matches!(failure.exit, Exit::Unreachable | Exit::TryAgain) => {
                    if heard.elapsed() >= SILENCE_TIMEOUT {
                        return Err(failure);
                    }
                }
                Err(failure) => return Err(failure),
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}

/// Between two looks.
const LOOK: Duration = Duration::from_millis(300);
/// Between two words to whoever waits.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);
/// How long the cluster may not answer.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
