//! The Email property `everpost:senderAuthentication`: what our SMTP server found out about the sender.

use serde_json::{Value, json};

/// The property's value for a message with this header; null if our server did not check the message.
pub(crate) fn of(header: &[u8]) -> Value {
    let Some(field) = own_results(header) else {
        return Value::Null;
    };
    let result = |method: &str| {
        let words = field
            .split(';')
            .filter_map(|it| it.split_whitespace().next()?.strip_prefix(method));
        // One valid signature is enough.
        words.min_by_key(|word| *word != "pass").unwrap_or("none")
    };
    let (spf, dkim, dmarc) = (result("spf="), result("dkim="), result("dmarc="));
    let verdict = match (dmarc, spf) {
        ("pass" | "fail", _) => dmarc,
        (_, "fail" | "softfail") if dkim != "pass" => "fail",
        _ => "none",
    };
    json!({ "verdict": verdict, "spf": spf, "dkim": dkim, "dmarc": dmarc })
}

/// RFC 8601 4.1: our field stands right above our Received field, and names the same host. All that a sender wrote is
/// below that, whatever name it claims.
fn own_results(header: &[u8]) -> Option<&str> {
    let mut pairs = mime::fields(header).zip(mime::fields(header).skip(1));
    let (results, received) = pairs.find(|(above, below)| above.is("Received") || below.is("Received"))?;
    let text = str::from_utf8(results.value)
        .ok()
        .filter(|_| results.is("Authentication-Results"))?;
    let (host, rest) = text.split_once(";\r\n\tiprev=")?;
    let by = format!("\r\n\tby {} with ", host.trim());
    String::from_utf8_lossy(received.value).contains(&by).then_some(rest)
}
