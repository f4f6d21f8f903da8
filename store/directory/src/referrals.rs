//! The setting `login.referrals`: the server to which the IMAP logins of each site's users are referred (RFC 2221).

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use admin_types::settings::REFERRALS;
use admin_types::values::trim;
use core_types::{AccountId, Domain, GroupId, SiteId};
use state::ReadError;
use state::directory::Reader;

/// Whether any site has a server.
///
/// # Errors
/// [`ReadError`].
pub fn are_enabled(reader: &Reader<'_>) -> Result<bool, ReadError> {
    Ok(reader.setting(REFERRALS.name)?.is_some())
}

/// An account's group and the server of its home site, unless that is `here`, has no server, or is about to change.
///
/// # Errors
/// [`ReadError`].
pub fn home(reader: &Reader<'_>, account: AccountId, here: SiteId) -> Result<Option<(GroupId, String)>, ReadError> {
    let (Some(row), None) = (reader.account(account)?, reader.relocation(account)?) else {
        return Ok(None);
    };
    let home = reader
        .group(row.group)?
        .and_then(|group| group.site)
        .filter(|site| *site != here);
    let site = reader.sites()?.into_iter().find(|site| Some(site.site) == home);
    let mut servers = parse(&reader.setting(REFERRALS.name)?.unwrap_or_default()).unwrap_or_default();
    Ok(site.and_then(|site| Some((row.group, servers.remove(&site.name)?))))
}

/// The `HOST` or `HOST:PORT` of each site that the setting names.
///
/// # Errors
/// A sentence that says what is expected.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut servers = BTreeMap::<String, String>::new();
    for pair in text.split(',').map(trim).filter(|pair| !pair.is_empty()) {
        let parsed = pair
            .rsplit_once('=')
            .and_then(|(site, server)| Some((trim(site), parse_server(trim(server))?)));
        let (site, server) = parsed.ok_or_else(|| format!("{pair:?} is not SITE=HOST or SITE=HOST:PORT"))?;
        // RFC 2221 3: a referral should not lead to another one.
        if servers.contains_key(site) || servers.values().any(|other| *other == server) {
            return Err(format!(
                "{pair:?} repeats a site or a host: give each site one name of its own"
            ));
        }
        servers.insert(site.to_owned(), server);
    }
    match servers.is_empty() {
        true => Err("no site is given: use `everpost setting clear` to switch referrals off".to_owned()),
        false => Ok(servers),
    }
}

fn parse_server(text: &str) -> Option<String> {
    let (host, port) = text.split_once(':').unwrap_or((text, "143"));
    let host = Domain::parse(host).ok().filter(|host| !host.is_literal())?;
    Some(match port.parse::<NonZeroU16>().ok()?.get() {
        143 => host.as_str().to_owned(),
        port => format!("{}:{port}", host.as_str()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_site_has_one_server_of_its_own() {
        let servers = parse(" a = IMAP.a.example:143, b=b.example:1143,").unwrap();
        assert_eq!([&servers["a"], &servers["b"]], ["imap.a.example", "b.example:1143"]);
        for text in [
            ",",
            "on",
            "a=",
            "a=h:0",
            "a=imap://h",
            "a=h/]",
            "a=h, a=i",
            "a=h, b=H:143",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
