//! An LDAP directory as the source of users, passwords, aliases, groups and quotas.
