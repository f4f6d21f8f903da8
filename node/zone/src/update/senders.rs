//! Merges the cluster into the SPF record that a zone has, as `everpost domain dns` proposes it.
//!
//! The merged record counts as someone else's. Only the cluster's own text is remembered, so that its addresses can be
//! taken out again, and so that the administrator may edit the record at the provider.

use std::collections::BTreeSet;

use admin_api::dns::DnsRecord;
use hickory_proto::rr::{RData, Record};

use super::listed;
use crate::check::host_of;
use crate::record::{Entry, Role, plain, text, version_tag};
use crate::stored::PreviousRecords;
use crate::transition::without_former_senders;

/// Changes the SPF record among `entries`, given the TXT and MX records that are `found` at its name. `ours` were sent
/// earlier. Returns the records that it replaces.
pub(super) fn merge(entries: &mut [Entry], found: &[Record], ours: &BTreeSet<DnsRecord>) -> Vec<DnsRecord> {
    let Some(own) = entries.iter().find(|entry| is_generated_spf(entry)).cloned() else {
        return Vec::new();
    };
    let is_foreign = |record: &&Record| {
        let is_wanted = entries
            .iter()
            .any(|entry| entry.name == own.name && text(&entry.data) == text(&record.data));
        !is_wanted && !ours.contains(&listed(record))
    };
    let is_spf = |record: &&Record| version_tag(&record.data).as_deref() == Some("spf1");
    let replaced = Vec::from_iter(found.iter().filter(is_spf).filter(is_foreign).map(listed));

    let former = ours
        .iter()
        .filter(|record| record.name == plain(&own.name) && record.value.starts_with("v=spf1 "));
    let former = Vec::from_iter(former.map(|record| record.value.as_str()));
    let mut hosts = Vec::from_iter(found.iter().filter(is_foreign).filter_map(|record| match &record.data {
        RData::MX(mx) if !mx.exchange.is_root() => Some((mx.preference, host_of(&mx.exchange))),
        _ => None,
    }));
    hosts.sort();
    let best = hosts.first().map(|(preference, _)| *preference);
    hosts.retain(|(preference, host)| Some(*preference) == best && !is_own_mx(entries, host));

    let previous = PreviousRecords {
        spf: replaced
            .iter()
            .map(|record| without_former_senders(&record.value, &former, &own.value))
            .collect(),
        hosts: hosts.into_iter().map(|(_, host)| host).collect(),
        ..PreviousRecords::default()
    };
    // As long as another server has the domain's mail, the policy is not raised.
    previous.keep_in(entries, !previous.hosts.is_empty());
    replaced
}

pub(super) fn is_generated_spf(entry: &Entry) -> bool {
    entry.role == Role::Spf && !entry.is_own
}

fn is_own_mx(entries: &[Entry], host: &str) -> bool {
    entries
        .iter()
        .any(|entry| entry.role == Role::Address && plain(&entry.name) == host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::plan;
    use crate::testing::{domain, entry, snapshot, view};

    fn merged(address: &str, found: &[&str], sent: &[&str]) -> String {
        let record = |line: &&str| entry(&format!("a.test {line}"), Role::Other).record();
        let mut entries = plan(&snapshot(&["a.test"]), &view(address))
            .remove(&domain("a.test"))
            .unwrap();
        let ours = sent.iter().map(|line| listed(&record(line))).collect();
        merge(&mut entries, &Vec::from_iter(found.iter().map(record)), &ours);
        entries.into_iter().find(is_generated_spf).unwrap().value
    }

    #[test]
    fn other_senders_stay_through_a_move_and_a_new_address() {
        let own = "TXT v=spf1 ip4:192.0.2.1 mx ~all";
        let first = merged(
            "192.0.2.1",
            &["MX 0 mx.old.test", "TXT v=spf1 mx include:shop.test -all"],
            &[],
        );
        assert_eq!(first, "v=spf1 ip4:192.0.2.1 a:mx.old.test mx include:shop.test -all");

        let found = ["MX 10 mail.a.test", &format!("TXT {first}")];
        assert_eq!(merged("192.0.2.1", &found, &[own]), first);
        assert_eq!(merged("192.0.2.2", &found, &[own]), first.replace(".2.1", ".2.2"));
    }

    #[test]
    fn the_policy_is_not_raised_while_another_server_has_the_mail() {
        for (exchanger, policy) in [("mx.old.test", "p=none"), ("mail.a.test", "p=quarantine")] {
            let mut plan = plan(&snapshot(&["a.test"]), &view("192.0.2.1"));
            let mut entries = plan.remove(&domain("a.test")).unwrap();
            let found = entry(&format!("a.test MX 10 {exchanger}"), Role::Other).record();

            merge(&mut entries, &[found], &BTreeSet::new());
            let dmarc = entries.iter().find(|entry| entry.role == Role::Dmarc).unwrap();
            assert!(dmarc.value.contains(policy), "{}", dmarc.value);
        }
    }

    #[test]
    fn a_domain_without_other_senders_gets_the_plain_record() {
        let own = "TXT v=spf1 ip4:192.0.2.1 mx ~all";
        assert_eq!(merged("192.0.2.1", &["TXT token"], &[]), "v=spf1 ip4:192.0.2.1 mx ~all");
        assert_eq!(merged("192.0.2.2", &[own], &[own]), "v=spf1 ip4:192.0.2.2 mx ~all");
        assert_eq!(
            merged("192.0.2.1", &["MX 0 mx.old.test"], &[]),
            "v=spf1 ip4:192.0.2.1 a:mx.old.test ?all"
        );
    }
}
