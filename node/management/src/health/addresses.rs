//! Checks of the addresses that have to lead to somebody: `postmaster` and `abuse` of each domain (RFC 5321 4.5.1, RFC
//! 2142), and the owners of lists, who get the reports about members.

use admin_api::{Check, HealthCode};
use core_types::{Address, Domain};
use state::ReadError;
use state::directory::{Reader, Resolution};

use cluster::Cluster;

/// What does not pass; nothing, while the directory cannot be read: other checks tell of that.
pub(crate) async fn all(cluster: &Cluster) -> Vec<Check> {
    let mut checks = Vec::new();
    let read = cluster
        .store
        .directory()
        .query(|reader| Ok((unread(reader)?, ownerless(reader)?)));
    let Ok((unread, ownerless)) = read.await else {
        return checks;
    };
    if !unread.is_empty() {
        checks.push(HealthCode::PostmasterMissing.check(format!("no account receives mail for {}.", some_of(&unread))));
    }
    if !ownerless.is_empty() {
        checks.push(HealthCode::ListOwnerMissing.check(format!(
            "no account receives mail for the owner of {}.",
            some_of(&ownerless)
        )));
    }
    checks
}

/// Addresses that every domain must have, and that lead to nobody.
fn unread(reader: &Reader<'_>) -> Result<Vec<String>, ReadError> {
    let mut unread = Vec::new();
    for row in reader.domains()? {
        for name in ["postmaster", "abuse"] {
            if let Some(address) = address(name, &row.domain)
                && reader.resolve(&address)? == Resolution::Unattended
            {
                unread.push(address.to_string());
            }
        }
    }
    Ok(unread)
}

/// Lists whose owner gets no mail. Reports go to nobody's list.
fn ownerless(reader: &Reader<'_>) -> Result<Vec<String>, ReadError> {
    let mut ownerless = Vec::new();
    for list in reader.lists()? {
        let has_owner = match reader.resolve(&list.owner)? {
            Resolution::Recipients(found) => !(found.accounts.is_empty() && found.remote.is_empty()),
            _ => false,
        };
        if !has_owner {
            ownerless.push(list.address.to_string());
        }
    }
    Ok(ownerless)
}

fn address(name: &str, domain: &Domain) -> Option<Address> {
    Address::parse(&format!("{name}@{domain}")).ok()
}

/// The first ones, and how many there are.
pub(crate) fn some_of(names: &[String]) -> String {
    let (shown, rest) = names.split_at(names.len().min(SHOWN));
    let shown = shown.join(", ");
    match rest.len() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Addresses that one check names.
const SHOWN: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_names_a_few_and_counts_the_others() {
        let names: Vec<String> = (1..=6).map(|number| format!("a{number}")).collect();
        assert_eq!(some_of(&names), "a1, a2, a3, a4 and 2 more");
        assert_eq!(some_of(&names[..4]), "a1, a2, a3, a4");
    }
}
