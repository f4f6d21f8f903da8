//! What the checks found: in the message as a whole, and for one target.

use std::sync::Arc;

use core_types::BlockingPool;
use mailstore::{Ingested, MailStore, StoreError};
use scanners::Verdict;
use spam::{ANALYSIS_BYTES_MAX, Analysis, Rule};
use tokio::sync::oneshot;

use crate::Source;
use crate::policy::{Action, SCORE_MAX};
use crate::screening::Listed;

/// The verdicts of all scanners together. Each text but the virus begins with a scanner's name.
#[derive(Debug, Default)]
pub(crate) struct Scanned {
    /// The highest score, and whose it is.
    pub(crate) score: Option<(f32, String)>,
    pub(crate) virus: Option<String>,
    /// The severest action that a scanner asks for.
    pub(crate) request: Option<(Action, String)>,
    /// Whether the message is refused for its size, which says nothing about its sender.
    pub(crate) is_too_large: bool,
    pub(crate) deferred: Option<String>,
    /// The scanners that failed without deferring.
    pub(crate) unscanned: Vec<String>,
}

impl Scanned {
    pub(crate) fn of(verdicts: Vec<(String, Verdict)>) -> Self {
        let mut all = Self::default();
        for (name, verdict) in verdicts {
            let request = |action, text: String| Some((action, format!("{name}: {text}")));
            match verdict {
                Verdict::Clean => {}
                Verdict::Score(score) if all.score.as_ref().is_some_and(|(known, _)| *known >= score) => {}
                Verdict::Score(score) => all.score = Some((score, name)),
                Verdict::Virus(virus) => all.virus = all.virus.or(Some(virus)),
                Verdict::Reject(text) => all.request = all.request.max(request(Action::Refuse, text)),
                Verdict::TooLarge => {
                    let text = "the message is too large to be scanned".to_owned();
                    all.request = all.request.max(request(Action::Refuse, text));
                    all.is_too_large = true;
                }
                Verdict::Discard(text) => all.request = all.request.max(request(Action::Discard, text)),
                Verdict::Hold(text) => all.request = all.request.max(request(Action::Hold, text)),
                Verdict::Defer(text) => all.deferred = Some(format!("{name}: {text}")),
                Verdict::Unscanned(text) => all.unscanned.push(format!("{name}: {text}")),
            }
        }
        all
    }
}

/// What all targets share.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The rules that matched; `None` if the built-in filter is off and no DNS list matched.
    pub(crate) rules: Option<Vec<Rule>>,
    pub(crate) is_gtube: bool,
    pub(crate) scanned: Scanned,
}

/// What differs between targets.
#[derive(Debug, Default)]
pub(crate) struct Particulars {
    pub(crate) classifier: Option<Rule>,
    pub(crate) listed: Option<Listed>,
    /// The attachment that the target's rules block.
    pub(crate) attachment: Option<String>,
}

impl Findings {
    /// The score, rounded as it is shown. A scanner looks at the same signs as the built-in rules, so the higher of the
    /// two scores counts, not their sum.
    pub(crate) fn score(&self, own: &Particulars) -> Option<f32> {
        if self.is_gtube {
            return Some(SCORE_MAX);
        }
        let sum = |rules: &Vec<Rule>| rules.iter().chain(&own.classifier).map(|rule| rule.score).sum::<f32>();
        let scanner = self.scanned.score.as_ref().map(|(score, _)| *score);
        let score = self
            .rules
            .as_ref()
            .map(sum)
            .into_iter()
            .chain(scanner)
            .reduce(f32::max)?;
        // Adding zero turns -0.0 into 0.0.
        Some((score.clamp(-SCORE_MAX, SCORE_MAX) * 10.0).round() / 10.0 + 0.0)
    }

    /// The rules behind the score, as `NAME=1.5`.
    pub(crate) fn explain(&self, own: &Particulars) -> Vec<String> {
        let rules = self.rules.iter().flatten().chain(&own.classifier);
        let rules = rules.filter(|rule| rule.name != GTUBE);
        let rules = rules.map(|rule| format!("{}={:.1}", rule.name, rule.score));
        let scanner = self.scanned.score.iter();
        let scanner = scanner.map(|(score, name)| format!("SCANNER({name})={score:.1}"));
        let gtube = self.is_gtube.then(|| format!("{GTUBE}={SCORE_MAX:.1}"));
        gtube
            .into_iter()
            .chain(rules)
            .chain(scanner)
            .take(RULES_SHOWN_MAX)
            .collect()
    }
}

/// Applies the content rules to the start of a message. Users report spam by attaching it, so attached messages do not
/// count against outbound mail.
pub(crate) async fn analyze(
    store: &MailStore,
    pool: &Arc<dyn BlockingPool>,
    message: &Ingested,
    source: Source,
) -> Result<Analysis, StoreError> {
    let bytes = store.open_ingested(message);
    let start = bytes.read_all(0..ANALYSIS_BYTES_MAX as u64).await?;
    let received = message.received_at();
    let is_small = start.len() <= IN_PLACE_BYTES_MAX;
    let work = move || {
        let whole = spam::analyze(&start, received);
        if source == Source::Outbound
            && !whole.is_gtube
            && let Some(own) = without_attached_messages(&start)
        {
            return spam::analyze(&own, received);
        }
        whole
    };
    if is_small {
        return Ok(work());
    }
    let (sender, receiver) = oneshot::channel();
    pool.execute(Box::new(move || drop(sender.send(work()))));
    let analysis = receiver.await;
    analysis.map_err(|_| StoreError::Internal("the analysis of the message was cancelled".to_owned()))
}

/// The message with each attached message emptied, or `None` if it has none.
fn without_attached_messages(raw: &[u8]) -> Option<Vec<u8>> {
    let mut scanner = mime::Scanner::new();
    scanner.feed(raw);
    let (mut own, mut from) = (Vec::new(), 0);
    for part in scanner.finish().parts.iter().skip(1) {
        let start = usize::try_from(part.body_start).ok()?;
        if part.kind == mime::Kind::Message && start >= from {
            own.extend_from_slice(raw.get(from..start)?);
            from = usize::try_from(part.end).ok()?;
        }
    }
    if from == 0 {
        return None;
    }
    own.extend_from_slice(raw.get(from..)?);
    Some(own)
}

const GTUBE: &str = "GTUBE";
/// Analysing this much costs less than two thread switches.
const IN_PLACE_BYTES_MAX: usize = 16 * 1024;
/// Rules in a header field or a log line.
const RULES_SHOWN_MAX: usize = 60;
