//! Rules for a sender that cannot be what it claims: its domain does not exist, or is ours and not authenticated.

use std::net::IpAddr;
use std::time::Duration;

use core_types::{Address, Domain};
use dns::{DnsError, RData, RecordType};
use mailauth::{Results, Verdict, is_private};
use spam::{Analysis, Rule, matching};

use super::identity::{is_proven, network, proven_domains};
use super::reputation::Reputation;
use super::soft_state::{Kind, id_of};
use super::{Client, Screening};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

impl Screening {
    /// Notes where a user of a domain submits mail from. The office's scanner has the same public address.
    pub fn record_submission(&self, client: IpAddr, domain: &Domain) {
        if !is_private(client) {
            self.state.note(Kind::Passed, office_id(client, domain));
        }
    }

    /// After DATA: the rules for the domains in MAIL FROM and From. A DNS failure counts for nothing.
    pub async fn check_origin(&self, client: &Client, results: &Results, analysis: &Analysis) -> Vec<Rule> {
        let mut verdicts = results
            .dkim
            .iter()
            .map(|it| it.verdict)
            .chain([results.spf.verdict, results.dmarc.verdict]);
        // Printers and scripts in the local network use internal names, and ours. Loopback may be a proxy.
        let is_internal = is_private(client.address) && !client.address.is_loopback();
        if is_internal || verdicts.any(|it| it == Verdict::TempError) {
            return Vec::new();
        }
        let author = analysis
            .author
            .as_deref()
            .and_then(|it| Address::parse(it).ok())
            .map(|it| it.domain);
        let envelope = client.sender.as_ref().map(|it| &it.domain);
        let envelope = envelope.filter(|it| results.spf.verdict == Verdict::None && Some(*it) != author.as_ref());
        let author = author.as_ref().filter(|_| results.dmarc.verdict != Verdict::Pass);
        let (mut is_forged, mut is_missing) = (false, false);
        for domain in author.into_iter().chain(envelope) {
            if domain.is_literal() || is_proven(results, domain.as_str()) {
                continue;
            }
            match self
                .store
                .directory()
                .query(|reader| reader.is_local_domain(domain))
                .await
            {
                Ok(true) => is_forged |= Some(domain) == author,
                // A bounce often comes from a host's internal name.
                Ok(false) if !is_missing && client.sender.is_some() => {
                    let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, self.dns.lookup(domain.as_str(), RecordType::MX));
                    is_missing = matches!(lookup.await, Ok(Err(DnsError::NoSuchName)));
                }
                _ => {}
            }
        }
        // A mailing list returns our users' posts with their own From.
        let is_post = results.dmarc.is_waived() || (analysis.is_list_mail && proven_domains(results).next().is_some());
        let is_forged = match author.filter(|_| is_forged && !is_post) {
            Some(domain) => !self.is_own_device(client.address, domain, analysis).await,
            None => false,
        };
        let rules = matching([
            ("SENDER_DOMAIN_MISSING", 2.5, is_missing),
            ("FROM_OWN_DOMAIN_FORGED", 4.5, is_forged),
            ("FRAUD_OWN_DOMAIN", 3.0, is_forged && analysis.has_request),
        ]);
        rules.collect()
    }

    /// Whether the client is probably a scanner, web form or service of the domain that its SPF record leaves out.
    async fn is_own_device(&self, client: IpAddr, domain: &Domain, analysis: &Analysis) -> bool {
        // A patient impostor can earn a reputation, or share a user's mobile network.
        let is_familiar = self.state.contains(Kind::Passed, office_id(client, domain))
            || Reputation::of_client(&self.state, client).is_good();
        if is_familiar && !analysis.has_request {
            return true;
        }
        let (client, www) = (client.to_canonical(), format!("www.{}", domain.as_str()));
        if client.is_loopback() {
            return false;
        }
        let (at_apex, at_www) = tokio::join!(
            self.has_address(domain.as_str(), client),
            self.has_address(&www, client)
        );
        at_apex || at_www
    }

    async fn has_address(&self, name: &str, address: IpAddr) -> bool {
        let kind = if address.is_ipv4() {
            RecordType::A
        } else {
            RecordType::AAAA
        };
        let found = tokio::time::timeout(LOOKUP_TIMEOUT, self.dns.lookup(name, kind)).await;
        matches!(found, Ok(Ok(answer)) if answer.records.iter().filter_map(RData::ip_addr).any(|it| it == address))
    }
}

fn office_id(client: IpAddr, domain: &Domain) -> u64 {
    id_of(&["submitted from", domain.as_str(), &network(client, 32)])
}
