//! Shows and sets a domain's footer.

use admin_api::routing::Footer;
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::limits::FOOTER_BYTES_MAX;
use state::records::Scope;

use crate::delivery::split::{check_level, local_domain};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};

pub(crate) async fn show(State(context): State<Context>, Path(domain): Path<String>) -> Answer<Footer> {
    let scope = Scope::Domain(local_domain(&context, &domain).await?);
    let directory::Footer { text, html } = context.store.directory().load(&scope, "").await?.value;
    Ok(Json(Footer { text, html }))
}

pub(crate) async fn set(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(request): Body<Footer>,
) -> Answer<()> {
    let (text, html) = (stored_form("text", &request.text)?, stored_form("HTML", &request.html)?);
    if text.is_empty() && !html.is_empty() {
        return Err(AdminError::new(
            Kind::Usage,
            "a footer needs a text too, for mail without HTML",
        ));
    }
    check_level(&context).await?;
    let directory = context.store.directory();
    directory.confirm().await?;
    let scope = Scope::Domain(local_domain(&context, &domain).await?);
    let mut stored = directory.load(&scope, "").await?;
    stored.value = directory::Footer { text, html };
    Ok(Json(directory.save(&scope, stored).await?))
}

/// Of an HTML document only the content of its body is kept.
pub(crate) fn stored_form(what: &str, text: &str) -> Result<String, AdminError> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let lower = text.to_ascii_lowercase();
    let start = lower
        .find("<body")
        .and_then(|at| Some(at + lower.get(at..)?.find('>')? + 1));
    let body = start
        .zip(lower.rfind("</body"))
        .and_then(|(start, end)| text.get(start..end));
    let text = body.filter(|_| what == "HTML").unwrap_or(&text);
    let text = text.trim_start_matches(['\u{feff}', '\n']).trim_end();
    let problem = if text.len() > FOOTER_BYTES_MAX {
        format!("is longer than {FOOTER_BYTES_MAX} bytes: link to images instead of embedding them")
    } else if text.contains(|c: char| c.is_control() && !matches!(c, '\n' | '\t')) {
        "has control characters: save it as a text file".to_owned()
    } else {
        return Ok(text.to_owned());
    };
    Err(AdminError::new(Kind::Usage, format!("the footer's {what} {problem}")))
}
