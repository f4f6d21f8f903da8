//! The steps that follow from DNS alone.

use admin_api::dns::{DnsCheck, DnsFinding, FindingState};
use admin_api::go_live::{Cause, PublicAddresses, Reverse, Step};
use admin_api::{HealthCode, Status};

pub(super) fn dns(check: &DnsCheck, public: &PublicAddresses) -> Step {
    if public.inbound.is_empty() {
        let seen = check
            .notes
            .iter()
            .find(|note| note.contains("is seen at") || note.contains("cannot learn"));
        return Step {
            detail: seen.cloned(),
            ..Cause::NoPublicAddress.step()
        };
    }
    let list = |is_listed: fn(&DnsFinding) -> bool| {
        let listed = check.findings.iter().filter(|finding| is_listed(finding));
        Vec::from_iter(
            listed
                .take(RECORDS_NAMED)
                .map(|it| format!("{} ({})", it.name, it.kind)),
        )
        .join(", ")
    };
    let wrong = list(|it| (it.required || is_wrong_spf(it)) && it.omitted_smart_host.is_none());
    let silent = list(|it| it.state == FindingState::Unknown);
    let spf = check
        .findings
        .iter()
        .find_map(|it| Some((it, it.omitted_smart_host.as_ref()?)));
    if !wrong.is_empty() {
        Cause::RecordsWrong.step().with("records", wrong)
    } else if let Some((spf, relay)) = spf {
        // The wanted record is the published one, with what the relay is known to need.
        let words = |record: &[String]| record.concat().split_whitespace().count();
        let step = match words(&spf.wanted) > words(&spf.found) {
            true => Cause::SpfOmitsRelay.step().with("record", spf.wanted.concat()),
            false => Cause::SpfRelayUnknown.step(),
        };
        step.with("relay", relay)
    } else if !silent.is_empty() {
        Cause::DnsSilent.step().with("records", silent)
    } else if let Some(gap) = &public.office_gap {
        let cause = if gap.has_failover {
            Cause::OfficeOffline
        } else {
            Cause::OfficeOutside
        };
        cause
            .step()
            .with("name", &gap.name)
            .with("address", gap.address.to_string())
    } else {
        Cause::DnsCorrect.step()
    }
}

/// With a smart host, `domain check` only recommends its repair.
fn is_wrong_spf(finding: &DnsFinding) -> bool {
    finding.is_spf() && finding.state == FindingState::Wrong
}

pub(super) fn reverse_dns(public: &PublicAddresses, has_relay: bool) -> Step {
    let wrong = public.outbound.iter().find(|it| it.reverse != Reverse::Confirmed);
    let sender = match wrong.or_else(|| public.outbound.first()) {
        _ if has_relay => return Cause::ReverseByRelay.step(),
        None => return Cause::ReverseUnknown.step(),
        Some(sender) => sender,
    };
    let step = match &sender.reverse {
        Reverse::Confirmed => Cause::ReverseCorrect.step(),
        Reverse::Unconfirmed => Cause::ReverseUnconfirmed.step(),
        Reverse::Missing => Cause::ReverseMissing.step(),
        Reverse::Other(found) => Cause::ReverseWrong.step().with("found", found),
        Reverse::Unknown(why) => Cause::ReverseSilent.step().because(why),
    };
    step.with("address", sender.address.to_string())
        .with("name", &sender.name)
}

/// The message of the first failed health check that has one of the codes.
pub(super) fn reported<'a>(status: &'a Status, codes: &[HealthCode]) -> Option<&'a str> {
    let mut checks = status.checks.iter();
    let found = checks.find(|check| codes.iter().any(|code| check.is(*code)));
    found.map(|check| check.message.as_str())
}

const RECORDS_NAMED: usize = 8;

#[cfg(test)]
mod tests {
    use admin_api::go_live::{SendingAddress, StepState};

    use super::*;

    #[test]
    fn one_address_without_a_name_fails_the_step_unless_a_relay_sends() {
        let sender = |last, reverse| SendingAddress {
            address: [192, 0, 2, last].into(),
            name: "mail.a.test".to_owned(),
            reverse,
            is_metered: false,
        };
        let public = PublicAddresses {
            inbound: Vec::new(),
            outbound: vec![
                sender(1, Reverse::Confirmed),
                sender(2, Reverse::Other("dsl.isp.test".to_owned())),
            ],
            office_gap: None,
        };
        assert_eq!(
            reverse_dns(&public, false).message,
            "The PTR record of 192.0.2.2 names dsl.isp.test, not mail.a.test."
        );
        assert_eq!(reverse_dns(&public, true).state, StepState::Ok);
        assert_eq!(
            reverse_dns(&PublicAddresses::default(), false).state,
            StepState::Untested
        );
    }
}
