//! Compares the glue in the parent zone with the addresses at which the cluster serves DNS.
//!
//! A resolver answers from the zone itself, and not at all once all glue is outdated. The parent's name servers are
//! therefore asked directly. An address without glue is no fault, because dynamic addresses are meant to have none.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use admin_api::dns::{DnsFinding, FindingState};
use futures_util::future::join_all;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::time::timeout;

use crate::check::{Checker, finding, host_of};
use crate::record::plain;
use crate::{Zones, parent};

/// The type of the finding, which has the zone's name.
pub(crate) const KIND: &str = "glue";
/// Glue records that are examined and shown.
const RECORDS_MAX: usize = 32;

/// `None` if the zone needs no glue, or is not delegated to the cluster.
pub(crate) async fn check(zones: &Zones, checker: &Checker<'_>, apex: &Name) -> Option<DnsFinding> {
    let ours = Delegation::wanted(checker, apex)?;
    let published = match referral(zones, apex).await {
        Ok(published) => published,
        Err(why) => {
            let found = timeout(parent::LOOKUP_TIMEOUT, checker.lookup(&plain(apex), RecordType::NS)).await;
            let is_ours = |record: &RData| matches!(record, RData::NS(host) if ours.servers.contains(&host.0));
            let is_elsewhere = matches!(found, Ok(Ok(found)) if !found.iter().any(is_ours));
            return (!is_elsewhere).then(|| DnsFinding {
                wanted: ours.lines(),
                why: format!("{PURPOSE} DNS does not answer: {why}."),
                ..finding(&plain(apex), KIND, FindingState::Unknown)
            });
        }
    };
    let foreign = published.foreign(&ours)?;
    let tests = foreign.iter().map(|address| has_zone(zones, *address, apex));
    let answers = join_all(Vec::from_iter(tests)).await;
    let dead = foreign.iter().zip(answers).filter(|(_, has_zone)| !has_zone);
    let dead = BTreeSet::from_iter(dead.map(|(address, _)| *address));
    Some(published.judge(&ours, apex, &foreign, &dead))
}

/// A zone's name servers, and the addresses of those whose names are in the zone.
#[derive(Debug, Default)]
struct Delegation {
    servers: BTreeSet<Name>,
    glue: BTreeSet<(Name, IpAddr)>,
}

impl Delegation {
    /// What `everpost domain ds` prints. `None` if that has no glue.
    fn wanted(checker: &Checker<'_>, apex: &Name) -> Option<Self> {
        let mut wanted = Self::default();
        let records = Vec::from_iter(checker.wanted.iter().map(|entry| (&entry.name, &entry.data)));
        wanted.add(apex, &records);
        (checker.view.ports.contains_key("dns") && !wanted.glue.is_empty()).then_some(wanted)
    }

    /// What any of the parent's responses has. `None` if none of them tells.
    fn published(apex: &Name, responses: &[Message]) -> Option<Self> {
        let (mut published, mut is_known) = (Self::default(), false);
        for response in responses {
            // The name is not delegated, or the server has the zone itself.
            is_known |= response.authoritative;
            if !response.authoritative && response.answers.is_empty() {
                let records = response.authorities.iter().chain(&response.additionals);
                published.add(apex, &Vec::from_iter(records.map(|one| (&one.name, &one.data))));
            }
        }
        (is_known || !published.servers.is_empty()).then_some(published)
    }

    fn add(&mut self, apex: &Name, records: &[(&Name, &RData)]) {
        for (owner, data) in records {
            if let RData::NS(host) = data
                && *owner == apex
            {
                self.servers.insert(host.0.clone());
            }
        }
        for (owner, data) in records {
            if self.servers.contains(*owner) && apex.zone_of(owner) && self.glue.len() < RECORDS_MAX {
                self.glue
                    .extend(data.ip_addr().map(|address| (Name::clone(owner), address)));
            }
        }
    }

    fn addresses(&self) -> BTreeSet<IpAddr> {
        self.glue.iter().map(|(_, address)| *address).collect()
    }

