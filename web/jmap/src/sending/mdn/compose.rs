//! Writes an MDN as a `multipart/report` (RFC 8098 3; RFC 6533 5 for UTF-8). Submission adds Date and Message-ID.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::Address;

use super::Mdn;

/// The octets of text in one encoded word, which then fits on a line with its field's name (RFC 2047 2).
const WORD_BYTES_MAX: usize = 39;

/// The message up to its optional third part. Each value of the report must be one line.
pub(super) fn head(mdn: &Mdn, name: &str, from: &Address, to: &[String], boundary: &str) -> String {
    let report = report(mdn);
    let (global, encoding) = if report.is_ascii() {
        ("", "7bit")
    } else {
        ("global-", "8bit")
    };
    let name = header_text(name, |c| c.is_ascii_alphanumeric());
    let subject = header_text(mdn.subject.as_deref().unwrap_or_default(), |c| {
        c.is_ascii_graphic() && c != '='
    });
    let mut out = format!(
        "From: {name} <{from}>\r\nTo: {}\r\nSubject: {subject}\r\n",
        to.join(",\r\n ")
    );
    if let Some(id) = &mdn.original_message_id {
        out.extend(["In-Reply-To: ", id, "\r\nReferences: ", id, "\r\n"]);
    }
    if mdn.disposition.sending_mode == "mdn-sent-automatically" {
        out.push_str("Auto-Submitted: auto-replied\r\n");
    }
    let text = mdn
        .text_body
        .as_deref()
        .unwrap_or_default()
        .replace("\r\n", "\n")
        .replace('\n', "\r\n");
    let text: String = text
        .as_bytes()
        .chunks(57)
        .map(|line| STANDARD.encode(line) + "\r\n")
        .collect();
    format!(
        "{out}MIME-Version: 1.0\r\n\
         Content-Type: multipart/report; report-type={global}disposition-notification;\r\n boundary={boundary}\r\n\
         \r\n--{boundary}\r\n\
         Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: base64\r\n\r\n{text}\
         \r\n--{boundary}\r\n\
         Content-Type: message/{global}disposition-notification\r\nContent-Transfer-Encoding: {encoding}\r\n\r\n\
         {report}"
    )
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

/// A short text of plain characters as it is, and any other as encoded words.
fn header_text(text: &str, is_plain: fn(char) -> bool) -> String {
    if text.len() <= 2 * WORD_BYTES_MAX && text.chars().all(|c| c == ' ' || is_plain(c)) {
        return text.to_owned();
    }
    let text = text.replace(char::is_control, " ");
    let (mut words, mut rest) = (Vec::new(), text.as_str());
    while !rest.is_empty() {
        let (word, tail) = rest.split_at(rest.floor_char_boundary(WORD_BYTES_MAX));
        words.push(format!("=?utf-8?B?{}?=", STANDARD.encode(word)));
        rest = tail;
    }
    words.join("\r\n ")
}
