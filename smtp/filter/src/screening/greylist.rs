//! Greylisting (RFC 6647): the first attempt of an unknown sender is deferred, and a retry makes it known.
//!
//! An attempt is the source, the sender's domain and the recipient. The source is the client's network, since a retry
//! often comes from a neighbour; if SPF passes it is the domain, whose servers may be in many networks. The sender's local
//! part is left out, because some senders change it with each attempt.

use std::sync::Arc;
use std::time::Duration;

use admin_types::senders::GREYLIST_DELAY;
use core_types::{Address, UnixMillis};
use directory::Directory;
use dns::Dns;
use mailauth::{Authors, DnsVerifier, Request, Results, Scan, Verdict, Verifier as _};
use smtp_proto::{Enhanced, Reply};

use super::identity::{is_among, is_proven, network, proven_domains};
use super::large_senders::{Cache, Matcher};
use super::memo::Memo;
use super::reputation::Reputation;
use super::soft_state::{Kind, SoftState, id_of};
use super::{Client, Phase, Refusal};

/// The longest delay, far below the day for which a first attempt is remembered.
const DELAY_MAX: Duration = Duration::from_secs(3600);

pub(super) struct Greylist {
    directory: Directory,
    state: Arc<SoftState>,
    verifier: DnsVerifier,
    envelopes: Memo<Results>,
    loaded: Cache,
}

impl Greylist {
    pub(super) fn new(directory: Directory, state: Arc<SoftState>, dns: Arc<dyn Dns>) -> Self {
        Self {
            directory,
            state,
            verifier: DnsVerifier::new(dns),
            envelopes: Memo::new(),
            loaded: Cache::default(),
        }
    }

    pub(super) fn add_correspondent(&self, address: &Address) {
        self.state.note(Kind::Correspondent, address_id(address));
    }

    pub(super) async fn check(
        &self,
        client: &Client,
        to: &Address,
        large: &str,
        phase: Phase<'_>,
    ) -> Result<(), Refusal> {
        let domain = client.sender.as_ref().map_or("", |sender| sender.domain.as_str());
        let network = network(client.address, 24);
        if self.has_passed(&network, domain) || Reputation::of_client(&self.state, client.address).is_good() {
            return Ok(());
        }
        let Ok(delay) = self.directory.query(|reader| reader.setting(GREYLIST_DELAY.name)).await else {
            return Ok(());
        };
        let delay = GREYLIST_DELAY
            .duration(delay.as_deref())
            .unwrap_or_default()
            .min(DELAY_MAX);
        let Some(loaded) = self.loaded.current(&self.directory).await else {
            return Ok(());
        };
        if loaded.has_address(client.address) {
            return Ok(());
        }
        // The message may prove a known sender by DKIM. The null sender also verifies addresses, and sends no message then.
        if matches!(phase, Phase::Rcpt)
            && (domain.is_empty() || self.is_correspondent(client) || self.is_known(domain, large, &loaded))
        {
            return Ok(());
        }
        let results = match phase {
            Phase::Data(Some(results)) => results.clone(),
            _ => self.verify_envelope(client).await,
        };
        // For a bounce SPF checks the HELO name, which differs between the servers of a pool.
        let passes_spf = results.spf.verdict == Verdict::Pass && !results.spf.is_helo;
        let source = if passes_spf { &results.spf.domain } else { &network };
        if self.is_skipped(client, &results, large, &loaded) || self.has_passed(source, domain) {
            return Ok(());
        }
        let attempt = id_of(&[domain, &to.folded().to_string()]);
        // An attempt that cannot be remembered is accepted: its retry would not be recognised.
        let Some(first) = self.state.note_attempt(id_of(&[source]), attempt) else {
            return Ok(());
        };
        // A clock that was set back must not prolong the wait without end.
        let waited = Duration::from_millis(self.state.now().abs_diff(first));
        if waited < delay || waited.is_zero() {
            let seconds = delay.saturating_sub(waited).as_secs().max(1);
            let text = format!("Greylisted; try again in {seconds} seconds");
            return Err(Refusal {
                stage: "greylist",
                reply: Reply::with_text(451, Enhanced(4, 7, 1), text),
            });
        }
        for source in [source, &network] {
            self.state.note(Kind::Passed, id_of(&[source, domain]));
        }
        Ok(())
    }

    /// Whether the sender is on the automatic allow list. Each use renews the entry.
    fn has_passed(&self, source: &str, domain: &str) -> bool {
        let id = id_of(&[source, domain]);
        self.state.contains(Kind::Passed, id) && self.state.note(Kind::Passed, id).is_some()
    }

    /// Whether SPF or DKIM proves a sender that is known or large, or SPF passes for a large provider's server.
    /// A server on the loaded list needs only its confirmed name, as with postgrey.
    fn is_skipped(&self, client: &Client, results: &Results, large: &str, loaded: &Matcher) -> bool {
        let sender = client.sender.as_ref();
        let server = results.client_name.as_deref();
        proven_domains(results).any(|domain| self.is_known(domain, large, loaded))
            || server.is_some_and(|name| loaded.has_server(name))
            || (self.is_correspondent(client) && sender.is_some_and(|it| is_proven(results, it.domain.as_str())))
            || (results.spf.verdict == Verdict::Pass && server.is_some_and(|name| is_among(name, large)))
    }

    fn is_known(&self, domain: &str, large: &str, loaded: &Matcher) -> bool {
        is_among(domain, large) || loaded.has_domain(domain) || Reputation::of_domain(&self.state, domain).is_good()
    }

    fn is_correspondent(&self, client: &Client) -> bool {
        let id = client.sender.as_ref().map(address_id);
        id.is_some_and(|id| self.state.contains(Kind::Correspondent, id))
    }

    /// SPF and the client's name, which need no message.
    async fn verify_envelope(&self, client: &Client) -> Results {
        let sender = client.sender.as_ref().map(ToString::to_string).unwrap_or_default();
        let id = id_of(&[&client.address.to_string(), &client.hello, &sender]);
        if let Some(results) = self.envelopes.get(id) {
            return results;
        }
        let (authors, mut message) = (Authors::default(), Scan::default());
        message.finish();
        let request = Request {
            client: client.address,
            hello: &client.hello,
            sender: client.sender.as_ref(),
            authors: &authors,
            message: &message,
            enforce: false,
            now: UnixMillis(self.state.now()),
        };
        let results = self.verifier.verify(request).await;
        self.envelopes.insert(id, results.clone());
        results
    }
}

fn address_id(address: &Address) -> u64 {
    id_of(&[&address.folded().to_string()])
}
