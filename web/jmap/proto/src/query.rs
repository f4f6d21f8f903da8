//! The arguments and responses of /query and /queryChanges (RFC 8620 5.5 and 5.6).

#![expect(missing_docs, reason = "the fields are the arguments that the RFC defines")]

use std::ops::Range;

use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use crate::methods::nullable;
use crate::{MethodError, Object, QUERY_RESULTS_MAX, parse};

/// `collationAlgorithms`.
pub const COLLATIONS: [&str; 3] = ["i;ascii-casemap", "i;octet", "i;unicode-casemap"];

/// One sort key. Unknown properties are ignored, because jmapc sends some.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Comparator {
    pub property: String,
    #[serde(default = "ascending", deserialize_with = "ascending_if_null")]
    pub is_ascending: bool,
    pub collation: Option<String>,
    pub keyword: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct QueryArguments {
    pub account_id: String,
    pub filter: Option<Value>,
    #[serde(default, deserialize_with = "nullable")]
    pub sort: Vec<Comparator>,
    #[serde(default, deserialize_with = "nullable")]
    pub position: i64,
    pub anchor: Option<String>,
    #[serde(default, deserialize_with = "nullable")]
    pub anchor_offset: i64,
    pub limit: Option<usize>,
    #[serde(default, deserialize_with = "nullable")]
    pub calculate_total: bool,
}

impl QueryArguments {
    pub fn parse(arguments: Object) -> Result<Self, MethodError> {
        let this: Self = parse(arguments)?;
        check_sort(&this.sort)?;
        Ok(this)
    }

    /// The indexes of the results to return, within `0..total`. `index_of` finds the anchor.
    pub fn window(
        &self,
        total: usize,
        index_of: impl FnOnce(&str) -> Option<usize>,
    ) -> Result<Range<usize>, MethodError> {
        let (base, offset) = match self.anchor.as_deref().map(index_of) {
            Some(Some(index)) => (index, self.anchor_offset),
            Some(None) => return Err(MethodError::new("anchorNotFound")),
            None if self.position < 0 => (total, self.position),
            None => (0, self.position),
        };
        let start = (base as u64).saturating_add_signed(offset).min(total as u64) as usize;
        Ok(start..total.min(start + self.limit.unwrap_or(usize::MAX).min(QUERY_RESULTS_MAX)))
    }

    /// The response with the ids of the [window](Self::window).
    #[must_use]
    pub fn response(
        &self,
        query_state: String,
        can_calculate_changes: bool,
        position: usize,
        ids: Vec<String>,
        total: usize,
    ) -> Value {
        let always = [
            ("accountId", json!(self.account_id)),
            ("queryState", query_state.into()),
            ("canCalculateChanges", can_calculate_changes.into()),
            ("position", position.into()),
            ("ids", ids.into()),
        ];
        let total = self.calculate_total.then(|| ("total", total.into()));
        let is_clamped = self.limit.is_none_or(|limit| limit > QUERY_RESULTS_MAX);
        let limit = is_clamped.then(|| ("limit", QUERY_RESULTS_MAX.into()));
        always.into_iter().chain(total).chain(limit).collect()
    }

    /// The response, given the ids of all results.
    pub fn respond(
        &self,
        query_state: String,
        can_calculate_changes: bool,
        mut all: Vec<String>,
    ) -> Result<Value, MethodError> {
        let total = all.len();
        let window = self.window(total, |anchor| all.iter().position(|id| id == anchor))?;
        Ok(self.response(
            query_state,
            can_calculate_changes,
            window.start,
            all.drain(window).collect(),
            total,
        ))
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct QueryChangesArguments {
    pub account_id: String,
    pub filter: Option<Value>,
    #[serde(default, deserialize_with = "nullable")]
    pub sort: Vec<Comparator>,
    pub since_query_state: String,
    pub max_changes: Option<usize>,
    pub up_to_id: Option<String>,
    #[serde(default, deserialize_with = "nullable")]
    pub calculate_total: bool,
}

impl QueryChangesArguments {
    pub fn parse(arguments: Object) -> Result<Self, MethodError> {
        let this: Self = parse(arguments)?;
        check_sort(&this.sort)?;
        Ok(this)
    }

    /// The response. `added` pairs each id with its index in the new results.
    pub fn respond(
        &self,
        new_query_state: String,
        removed: Vec<String>,
        mut added: Vec<(usize, String)>,
        total: usize,
    ) -> Result<Value, MethodError> {
        if self.max_changes.is_some_and(|max| removed.len() + added.len() > max) {
            return Err(MethodError::new("tooManyChanges"));
        }
        added.sort();
        let added = added.iter().map(|(index, id)| json!({"id": id, "index": index}));
        let always = [
            ("accountId", json!(self.account_id)),
            ("oldQueryState", json!(self.since_query_state)),
            ("newQueryState", new_query_state.into()),
            ("removed", removed.into()),
            ("added", added.collect()),
        ];
        let total = self.calculate_total.then(|| ("total", total.into()));
        Ok(always.into_iter().chain(total).collect())
    }
}

fn check_sort(sort: &[Comparator]) -> Result<(), MethodError> {
    let mut collations = sort.iter().filter_map(|comparator| comparator.collation.as_deref());
    let fault = match collations.find(|name| !COLLATIONS.contains(name)) {
        Some(name) => format!("unknown collation {name}"),
        None if sort.len() > COMPARATORS_MAX => format!("more than {COMPARATORS_MAX} comparators"),
        None => return Ok(()),
    };
    Err(MethodError::new("unsupportedSort").describe(fault))
}

const fn ascending() -> bool {
    true
}

fn ascending_if_null<'de, D: Deserializer<'de>>(input: D) -> Result<bool, D::Error> {
    Ok(Option::deserialize(input)?.unwrap_or(true))
}

const COMPARATORS_MAX: usize = 16;
