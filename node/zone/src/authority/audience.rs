//! Answers that depend on who asks. The Internet never gets a private address, and the office gets a LAN address.

use std::net::Ipv4Addr;

use hickory_proto::dnssec::rdata::DNSSECRData;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{RData, Record, RecordType};

use super::Catalog;
use crate::plan::SHORT_TTL;
use crate::record::ancestors;

/// Who has asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    Internet,
    /// A client or a forwarder in the LAN, which has reached this node at that address.
    Office(Ipv4Addr),
    /// Any other private address.
    Private,
}

impl Catalog {
    /// Changes a response of [`Self::answer`].
    pub(crate) fn adapt(&self, audience: Audience, wants_dnssec: bool, response: &mut Message) {
        match audience {
            Audience::Internet => self.withhold_private(response),
            Audience::Office(address) => self.lead_to(address, wants_dnssec, response),
            Audience::Private => {}
        }
    }

    /// Senders retry after a server failure, and bounce their mail after a private address.
    fn withhold_private(&self, response: &mut Message) {
        let is_private = |record: &Record| self.private.contains(&(record.name.clone(), record.record_type()));
        if response.all_sections().any(is_private) {
            response.metadata.response_code = ResponseCode::ServFail;
            response.metadata.authoritative = false;
            response.answers.clear();
            response.authorities.clear();
            response.additionals.clear();
        }
    }

    fn lead_to(&self, address: Ipv4Addr, wants_dnssec: bool, response: &mut Message) {
        let is_replaced =
            |record: &&Record| record.record_type() == RecordType::A && self.office.contains(&record.name);
        let Some(name) = response
            .answers
            .iter()
            .find(is_replaced)
            .map(|record| record.name.clone())
        else {
            return;
        };
        let Some(zone) = ancestors(&name).find_map(|apex| self.zones.get(&apex)) else {
            return;
        };

        response.answers.retain(|record| match &record.data {
            RData::DNSSEC(DNSSECRData::RRSIG(signature)) => signature.input().type_covered != RecordType::A,
            data => data.record_type() != RecordType::A,
        });
        let records = [Record::from_rdata(name, SHORT_TTL, RData::A(address.into()))];
        let keys = zone.keys.iter().filter(|_| wants_dnssec);
        let signatures = Vec::from_iter(keys.filter_map(|key| zone.sign(key, &records)));
        response.answers.extend(records.into_iter().chain(signatures));
    }
}
