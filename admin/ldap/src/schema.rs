//! Where each kind of server keeps addresses, quotas and the state of an account.

use admin_api::ldap::{LdapPreset, LdapSource};
use admin_api::values::parse_size;

use crate::connection::Entry;

/// The filters and attribute names of a source.
pub(crate) struct Schema<'a> {
    pub(crate) user_filter: &'a str,
    pub(crate) group_filter: &'a str,
    mail: &'a str,
    alias: &'a str,
    quota: &'a str,
    pub(crate) id: &'a str,
    pub(crate) password_changed: &'a str,
}

impl<'a> Schema<'a> {
    pub(crate) fn of(source: &'a LdapSource) -> Self {
        let preset = match source.preset {
            LdapPreset::ActiveDirectory => ACTIVE_DIRECTORY,
            LdapPreset::FreeIpa => FREE_IPA,
            LdapPreset::OpenLdap => OPEN_LDAP,
        };
        Self {
            user_filter: source.user_filter.as_deref().unwrap_or(preset.user_filter),
            group_filter: source.group_filter.as_deref().unwrap_or(preset.group_filter),
            mail: source.mail_attribute.as_deref().unwrap_or(preset.mail),
            alias: source.alias_attribute.as_deref().unwrap_or(preset.alias),
            quota: source.quota_attribute.as_deref().unwrap_or(preset.quota),
            id: preset.id,
            password_changed: preset.password_changed,
        }
    }

    pub(crate) fn user_attributes(&self) -> Vec<&'a str> {
        let mut names = vec![self.mail, self.alias, self.quota, self.id, self.password_changed, "uid"];
        names.extend(["userAccountControl", "nsAccountLock", "pwdAccountLockedTime"]);
        names
    }

    pub(crate) fn group_attributes(&self) -> Vec<&'a str> {
        vec![self.mail, self.alias, "member", "uniqueMember", "memberUid"]
    }

    /// An entry's addresses, the primary one first. In `proxyAddresses`, `SMTP:` marks the primary address, `smtp:` an
    /// alias, and any other prefix something that is no mail address.
    pub(crate) fn addresses<'e>(&self, entry: &'e Entry) -> Vec<&'e str> {
        let mut aliases = entry.texts(self.alias);
        aliases.sort_by_key(|value| !value.starts_with("SMTP:"));
        let values = entry.texts(self.mail).into_iter().chain(aliases);
        let addresses = values.filter_map(|value| match value.split_once(':') {
            Some((prefix, address)) => prefix.eq_ignore_ascii_case("smtp").then_some(address),
            None => Some(value),
        });
        addresses.collect()
    }

    /// A user's quota in bytes. Zero means no limit, as in Dovecot.
    pub(crate) fn quota(&self, entry: &Entry, default: Option<u64>) -> Result<Option<u64>, String> {
        let Some(text) = entry.text(self.quota) else {
            return Ok(default);
        };
        // Exchange counts in KiB.
        let unit = if self.quota.to_ascii_lowercase().starts_with("mdb") {
            1024
        } else {
            1
        };
        let bytes = match text.trim().parse::<u64>() {
            Ok(number) => number.saturating_mul(unit),
            Err(_) => parse_size(text)?,
        };
        Ok((bytes > 0).then_some(bytes))
    }
}

/// Whether an administrator has disabled the user. A lockout after wrong passwords does not count.
pub(crate) fn is_disabled(entry: &Entry) -> bool {
    let control = entry
        .text("userAccountControl")
        .and_then(|text| text.parse::<i64>().ok());
    control.is_some_and(|flags| flags & ACCOUNT_DISABLE != 0)
        || entry
            .text("nsAccountLock")
            .is_some_and(|text| text.eq_ignore_ascii_case("true"))
        || entry.text("pwdAccountLockedTime") == Some(LOCKED_PERMANENTLY)
}

/// The flag in Active Directory's `userAccountControl`.
const ACCOUNT_DISABLE: i64 = 2;
/// See slapo-ppolicy(5).
const LOCKED_PERMANENTLY: &str = "000001010000Z";

const ACTIVE_DIRECTORY: Schema<'static> = Schema {
    user_filter: "(&(objectCategory=person)(objectClass=user))",
    group_filter: "(objectClass=group)",
    mail: "mail",
    alias: "proxyAddresses",
    quota: "mDBOverHardQuotaLimit",
    id: "objectGUID",
    password_changed: "pwdLastSet",
};

const FREE_IPA: Schema<'static> = Schema {
    user_filter: "(&(objectClass=inetOrgPerson)(objectClass=krbPrincipalAux))",
    group_filter: "(objectClass=ipaUserGroup)",
    mail: "mail",
    alias: "mailAlternateAddress",
    quota: "mailQuota",
    id: "ipaUniqueID",
    password_changed: "krbLastPwdChange",
};

const OPEN_LDAP: Schema<'static> = Schema {
    user_filter: "(objectClass=inetOrgPerson)",
    group_filter: "(|(objectClass=groupOfNames)(objectClass=groupOfUniqueNames)(objectClass=posixGroup))",
    mail: "mail",
    alias: "mailLocalAddress",
    quota: "mailQuota",
    id: "entryUUID",
    password_changed: "pwdChangedTime",
};
