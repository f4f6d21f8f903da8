//! Conditional requests: RFC 9110 13, the `If` field of RFC 4918 10.4, and schedule tags (RFC 6638 8.3).

use axum::http::{HeaderMap, StatusCode};
use groupware::Condition;
use groupware::Error::PreconditionFailed;

use crate::error::{Error, Result};
use crate::report::sync_token;
use crate::request::Request;
use crate::resource::Resource;

/// Evaluates the conditions of a write. Returns what the store must check again when it commits.
pub(crate) async fn check(request: &Request, resource: &Resource) -> Result<Condition> {
    let schedule_tag = request
        .header("if-schedule-tag-match")
        .map(|tag| tag.trim_matches('"').to_owned());
    let fields = ["if-match", "if-none-match", "if"].map(|name| request.header(name));
    if fields == [None; 3] {
        return Ok(schedule_tag.map_or(Condition::Any, Condition::ScheduleTag));
    }
    let state = State::of(resource).await?;
    if is_unmodified(&request.headers, state.etag.as_deref())?
        || !if_holds(request, &state).await?
        || (schedule_tag.is_some() && schedule_tag != state.schedule_tag)
    {
        return Err(PreconditionFailed.into());
    }
    Ok(match fields {
        [Some("*"), None, None] => schedule_tag.map_or(Condition::Exists, Condition::ScheduleTag),
        _ => state.etag.map_or(Condition::Absent, Condition::ETag),
    })
}

pub(crate) fn only_requires_absence(request: &Request) -> bool {
    ["if-none-match", "if-match", "if", "if-schedule-tag-match"].map(|name| request.header(name))
        == [Some("*"), None, None, None]
}

/// Fails unless `If-Match` holds, and returns whether `If-None-Match` names the entity tag.
pub(crate) fn is_unmodified(headers: &HeaderMap, etag: Option<&str>) -> Result<bool> {
    let tags = |name: &'static str| {
        let values = headers.get_all(name).into_iter();
        values
            .flat_map(|value| value.to_str().unwrap_or_default().split(','))
            .map(str::trim)
    };
    let matches = |tag: &str| etag.is_some_and(|etag| tag == "*" || tag.trim_matches('"') == etag);
    if headers.contains_key("if-match") && !tags("if-match").any(matches) {
        return Err(PreconditionFailed.into());
    }
    Ok(tags("if-none-match").any(|tag| matches(tag.trim_start_matches("W/"))))
}

pub(crate) fn quoted(tag: &str) -> String {
    format!("\"{tag}\"")
}

#[derive(Clone, Default)]
struct State {
    etag: Option<String>,
    schedule_tag: Option<String>,
    /// RFC 6578 5.
    sync_token: Option<String>,
}

impl State {
    async fn of(resource: &Resource) -> Result<Self> {
        let mut state = Self::default();
        match resource {
            Resource::Object(binding, name) => {
                let entry = binding.collection.entry(name).await?;
                state.etag = entry.as_ref().map(|entry| entry.etag.clone());
                state.schedule_tag = entry.map(|entry| entry.schedule_tag().to_owned());
            }
            Resource::Collection(binding) => {
                state.etag = Some(binding.collection.ctag.clone());
                state.sync_token = Some(sync_token(&binding.collection.sync_token));
            }
            _ => state.etag = Some(String::new()),
        }
        Ok(state)
    }
}

/// Whether one list of the `If` field holds, or there is no such field.
async fn if_holds(request: &Request, own: &State) -> Result<bool> {
    let Some(mut rest) = request.header("if") else {
        return Ok(true);
    };
    let (mut state, mut list, mut is_negated) = (own.clone(), None, false);
    for _ in 0..IF_TOKENS_MAX {
        rest = rest.trim_start();
        let end: &[char] = match rest.chars().next() {
            None if list.is_none() => return Ok(false),
            Some('<') => &['>'],
            Some('[') => &[']'],
            _ => &['(', ')', 't', 'T'],
        };
        let Some((token, after)) = rest.find(end).and_then(|at| rest.split_at_checked(at + 1)) else {
            break;
        };
        rest = after;
        let value = token.trim_matches(['<', '>', '[', ']', '"']);
        match (token, list) {
            ("(", None) => list = Some(true),
            (")", Some(true)) => return Ok(true),
            (")", Some(false)) => list = None,
            (_, Some(_)) if token.eq_ignore_ascii_case("not") => is_negated = true,
            (_, Some(holds)) if token.starts_with(['<', '[']) => {
                let current = if token.starts_with('[') {
                    &state.etag
                } else {
                    &state.sync_token
                };
                let matches = (current.as_deref() == Some(value)) != std::mem::take(&mut is_negated);
                list = Some(holds && matches);
            }
            (_, None) if token.starts_with('<') => {
                state = match Resource::at(request, value).await {
                    Err(error) if error.status == StatusCode::NOT_FOUND => State::default(),
                    found => State::of(&found?).await?,
                };
            }
            _ => break,
        }
    }
    Err(Error::bad_request("the If field is malformed or too long"))
}

const IF_TOKENS_MAX: usize = 64;
