//! Writes an MDN as a `multipart/report` (RFC 8098 3; RFC 6533 5 for UTF-8). Submission adds Date and Message-ID.

use core_types::Address;
use mime::compose::{Body, Composer};

use super::Mdn;

/// The octets before and after the original message, if that is included. Each value of the report must be one line.
pub(super) fn message(mdn: &Mdn, name: &str, from: &Address, to: &[String], boundary: &str) -> (Vec<u8>, Vec<u8>) {
    let mut header = Composer::new()
        .from(name, &from.to_string())
        .addresses("To", to)
        .subject(mdn.subject.as_deref().unwrap_or_default());
    if let Some(id) = &mdn.original_message_id {
        header = header.field("In-Reply-To", id).field("References", id);
    }
    if mdn.disposition.sending_mode == "mdn-sent-automatically" {
        header = header.field("Auto-Submitted", "auto-replied");
    }
    let report = report(mdn);
    let report_type = if report.is_ascii() {
        "disposition-notification"
    } else {
        "global-disposition-notification"
    };
    let mut parts = vec![
        Body::text(mdn.text_body.as_deref().unwrap_or_default()),
        Body::unencoded(&format!("message/{report_type}"), report.as_bytes()),
    ];
    parts.extend(mdn.include_original_message.then(|| Body::streamed("message/rfc822")));
    header.finish_streamed(Body::report(report_type, boundary, parts))
}

/// RFC 8098 3.1.
fn report(mdn: &Mdn) -> String {
    let it = &mdn.disposition;
    let disposition = Some(format!(
        "{}/{}; {}",
        it.action_mode,
        it.sending_mode.replace("mdn", "MDN"),
        it.r#type
    ));
    let standard = [
        ("Reporting-UA", &mdn.reporting_ua),
        ("Original-Recipient", &mdn.original_recipient),
        ("Final-Recipient", &mdn.final_recipient),
        ("Original-Message-ID", &mdn.original_message_id),
        ("Disposition", &disposition),
    ];
    let standard = standard
        .into_iter()
        .filter_map(|(name, value)| Some((name, value.as_ref()?)));
    let extensions = mdn
        .extension_fields
        .iter()
        .flatten()
        .map(|(name, value)| (name.as_str(), value));
    standard
        .chain(extensions)
        .flat_map(|(name, value)| [name, ": ", value, "\r\n"])
        .collect()
}