    /// The glue addresses that are not the cluster's, under whichever name. `None` if there is nothing to compare.
    fn foreign(&self, ours: &Self) -> Option<BTreeSet<IpAddr>> {
        let (found, own) = (self.addresses(), ours.addresses());
        let is_delegated = !self.servers.is_disjoint(&ours.servers) || !found.is_disjoint(&own);
        let has_public = |addresses: &BTreeSet<IpAddr>| addresses.iter().copied().any(outbound::is_public);
        // Behind NAT, and without `listen.public`.
        let is_hidden = has_public(&found) && !has_public(&own);
        (is_delegated && !is_hidden).then(|| &found - &own)
    }

    /// `dead` are those of the `foreign` addresses at which no other server has the zone.
    fn judge(&self, ours: &Self, apex: &Name, foreign: &BTreeSet<IpAddr>, dead: &BTreeSet<IpAddr>) -> DnsFinding {
        let list = |addresses: &BTreeSet<IpAddr>| Vec::from_iter(addresses.iter().map(IpAddr::to_string)).join(", ");
        let is_lost = self.servers.iter().all(|server| apex.zone_of(server)) && self.addresses() == *dead;
        let effect = match is_lost {
            true => "The domain no longer resolves.",
            false => "Lookups are slow, and fail when the other name servers are down.",
        };
        let (state, detail) = if !dead.is_empty() {
            let detail = format!("The cluster does not serve DNS at {}. {effect} {CURE}", list(dead));
            (FindingState::Wrong, detail)
        } else if self.glue.is_empty() {
            (FindingState::Missing, format!("{effect} {CURE}"))
        } else if !foreign.is_empty() {
            let detail = format!("Another server answers for the zone at {}.", list(foreign));
            (FindingState::Wrong, detail)
        } else {
            (FindingState::Ok, String::new())
        };
        DnsFinding {
            required: is_lost || !dead.is_empty(),
            found: self.lines(),
            wanted: ours.lines(),
            why: format!("{PURPOSE} {detail}").trim().to_owned(),
            ..finding(&plain(apex), KIND, state)
        }
    }

    fn lines(&self) -> Vec<String> {
        let line = |(server, address): &(Name, IpAddr)| format!("{} {address}", host_of(server));
        self.glue.iter().map(line).collect()
    }
}

async fn referral(zones: &Zones, apex: &Name) -> Result<Delegation, String> {
    let servers = parent::servers(zones, apex).await?;
    if servers.is_empty() {
        return Ok(Delegation::default());
    }
    let responses = parent::ask_all(zones, servers, apex, RecordType::NS).await;
    Delegation::published(apex, &responses).ok_or_else(|| {
        "this node reaches no name server of the parent zone on TCP port 53; a private one needs `relay.allow_private`"
            .to_owned()
    })
}

/// Whether a server has the zone, as the previous one does until the delegation moves.
async fn has_zone(zones: &Zones, address: IpAddr, apex: &Name) -> bool {
    let server = SocketAddr::new(address, parent::PORT);
    let responses = parent::ask_all(zones, vec![server], apex, RecordType::SOA).await;
    responses.iter().any(|response| {
        let mut answers = response.answers.iter();
        response.authoritative
            && response.response_code == ResponseCode::NoError
            && answers.any(|record| record.name == *apex && record.record_type() == RecordType::SOA)
    })
}

const PURPOSE: &str = "Glue: the addresses of the name servers, as the registrar or the parent zone has them.";
const CURE: &str = "Enter the glue there as `everpost domain ds` prints it.";

#[cfg(test)]
mod tests {
    use hickory_proto::op::OpCode;

    use super::*;
    use crate::plan::plan;
    use crate::record::Role;
    use crate::testing::{FakeDns, addresses, domain, entry, name, snapshot, view};

    fn wanted(zone: &str, own: &str) -> Option<Delegation> {
        let (snapshot, view) = (snapshot(&["a.test", "b.test"]), view(own));
        let checker = Checker {
            dns: &FakeDns::new(&[]),
            names: snapshot.names.as_ref().unwrap(),
            view: &view,
            has_smart_host: false,
            wanted: &plan(&snapshot, &view)[&domain(zone)],
        };
        Delegation::wanted(&checker, &name(zone))
    }

