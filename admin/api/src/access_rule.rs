//! The `policy` column of an endpoint: the roles that may call it, and what it acts on.

use crate::{Authority, Role};

/// Who may call an endpoint.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// What the endpoint acts on.
    pub target: Target,
    roles: u8,
}

impl Rule {
    pub(crate) const fn new(roles: u8, target: Target) -> Self {
        Self { target, roles }
    }

    /// Whether a caller may call the endpoint for any object.
    #[must_use]
    pub fn allows(&self, authority: &Authority) -> bool {
        self.roles & bit(authority) != 0
            && (self.target != Target::Cluster || matches!(authority, Authority::Administrator { tenant: None, .. }))
    }
}

/// What an endpoint acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The cluster. No tenant's administrator may call it.
    Cluster,
    /// The domain in the path.
    Domain,
    /// The address in the path.
    Address,
    /// Objects in the request body. It is refused unless the server has a check for that body.
    Body,
    /// Whatever the handler finds. The handler keeps to the caller's reach.
    Handler,
}

pub(crate) fn bit(authority: &Authority) -> u8 {
    match authority {
        Authority::Administrator { role, .. } => 1 << *role as u8,
        Authority::User => SELF,
    }
}

pub(crate) const OWNER: u8 = 1 << Role::Owner as u8;
pub(crate) const USERS: u8 = OWNER | 1 << Role::UserAdmin as u8;
pub(crate) const READER: u8 = OWNER | 1 << Role::MailReader as u8;
pub(crate) const MAIL: u8 = READER | 1 << Role::MailAdmin as u8;
/// Every administrator.
pub(crate) const ANY: u8 = USERS | MAIL | 1 << Role::ReadOnly as u8;
/// A user, for their own account.
pub(crate) const SELF: u8 = 1 << 7;
