//! Finds the file that a URL names, and evaluates a request's conditions on it.

use axum::http::StatusCode;
use files::Error::PreconditionFailed;
use files::{Condition, Drive, Path};

use super::properties::parse_time;
use crate::conditions::{self, is_unmodified};
use crate::error::{Error, Result};
use crate::path;
use crate::request::Request;

/// A path in an account's files. Nothing need exist there.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) drive: Drive,
    pub(super) path: Path,
    /// The address and the names as the client has spelled them, because it compares the URLs of a response with its own.
    spelled: Vec<String>,
}

impl Target {
    /// `None` for the collection of all owners.
    pub(super) async fn find(request: &Request, url: &str) -> Result<Option<Self>> {
        let spelled = path::file_segments(url)?;
        let Some((address, names)) = spelled.split_first() else {
            return Ok(None);
        };
        let path = names.iter().try_fold(Path::ROOT, |path, name| path.join(name))?;
        let owner = request.groupware().find_account(&request.user, address).await?;
        let owner = owner.ok_or(files::Error::NotFound)?;
        let lists = conditions::if_lists(request, IF_TOKENS_MAX)?;
        let tokens = lists.iter().flat_map(conditions::List::state_tokens).collect();
        let drive = request.context.files.drive(&request.user, &owner).await?;
        Ok(Some(Self {
            drive: drive.with_lock_tokens(tokens),
            path,
            spelled,
        }))
    }

    /// The URL of this path, or of one above or below it.
    pub(super) fn href(&self, of: &Path, is_folder: bool) -> String {
        let spelled = self.spelled.iter().map(String::as_str).take(1 + of.names().count());
        let names = spelled.chain(of.names().skip(self.spelled.len() - 1));
        let mut href = names.fold(path::FILES.to_owned(), |href, name| path::child(&href, name));
        href.truncate(href.len() - usize::from(!is_folder));
        href
    }

    /// Evaluates the conditions of a write. Returns what the store must check again when it commits.
    pub(super) async fn check_conditions(&self, request: &Request) -> Result<Condition> {
        let fields = ["if-unmodified-since", "if-match", "if-none-match", "if"].map(|name| request.header(name));
        if fields == [None; 4] {
            return Ok(Condition::Any);
        }
        let entry = self.drive.item(&self.path).await?.map(|item| item.entry);
        let etag = entry.as_ref().map(files::Entry::etag);
        // RFC 9110 13.1.4: the date counts only without an entity tag.
        let [since, if_match, ..] = fields;
        let since = since.filter(|_| if_match.is_none()).and_then(parse_time);
        if is_unmodified(&request.headers, etag.as_deref())?
            || entry.zip(since).is_some_and(|(entry, since)| entry.modified > since)
            || !self.if_holds(request).await?
        {
            return Err(PreconditionFailed.into());
        }
        Ok(etag.map_or(Condition::Absent, Condition::ETag))
    }

    async fn if_holds(&self, request: &Request) -> Result<bool> {
        for list in conditions::if_lists(request, IF_TOKENS_MAX)? {
            let target = match list.url {
                None => Some(self.clone()),
                Some(url) => match Self::find(request, url).await {
                    Err(Error {
                        status: StatusCode::NOT_FOUND,
                        ..
                    }) => None,
                    found => found?,
                },
            };
            let (mut etag, mut tokens) = (None, Vec::new());
            if let Some(Self { drive, path, .. }) = target {
                etag = drive.item(&path).await?.map(|item| item.entry.etag());
                let locks = drive.locks().await?.into_iter().filter(|lock| lock.covers(&path));
                tokens.extend(locks.map(|lock| lock.token));
            }
            if list.holds(etag.as_deref(), &tokens) {
                return Ok(true);
            }
        }
        Ok(request.header("if").is_none())
    }
}

/// Enough to move a folder with 100 locked files.
const IF_TOKENS_MAX: usize = 512;