    /// From lines `SERVER [ADDRESS]`.
    fn response(lines: &[&str]) -> Message {
        let mut response = Message::response(1, OpCode::Query);
        for line in lines {
            let (server, address) = line.split_once(' ').unwrap_or((line, ""));
            response.add_authority(entry(&format!("a.test NS {server}"), Role::Other).record());
            if !address.is_empty() {
                let kind = if address.contains(':') { "AAAA" } else { "A" };
                response.add_additional(entry(&format!("{server} {kind} {address}"), Role::Other).record());
            }
        }
        response
    }

    /// Another server has the zone at 192.0.2.99. A required finding ends in `!`.
    fn judged(own: &str, responses: &[Message]) -> (String, String) {
        let (apex, ours) = (name("a.test"), wanted("a.test", own).unwrap());
        let published = Delegation::published(&apex, responses).unwrap();
        let Some(foreign) = published.foreign(&ours) else {
            return Default::default();
        };
        let found = published.judge(&ours, &apex, &foreign, &(&foreign - &addresses("192.0.2.99")));
        let mark = if found.required { "!" } else { "" };
        (format!("{:?}{mark}", found.state), found.why)
    }

    #[test]
    fn glue_is_outdated_where_nothing_serves_the_zone() {
        let cases: [(&[&str], &str, &str); 11] = [
            (&["ns1.a.test 192.0.2.1", "NS2.a.test 192.0.2.2"], "Ok", ""),
            (&["ns1.a.test 192.0.2.2", "ns2.a.test 192.0.2.2"], "Ok", ""),
            (&["ns1.a.test 192.0.2.1", "ns.other.test 192.0.2.9"], "Ok", ""),
            (&["ns1.a.test 192.0.2.1", "ns2.a.test 192.0.2.9"], "Wrong!", "slow"),
            (&["ns1.a.test 192.0.2.1", "ns1.a.test 2001:db8::9"], "Wrong!", "::9"),
            (&["dns1.a.test 192.0.2.1", "dns2.a.test 192.0.2.9"], "Wrong!", "slow"),
            (&["ns1.a.test 192.0.2.8", "ns2.a.test 192.0.2.9"], "Wrong!", "no longer"),
            (&["ns1.a.test", "ns2.a.test"], "Missing!", "no longer"),
            (&["ns1.a.test 192.0.2.99"], "Wrong", "Another server"),
            (&["dns.a.test 192.0.2.9"], "", ""),
            (&["ns.other.test 192.0.2.9"], "", ""),
        ];
        for (lines, expected, cause) in cases {
            let (state, why) = judged("192.0.2.1 192.0.2.2", &[response(lines)]);
            assert!(state == expected && why.contains(cause), "{lines:?}: {state} {why}");
        }
    }

    #[test]
    fn one_outdated_server_of_the_parent_counts() {
        let responses = ["ns1.a.test 192.0.2.1", "ns1.a.test 192.0.2.9"].map(|line| response(&[line]));
        assert_eq!(judged("192.0.2.1", &responses).0, "Wrong!");
    }

    #[test]
    fn there_is_no_verdict_without_the_public_address_or_the_need_for_glue() {
        assert_eq!(judged("10.0.0.1", &[response(&["ns1.a.test 192.0.2.1"])]).0, "");
        assert!(wanted("b.test", "192.0.2.1").is_none());
    }

    #[test]
    fn only_the_parent_itself_tells_the_glue() {
        // As from a router that redirects port 53 to its resolver.
        let mut cached = response(&["ns1.a.test 192.0.2.1"]);
        cached.answers = cached.authorities.clone();
        assert!(Delegation::published(&name("a.test"), &[cached, response(&[])]).is_none());
        let mut undelegated = response(&[]);
        undelegated.metadata.authoritative = true;
        assert_eq!(judged("192.0.2.1", &[undelegated]).0, "");
    }
}
