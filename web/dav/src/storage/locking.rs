//! LOCK and UNLOCK (RFC 4918 9.10 and 9.11).

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use files::Lock;

use super::target::Target;
use crate::error::{Error, Result};
use crate::request::Request;
use crate::xml::{self, element};

pub(super) async fn lock(request: &Request, target: &Target, body: Body) -> Result<Response> {
    // RFC 4918 10.7: the server chooses the timeout, so the client's first wish is enough.
    let wish = request.header("timeout").unwrap_or_default().split(',').next();
    let seconds = wish.and_then(|wish| wish.split_once('-')?.1.trim().parse().ok());
    let seconds = seconds.unwrap_or(u64::MAX);
    let respond =
        |status, lock: &Lock| xml::respond(status, "D:prop", &element("D:lockdiscovery", &active(target, lock)));
    let Some(root) = request.read_xml(body).await? else {
        let lock = target.drive.refresh_lock(&target.path, seconds).await?;
        return Ok(respond(StatusCode::OK, &lock));
    };
    let scope = root.child("D:lockscope").filter(|_| root.name == "D:lockinfo");
    let scope = scope.ok_or_else(|| Error::bad_request("the body is not a DAV:lockinfo with a scope"))?;
    let wanted = Lock {
        path: target.path.clone(),
        is_deep: request.header("depth") != Some("0"),
        is_shared: scope.child("D:shared").is_some(),
        owner: root.child("D:owner").map(xml::serialize).unwrap_or_default(),
        ..Lock::default()
    };
    if wanted.owner.len() > OWNER_BYTES_MAX {
        return Err(Error::bad_request(format!(
            "a lock's owner has at most {OWNER_BYTES_MAX} bytes"
        )));
    }
    let (lock, is_new) = match target.drive.lock(wanted, seconds).await {
        Err(error @ files::Error::Locked) => return Err(Error::from(error).with("D:no-conflicting-lock", "")),
        locked => locked?,
    };
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    Ok(([("lock-token", format!("<{}>", lock.token))], respond(status, &lock)).into_response())
}

pub(super) async fn unlock(request: &Request, target: &Target) -> Result<Response> {
    let token = request.header("lock-token");
    let token = token.ok_or_else(|| Error::bad_request("the Lock-Token field is missing"))?;
    match target.drive.unlock(&target.path, token.trim_matches(['<', '>'])).await {
        Ok(()) => Ok(StatusCode::NO_CONTENT.into_response()),
        Err(files::Error::NotFound) => {
            Err(Error::new(StatusCode::CONFLICT, "").with("D:lock-token-matches-request-uri", ""))
        }
        Err(error) => Err(error.into()),
    }
}

/// RFC 4918 14.1.
pub(super) fn active(target: &Target, lock: &Lock) -> String {
    let is_above = lock.path != target.path && lock.path.contains(&target.path);
    let parts = [
        scope_and_type(lock.is_shared),
        element("D:depth", if lock.is_deep { "infinity" } else { "0" }),
        lock.owner.clone(),
        element("D:timeout", &format!("Second-{}", target.drive.seconds_left(lock))),
        element("D:locktoken", &xml::href(&lock.token)),
        element("D:lockroot", &xml::href(&target.href(&lock.path, is_above))),
    ];
    element("D:activelock", &parts.concat())
}

/// RFC 4918 15.10.
pub(super) fn supported() -> String {
    [false, true]
        .map(|is_shared| element("D:lockentry", &scope_and_type(is_shared)))
        .concat()
}

fn scope_and_type(is_shared: bool) -> String {
    let scope = if is_shared { "<D:shared/>" } else { "<D:exclusive/>" };
    element("D:lockscope", scope) + &element("D:locktype", "<D:write/>")
}

const OWNER_BYTES_MAX: usize = 1024;
