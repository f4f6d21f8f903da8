//! Which entries of the queue are meant.

use admin_api as api;
use admin_error::{AdminError, Kind};
use core_types::{Address, Domain, GroupId, QueueId, UnixMillis};
use queue::{ALL_ENTRIES, Standing};
use state::rows::{Destination, QueueEntry};

use crate::request::names::{parse_address, parse_domain};

/// An [`api::QueueFilter`] that makes sense.
#[derive(Clone, Debug)]
pub(super) struct Filter {
    /// From the first to the last id.
    pub(super) ids: (QueueId, QueueId),
    pub(super) group: Option<GroupId>,
    recipient: Option<Pattern>,
    sender: Option<Pattern>,
    destination: Option<Destination>,
    came_until: Option<UnixMillis>,
    state: Option<api::QueueState>,
}

#[derive(Clone, Debug)]
enum Pattern {
    /// The null reverse-path.
    Null,
    /// Whatever the case of its local part.
    Address(Address),
    Domain(Domain),
}

impl Filter {
    pub(super) fn parse(filter: &api::QueueFilter, now: UnixMillis) -> Result<Self, AdminError> {
        let destination = match filter.destination.as_deref() {
            None => None,
            Some(LOCAL) => Some(Destination::Local),
            Some(domain) => Some(Destination::Remote(parse_domain(domain)?)),
        };
        let age = filter.older_than.map(|seconds| seconds.saturating_mul(1000));
        Ok(Self {
            ids: filter.id.as_deref().map_or(Ok(ALL_ENTRIES), parse_ids)?,
            group: filter.group.map(GroupId),
            recipient: filter.recipient.as_deref().map(Pattern::parse).transpose()?,
            sender: filter.sender.as_deref().map(Pattern::parse).transpose()?,
            destination,
            came_until: age.map(|age| UnixMillis(now.0.saturating_sub(age))),
            state: filter.state,
        })
    }

    /// Whether an entry fits of which nothing is known but its id and group.
    pub(super) fn may_fit_damaged(&self) -> bool {
        self.state.is_none_or(|state| state == api::QueueState::Damaged)
    }

    pub(super) fn fits(&self, entry: &QueueEntry, standing: Standing) -> bool {
        // Otherwise `queue release --all` would deliver every virus, and `queue hold --all` keep it for ever.
        if self.ids == ALL_ENTRIES && queue::filter_reason(entry).is_some() {
            return false;
        }
        let mut recipients = entry.recipients.iter().map(|recipient| &recipient.address);
        self.state.is_none_or(|state| state == state_of(standing))
            && self.came_until.is_none_or(|until| entry.created <= until)
            && self
                .destination
                .as_ref()
                .is_none_or(|wanted| *wanted == entry.destination)
            && (self.sender.as_ref()).is_none_or(|sender| sender.fits(entry.reverse_path.as_ref()))
            && (self.recipient.as_ref()).is_none_or(|wanted| recipients.any(|address| wanted.fits(Some(address))))
    }
}

impl Pattern {
    fn parse(text: &str) -> Result<Self, AdminError> {
        if text == "<>" {
            return Ok(Self::Null);
        }
        match text.strip_prefix('@') {
            Some(domain) => parse_domain(domain).map(Self::Domain),
            None => parse_address(text).map(Self::Address),
        }
    }

    fn fits(&self, address: Option<&Address>) -> bool {
        match (self, address) {
            (Self::Null, None) => true,
            (Self::Address(wanted), Some(address)) => {
                wanted.domain == address.domain && wanted.to_string().eq_ignore_ascii_case(&address.to_string())
            }
            (Self::Domain(wanted), Some(address)) => *wanted == address.domain,
            _ => false,
        }
    }
}

/// The first and the last id that begin with these digits.
fn parse_ids(digits: &str) -> Result<(QueueId, QueueId), AdminError> {
    let filled = |digit: &str| {
        let rest = ID_DIGITS.checked_sub(digits.len())?;
        QueueId::parse_hex(&format!("{}{}", digits.to_ascii_lowercase(), digit.repeat(rest)))
    };
    match (filled("0"), filled("f")) {
        (Some(first), Some(last)) if digits.len() >= ID_DIGITS_MIN => Ok((first, last)),
        _ => Err(AdminError::new(
            Kind::Usage,
            format!(
                "{digits:?} is not a queue id: expected {ID_DIGITS} hexadecimal digits, or a prefix of at least \
                 {ID_DIGITS_MIN}"
            ),
        )),
    }
}

pub(super) const fn state_of(standing: Standing) -> api::QueueState {
    match standing {
        Standing::Waiting => api::QueueState::Waiting,
        Standing::Deferred => api::QueueState::Deferred,
        Standing::UnderWay => api::QueueState::UnderWay,
        Standing::Held => api::QueueState::Held,
    }
}

/// Hexadecimal digits of an id.
const ID_DIGITS: usize = 32;
/// Digits without which too much might be meant.
const ID_DIGITS_MIN: usize = 8;

/// The destination of entries for mailboxes here.
pub(super) const LOCAL: &str = "local";
