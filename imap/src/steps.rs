//! Pacing of commands that change many messages, one op of [`IMAP_STEP_MESSAGES_MAX`] messages after the other.
//!
//! Other ops of the group run between two steps. The command as a whole is not atomic.
//!
//! [`IMAP_STEP_MESSAGES_MAX`]: core_types::limits::IMAP_STEP_MESSAGES_MAX

use std::time::Duration;

use imap_proto::Status;
use tokio::time::Instant;

use crate::client::Client;
use crate::errors::End;

/// The steps of one command.
#[derive(Default)]
pub(crate) struct Steps {
    /// When the first step began, or the client last got a progress line.
    reported: Option<Instant>,
}

impl Steps {
    /// Call before each step. From the second on it lets other tasks run, ends the session at shutdown, and keeps the
    /// client from timing out.
    pub(crate) async fn next(&mut self, client: &mut Client) -> Result<(), End> {
        let Some(reported) = self.reported else {
            self.reported = Some(Instant::now());
            return Ok(());
        };
        client.yield_now().await?;
        if reported.elapsed() >= PROGRESS_INTERVAL {
            self.reported = Some(Instant::now());
            client
                .say(|encoder| encoder.untagged(Status::Ok, None, "Still working"))
                .await?;
            client.flush().await?;
        }
        Ok(())
    }
}

/// Well below the read timeouts of clients, which begin at 30 seconds.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
