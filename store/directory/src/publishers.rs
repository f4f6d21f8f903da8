//! Remembers in which other accounts a user has shared something, so that it is found after the user has left them.

use core_types::{AccountId, BoxFuture};

use crate::{Account, Directory, GranteeId, LookupError, RecordError};

impl Directory {
    /// Call it before the share is written, so that no failure leaves one that cannot be found.
    pub fn note_publisher(&self, author: AccountId, owner: AccountId) -> BoxFuture<'_, Result<(), RecordError>> {
        let change = GranteeId::User(author).change(PUBLISHED_IN, &owner.to_string(), Some(Vec::new()));
        Box::pin(async move { self.change_records(vec![change]).await.map(drop) })
    }

    /// The accounts in which a user has ever shared something.
    pub fn published_in(&self, author: AccountId) -> BoxFuture<'_, Result<Vec<Account>, LookupError>> {
        Box::pin(self.query(move |reader| {
            let mut owners = Vec::new();
            GranteeId::User(author).visit_records(reader, PUBLISHED_IN, &mut |name, _| {
                if let Some(id) = AccountId::parse_hex(name) {
                    owners.extend(reader.account(id)?.as_ref().map(Account::from));
                }
                Ok(true)
            })?;
            Ok(owners)
        }))
    }
}

const PUBLISHED_IN: &str = "published-in";
