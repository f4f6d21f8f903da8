//! Who gets mail: forwarding, distribution lists, and the addresses that nobody has.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Of an account in [`crate::endpoints::ACCOUNTS`], and the body of [`crate::endpoints::SET_FORWARDING`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Forwarding {
    /// Where the account's mail goes; nowhere else, where there is nothing.
    pub to: Vec<String>,
    /// Whether the account gets it too.
    #[serde(default)]
    pub keep_copy: bool,
}

/// The body of [`crate::endpoints::SET_CATCH_ALL`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CatchAll {
    /// Who gets the domain's mail that nobody else gets; nobody, where there is nothing.
    pub address: Option<String>,
}

/// Who may send to a distribution list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Posting {
    /// Everybody.
    Anyone,
    /// Its members.
    #[default]
    Members,
    /// Everybody with an address in a domain that is kept here.
    Domains,
}

/// For [`crate::endpoints::LISTS`], [`crate::endpoints::ADD_LIST`]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct List {
    /// Its address.
    pub address: String,
    /// Who is told of members that cannot be reached.
    pub owner: String,
    /// Who may send to it.
    #[serde(default)]
    pub posting: Posting,
    /// Who gets what is sent to it.
    #[serde(default)]
    pub members: Vec<String>,
}

/// For [`crate::endpoints::CHANGE_LIST`]: what changes of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListChange {
    /// Another owner.
    #[serde(default)]
    pub owner: Option<String>,
    /// Others may send to it.
    #[serde(default)]
    pub posting: Option<Posting>,
    /// Who comes.
    #[serde(default)]
    pub add: Vec<String>,
    /// Who goes.
    #[serde(default)]
    pub remove: Vec<String>,
}

/// For [`crate::endpoints::ADDRESS`]: whether an address receives mail, and what names it or one of its subaddresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct References {
    /// The address is in a local domain, and nobody receives its mail.
    pub unknown: bool,
    /// Aliases that have it as a target.
    pub aliases: Vec<String>,
    /// Lists that have it as a member or as their owner.
    pub lists: Vec<String>,
    /// Accounts that forward to it.
    pub forwarded_from: Vec<String>,
    /// Domains whose catch-all address it is.
    pub catch_all_of: Vec<String>,
    /// Settings whose value it is.
    pub settings: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_shapes_are_those_of_the_documentation() {
        let list = List {
            address: "all@b.example".to_owned(),
            owner: "a@b.example".to_owned(),
            ..List::default()
        };
        let shape = json!({"address": "all@b.example", "owner": "a@b.example", "posting": "members", "members": []});
        assert_eq!(serde_json::to_value(&list).unwrap(), shape);
        let short = json!({"address": "all@b.example", "owner": "a@b.example"});
        assert_eq!(serde_json::from_value::<List>(short).unwrap(), list);
        assert_eq!(
            serde_json::from_value::<ListChange>(json!({})).unwrap(),
            ListChange::default()
        );
        assert!(serde_json::from_value::<ListChange>(json!({"members": []})).is_err());
        assert!(serde_json::from_value::<Forwarding>(json!({"to": ["a"], "keep": true})).is_err());
    }
}
