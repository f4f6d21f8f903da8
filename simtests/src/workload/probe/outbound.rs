//! Outbound probes (I42): submit at a node, and see the outside server take the message before a deadline.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use oracle::availability::Place;
use oracle::history::Outcome;
use oracle::message::compose;
use tokio::time::{Instant, sleep, timeout};

use super::{Probes, RETRY_MIN};
use crate::book::Book;
use crate::client::Answer;
use crate::client::smtp::Smtp;
use crate::host::Host;
use crate::outside::{DOMAINS, Outside};
use crate::workload::submit::submission_header;
use crate::workload::{PASSWORD, SENDER, outcome_of};

impl Probes {
    /// Sends a message of so many bytes through each of these nodes at once, and fails if one misses its node's bound.
    pub(crate) async fn run_outbound(
        &self,
        bounds: &BTreeMap<u64, Duration>,
        size: usize,
        outside: &Outside,
    ) -> Result<(), String> {
        let hosts = &self.0.world.hosts;
        let probes = bounds
            .iter()
            .map(|(node, bound)| self.probe_outbound(&hosts[*node as usize - 1], *bound, size, outside));
        join_all(probes).await.into_iter().collect()
    }

    async fn probe_outbound(&self, host: &Host, bound: Duration, size: usize, outside: &Outside) -> Result<(), String> {
        let (begin, name) = (Instant::now(), format!("outbound probe at {}", host.name()));
        let mut last = "no answer".to_owned();
        let attempts = async {
            let recipient = loop {
                match self.submit(host, bound, size).await {
                    Ok(recipient) => break recipient,
                    Err(failure) => last = failure.to_string(),
                }
                sleep(RETRY_MIN).await;
            };
            last = format!("{recipient} was accepted after {:?}", begin.elapsed());
            while outside.answers().iter().all(|answer| answer.recipient != recipient) {
                sleep(RETRY_MIN).await;
            }
        };
        if timeout(bound, attempts).await.is_err() {
            return Err(format!("I42: the {name} has not left within {bound:?}: {last}"));
        }
        let what = format!("{name} in {:?}", begin.elapsed());
        self.0.trace.note("prober", "done", &what, &[]);
        self.0.world.book.count("probe.outbound");
        Ok(())
    }

    /// Returns the recipient of an accepted message. I20 judges it like any other at the end.
    async fn submit(&self, host: &Host, bound: Duration, size: usize) -> Answer<String> {
        let mut smtp = Smtp::log_in(host.address(), SENDER, PASSWORD).await?;
        smtp.set_reply_timeout(bound);
        let token = self.0.log.borrow_mut().issue((0, Place::Nowhere));
        // A domain for each node, so that some attempts find an open connection from the round before.
        let recipient = format!("probe-{}@{}{DOMAINS}", token.0, host.name());
        let message = [submission_header(token).into_bytes(), compose(token, size)].concat();
        let book = &self.0.world.book;
        book.judge(|judge| judge.outbound.begin(Book::now(), &recipient, Some(token)));
        let replies = smtp.deliver(SENDER, std::slice::from_ref(&recipient), &message).await;
        let result = replies.and_then(|replies| replies.into_iter().try_for_each(|reply| reply.map(drop)));
        let outcome = result.as_ref().map_or_else(outcome_of, |()| Outcome::Later);
        book.judge(|judge| judge.outbound.end(&recipient, outcome));
        result.map(|()| recipient)
    }
}
