//! Where a domain's updates go, and one session there.

use std::net::IpAddr;

use core_types::Domain;
use hickory_proto::rr::{Name, Record, RecordType};

use crate::Zones;
use crate::addresses::View;
use crate::provider::{self, Provider, UpdateError};
use crate::record::{Entry, parse_name};
use crate::tsig::{self, UpdateServer};

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Target {
    Server(UpdateServer),
    Provider(Provider),
}

impl Target {
    pub(crate) fn label(&self) -> &str {
        match self {
            Self::Server(server) => &server.host,
            Self::Provider(provider) => provider.label(),
        }
    }

    pub(crate) fn zone(&self) -> Result<Name, String> {
        match self {
            Self::Server(server) => parse_name(&server.zone),
            Self::Provider(provider) => parse_name(&provider.zone),
        }
    }

    /// Only one's own server may get private addresses, for a test domain.
    pub(crate) fn check_addresses(&self, domain: &Domain, view: &View) -> Result<(), String> {
        match self {
            Self::Server(_) => super::check_addresses(domain, view),
            Self::Provider(_) => super::check_public(view),
        }
    }

    pub(crate) fn dyndns(&self) -> Option<&Provider> {
        match self {
            Self::Provider(provider) if provider.is_dyndns() => Some(provider),
            _ => None,
        }
    }
}

pub(super) enum Session<'a> {
    Server(tsig::Session<'a>),
    Provider(provider::Session),
}

impl<'a> Session<'a> {
    /// `addresses` is as for [`tsig::Session::open`].
    pub(super) async fn open(
        zones: &'a Zones,
        target: &Target,
        addresses: &mut Vec<IpAddr>,
    ) -> Result<Self, UpdateError> {
        Ok(match target {
            Target::Server(server) => Self::Server(tsig::Session::open(zones, server, addresses).await?),
            Target::Provider(provider) => Self::Provider(provider::Session::open(zones, provider).await?),
        })
    }

    pub(super) async fn query(&mut self, name: &Name, kind: RecordType) -> Result<Vec<Record>, String> {
        match self {
            Self::Server(session) => session.query(name, kind).await,
            Self::Provider(session) => Ok(session.query(name, kind)),
        }
    }

    /// Applies an update message whose additions are among `entries`. Returns whether anything was sent.
    pub(super) async fn update(&mut self, changes: Vec<Record>, entries: &[Entry]) -> Result<bool, UpdateError> {
        match self {
            Self::Server(session) => Ok(session.update(changes).await.map(|()| true)?),
            Self::Provider(session) => session.update(&changes, entries).await,
        }
    }
}
