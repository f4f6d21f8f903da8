//! Clients that submit mail for other domains; now and then one is an administrator who does not want to wait for the queue.

use oracle::history::{Outcome, Token};

use super::{Client, PASSWORD, SENDER, outcome_of};
use crate::book::Book;
use crate::client::admin::retry_queue;
use crate::client::smtp::Smtp;
use crate::client::{Answer, Failure};
use crate::outside::{DOMAINS, LATER, NOBODY};

/// Other domains to which mail goes.
const DOMAIN_COUNT: usize = 4;
/// Recipients of a message.
const RECIPIENTS_MAX: usize = 4;

/// The fields that the server would add at the header's end (RFC 6409 8). What follows the token must not change.
pub(super) fn submission_header(token: Token) -> String {
    format!(
        "Date: Thu, 1 Jan 2026 00:00:00 +0000\r\nMessage-ID: <{}@example.test>\r\n",
        token.0
    )
}

impl Client {
    pub(super) async fn submit_something(&mut self) -> (&'static str, Answer<()>) {
        if self.roams {
            self.move_on();
        }
        if self.chance(4) {
            return ("retry-queue", self.retry_queue().await);
        }
        ("submit", self.submit().await)
    }

    async fn retry_queue(&self) -> Answer<()> {
        let retried = retry_queue(self.world.hosts[self.node].address()).await?;
        self.book().add("op.queue-retried", retried as u64);
        Ok(())
    }

    async fn submit(&mut self) -> Answer<()> {
        let (token, body) = self.message();
        let bytes = [submission_header(token).as_bytes(), &body].concat();
        let node = self.world.hosts[self.node].address();
        let mut smtp = Smtp::log_in(node, SENDER, PASSWORD).await?;
        let to: Vec<String> = (0..=self.below(RECIPIENTS_MAX))
            .map(|place| self.stranger(token, place))
            .collect();
        self.book().judge(|judge| {
            to.iter()
                .for_each(|recipient| judge.outbound.begin(Book::now(), recipient, Some(token)));
        });
        let outcomes = match smtp.deliver(SENDER, &to, &bytes).await {
            Ok(outcomes) => outcomes,
            Err(failure) => vec![Err(failure); to.len()],
        };
        for (recipient, outcome) in to.iter().zip(&outcomes) {
            let ended = outcome.as_ref().map_or_else(outcome_of, |_| Outcome::Later);
            self.book().judge(|judge| judge.outbound.end(recipient, ended));
            self.book().count(match ended {
                Outcome::Ok | Outcome::Later => "op.submit",
                Outcome::Failed => "op.submit-refused",
                Outcome::Unknown => "unknown.submissions",
            });
        }
        outcomes
            .into_iter()
            .try_for_each(|outcome: Result<_, Failure>| outcome.map(drop))
    }

    /// An address that no other message goes to. Some are of nobody, and some are refused for as long as may be.
    fn stranger(&self, token: Token, place: usize) -> String {
        let ending = match self.below(15) {
            0..3 => NOBODY,
            3 => LATER,
            _ => "",
        };
        let domain = self.below(DOMAIN_COUNT);
        format!("m{}-{place}{ending}@d{domain}{DOMAINS}", token.0)
    }
}
