//! Reads Dovecot's passwd-file, and docker-mailserver's `postfix-accounts.cf` and `dovecot-quotas.cf`.

use admin_api::account_import::ImportedAccount;
use admin_api::values::trim;

use super::{Entry, Line, Options, cells, gather};

fn lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    let lines = (1..).zip(text.lines().map(trim));
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// The separator after the user's name, if the line has one of the two forms.
fn separator(line: &str) -> Option<char> {
    let (user, rest) = line.split_at(line.find([':', '|'])?);
    let (separator, rest) = (rest.chars().next()?, rest.get(1..)?);
    // The aliases file has a space after the colon, and a table without headings has no hash there.
    let fits = match separator {
        ':' => !rest.starts_with([' ', '\t']),
        _ => cells::looks_hashed(rest),
    };
    (fits && !user.contains([',', ';', '\t', ' '])).then_some(separator)
}

pub(super) fn is_passwd(text: &str) -> bool {
    lines(text).next().is_some_and(|(_, line)| separator(line).is_some())
}

pub(super) fn read(text: &str, options: &Options) -> Result<Vec<Line>, String> {
    let first = lines(text).next().and_then(|(_, line)| separator(line));
    let all = lines(text).map(|(number, line)| (number, entries(line, first.unwrap_or(':'), options)));
    gather(all, options)
}

/// Lines of the form `user:size`. docker-mailserver makes each a Dovecot rule `*:bytes=size`.
pub(super) fn read_quotas(text: &str, options: &Options) -> Result<Vec<Line>, String> {
    let entry = |line: &str| -> Result<Vec<Entry>, String> {
        cells::check_length(line)?;
        let (user, size) = line
            .split_once(':')
            .ok_or("expected user:size, as in ann@example.org:5G")?;
        let address = cells::address(user, options.domain.as_deref())?;
        let bytes = cells::quota(trim(size), "B")?;
        Ok(vec![Entry::Quota { address, bytes }])
    };
    gather(lines(text).map(|(number, line)| (number, entry(line))), options)
}

/// `user:password:uid:gid:gecos:home:shell:extra fields`, or `user|password|extra fields`.
fn entries(line: &str, separator: char, options: &Options) -> Result<Vec<Entry>, String> {
    cells::check_length(line)?;
    let count = if separator == ':' { 8 } else { 3 };
    let fields: Vec<&str> = line.splitn(count, separator).collect();
    let [user, password, ..] = fields.as_slice() else {
        return Err(format!("expected user{separator}password"));
    };
    let name = fields.get(4).and_then(|gecos| gecos.split(',').next()).map(trim);
    let mut account = ImportedAccount {
        address: cells::address(user, options.domain.as_deref())?,
        // shadow(5) has a number there.
        name: name
            .filter(|name| name.contains(char::is_alphabetic))
            .map(str::to_owned),
        ..ImportedAccount::default()
    };
    cells::set_hash(
        &mut account,
        if separator == '|' { trim(password) } else { password },
        options.scheme.as_deref(),
    );
    let (mut entries, mut given) = (Vec::new(), super::Given::default());
    entries.extend(cells::mask_note(password));
    for field in fields.get(count - 1).copied().unwrap_or_default().split_whitespace() {
        match field.split_once('=').unwrap_or((field, "")) {
            ("nologin", _) => account.disabled = true,
            ("userdb_quota_storage_size", size) => (account.quota_bytes, given.quota) = (cells::quota(size, "")?, true),
            ("userdb_quota_rule", rule) => {
                for limit in rule.strip_prefix("*:").unwrap_or_default().split(':') {
                    match limit.split_once('=') {
                        Some(("storage", size)) => {
                            (account.quota_bytes, given.quota) = (cells::quota(size, "K")?, true)
                        }
                        Some(("bytes", size)) => (account.quota_bytes, given.quota) = (cells::quota(size, "")?, true),
                        _ => entries.push(Entry::Note(
                            "only the quota of an account's size is imported".to_owned(),
                        )),
                    }
                }
            }
            (key, _) if key.contains(char::is_alphabetic) => {
                entries.push(Entry::Note(format!("the extra field {key} is ignored")));
            }
            _ => {}
        }
    }
    let (account, is_shared) = (Box::new(account), false);
    entries.insert(
        0,
        Entry::Account {
            account,
            is_shared,
            given,
        },
    );
    Ok(entries)
}
