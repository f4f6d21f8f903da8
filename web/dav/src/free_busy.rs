//! Busy time: that of one calendar (RFC 4791 7.10), and that of other users through the outbox (RFC 6638 5).

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use directory::Account;
use groupware::{Collection, Kind};
use vobject::Component;

use crate::error::{Error, Result};
use crate::request::Request;
use crate::xml::{self, Element, element};
use crate::{filter, object};

pub(crate) async fn query(request: &Request, calendar: &Collection, root: &Element) -> Result<Response> {
    let range = filter::time_range(root, "C:time-range")?.ok_or_else(|| Error::bad_request("time-range is missing"))?;
    let periods = request.context.scheduling.busy_in(calendar, range).await?;
    let store = request.groupware().store();
    let mut free_busy = vobject::free_busy(periods, range, store.clock().now().seconds().into());
    free_busy.set_text("UID", &store.new_message_guid().to_string());
    let mut answer = Component::calendar();
    answer.components.push(free_busy);
    Ok((
        [(header::CONTENT_TYPE, object::media_type(Kind::Calendar))],
        answer.to_string(),
    )
        .into_response())
}

pub(crate) async fn post(request: &Request, owner: &Account, body: Body) -> Result<Response> {
    // A form on another site cannot send this type.
    if !request
        .header("content-type")
        .is_some_and(|name| name.to_ascii_lowercase().starts_with("text/calendar"))
    {
        return Err(Error::forbidden("C:supported-calendar-data"));
    }
    let bytes = request
        .read(body, REQUEST_BYTES_MAX)
        .await?
        .ok_or_else(|| Error::forbidden("C:max-resource-size"))?;
    let mut responses = String::new();
    for reply in request.context.scheduling.free_busy(owner, &bytes).await? {
        let mut content =
            element("C:recipient", &xml::href(&reply.recipient)) + &xml::text("C:request-status", reply.status);
        content.extend(reply.calendar.map(|text| xml::text("C:calendar-data", &text)));
        responses += &element("C:response", &content);
    }
    Ok(xml::respond(StatusCode::OK, "C:schedule-response", &responses))
}

const REQUEST_BYTES_MAX: usize = 512 * 1024;
