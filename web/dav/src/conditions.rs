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
    for list in if_lists(request, IF_TOKENS_MAX)? {
        let state = match list.url {
            None => own.clone(),
            Some(url) => match Resource::at(request, url).await {
                Err(error) if error.status == StatusCode::NOT_FOUND => State::default(),
                found => State::of(&found?).await?,
            },
        };
        if list.holds(state.etag.as_deref(), state.sync_token.as_slice()) {
            return Ok(true);
        }
    }
    Ok(request.header("if").is_none())
}

/// One list of the `If` field.
pub(crate) struct List<'a> {
    /// The resource that it is about, unless that is the request's.
    pub(crate) url: Option<&'a str>,
    terms: Vec<Term<'a>>,
}

struct Term<'a> {
    is_negated: bool,
    is_etag: bool,
    value: &'a str,
}

impl List<'_> {
    pub(crate) fn holds(&self, etag: Option<&str>, state_tokens: &[String]) -> bool {
        let matches = |term: &Term<'_>| match term.is_etag {
            true => etag == Some(term.value),
            false => state_tokens.iter().any(|token| token == term.value),
        };
        self.terms.iter().all(|term| matches(term) != term.is_negated)
    }

    /// A token counts as submitted wherever it appears (RFC 4918 10.4.1).
    pub(crate) fn state_tokens(&self) -> Vec<String> {
        let tokens = self.terms.iter().filter(|term| !term.is_etag);
        tokens.map(|term| term.value.to_owned()).collect()
    }
}

pub(crate) fn if_lists(request: &Request, tokens_max: usize) -> Result<Vec<List<'_>>> {
    let mut rest = request.header("if").unwrap_or_default();
    let (mut lists, mut url, mut open, mut is_negated) = (Vec::new(), None, None::<Vec<_>>, false);
    for _ in 0..=tokens_max {
        rest = rest.trim_start();
        let end: &[char] = match rest.chars().next() {
            None if open.is_none() => return Ok(lists),
            Some('<') => &['>'],
            Some('[') => &[']'],
            _ => &['(', ')', 't', 'T'],
        };
        let Some((token, after)) = rest.find(end).and_then(|at| rest.split_at_checked(at + 1)) else {
            break;
        };
        rest = after;
        let value = token.trim_matches(['<', '>', '[', ']', '"']);
        match (token, &mut open) {
            ("(", None) => open = Some(Vec::new()),
            (")", Some(_)) => lists.extend(open.take().map(|terms| List { url, terms })),
            (_, Some(_)) if token.eq_ignore_ascii_case("not") => is_negated = true,
            (_, Some(terms)) if token.starts_with(['<', '[']) => terms.push(Term {
                is_negated: std::mem::take(&mut is_negated),
                is_etag: token.starts_with('['),
                value,
            }),
            (_, None) if token.starts_with('<') => url = Some(value),
            _ => break,
        }
    }
    Err(Error::bad_request("the If field is malformed or too long"))
}

const IF_TOKENS_MAX: usize = 64;
