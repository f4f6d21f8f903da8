//! Rate limits: delivery attempts per minute from one node to a destination, from the cluster's settings.
//!
//! The setting `pace.<name>` counts for the domain, or the smart host, of that name, and `pace.*` for each that has none of its own.
//! Without either there is no such bound. Not here: how many are under way at a time (`scheduler`).

use std::collections::BTreeMap;
use std::time::Duration;

use directory::{Directory, LookupError};

use crate::routes::ALL_DOMAINS;
use crate::scheduler::DestinationKey;

/// What the names of all paces begin with.
pub const PACE_PREFIX: &str = "pace.";

/// The pause between two attempts that a pace stands for: a number of attempts a minute, 1 at least.
#[must_use]
pub fn parse_rate_limit(text: &str) -> Option<Duration> {
    let a_minute: u32 = text.parse().ok()?;
    MINUTE.checked_div(a_minute)
}

/// The pauses, by the name of the destination.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RateLimits(BTreeMap<String, Duration>);

impl RateLimits {
    /// The paces as this node knows them.
    pub(crate) async fn read(directory: &Directory) -> Result<Self, LookupError> {
        let settings = directory.query(|reader| reader.settings()).await?;
        Ok(settings
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect())
    }

    /// The least time from the beginning of one attempt to that of the next.
    pub(crate) fn pause(&self, lane: &DestinationKey) -> Duration {
        let name = match lane {
            DestinationKey::Here(_) | DestinationKey::Site(_) | DestinationKey::News(_) => return Duration::ZERO,
            DestinationKey::Domain(domain) => domain.as_str().to_owned(),
            DestinationKey::SmartHost(host, ..) => host.to_ascii_lowercase(),
        };
        let pause = self.0.get(&name).or_else(|| self.0.get(ALL_DOMAINS));
        pause.copied().unwrap_or_default()
    }
}

/// From settings, with others among them.
impl<'a> FromIterator<(&'a str, &'a str)> for RateLimits {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(settings: I) -> Self {
        let paces = settings
            .into_iter()
            .filter_map(|(name, value)| Some((name.strip_prefix(PACE_PREFIX)?.to_owned(), parse_rate_limit(value)?)));
        Self(paces.collect())
    }
}

const MINUTE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use core_types::{Domain, GroupId};

    use super::*;

    #[test]
    fn a_destination_has_its_own_pace_or_that_of_all() {
        let paces = |settings: &[(&str, &str)]| settings.iter().copied().collect::<RateLimits>();
        let domain = |name: &str| DestinationKey::Domain(Domain::parse(name).unwrap());
        let smart_host = DestinationKey::SmartHost("Relay.example".to_owned(), 25, None);
        let all = paces(&[
            ("pace.*", "60"),
            ("pace.slow.example", "6"),
            ("pace.relay.example", "600"),
        ]);
        let pauses = [
            domain("slow.example"),
            domain("other.example"),
            smart_host,
            DestinationKey::Here(GroupId(1)),
        ];
        let pauses = pauses.map(|lane| all.pause(&lane).as_millis());
        assert_eq!(pauses, [10_000, 1000, 100, 0]);
        let few = paces(&[
            ("pace.slow.example", "6"),
            ("route.*", "mx:"),
            ("pace.other.example", "0"),
        ]);
        assert_eq!(few.pause(&domain("other.example")), Duration::ZERO);
    }
}
