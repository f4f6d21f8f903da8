//! Turns a server's error document into a sentence with a remedy.

use xml::{Options, Reader};

/// The cause of a failed request, without markup. The document in it may be cut off.
pub(crate) fn explain(cause: &str) -> String {
    let Some(code) = element(cause, "Code") else {
        // The page of a proxy or a web server says no more than the status in front of it.
        let status = cause.split('<').next().unwrap_or_default();
        return status.trim_end_matches([' ', ':']).to_owned();
    };

    let mut text = format!("the server answered {code}");
    if let Some(message) = element(cause, "Message") {
        text += &format!(" ({})", message.trim_end_matches('.'));
    }
    if let Some(remedy) = remedy(&code) {
        text += &format!("; {remedy}");
    }
    text
}

/// The text of the first element with this name.
fn element(document: &str, name: &str) -> Option<String> {
    let start = document.find(&format!("<{name}>"))?;
    let mut reader = Reader::new(document.get(start..)?, Options::LENIENT);
    let element = reader.read_element(&mut |_, _| Ok(true)).ok()?;
    let text = element.text.trim().replace(char::is_control, " ");
    (!text.is_empty()).then_some(text)
}

fn remedy(code: &str) -> Option<&'static str> {
    Some(match code {
        "InvalidAccessKeyId" => "check the access key ID and the endpoint",
        "SignatureDoesNotMatch" => "check the secret access key",
        "ExpiredToken" | "InvalidToken" => "renew AWS_SESSION_TOKEN",
        "AccessDenied" => "the access key must be allowed to list, read, write and delete in the bucket",
        "NoSuchBucket" => "create the bucket, or correct its name",
        "AuthorizationHeaderMalformed" | "PermanentRedirect" => "check the options region and endpoint of the target",
        "RequestTimeTooSkewed" => "correct this machine's clock",
        // The refusals of path style by Alibaba OSS and Tencent COS.
        "SecondLevelDomainForbidden" | "PathStyleDomainForbidden" => "add the option addressing=virtual to the target",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_document_becomes_a_sentence() {
        let start = "GET failed: 404 Not Found: <?xml version=\"1.0\"?> <Error><Code>NoSuchBucket</Code>";
        let remedy = "create the bucket, or correct its name";
        for (cause, expected) in [
            (
                format!("{start}<Message>It &amp; more.</Message><RequestId>1"),
                format!("the server answered NoSuchBucket (It & more); {remedy}"),
            ),
            (
                format!("{start}<Mess"),
                format!("the server answered NoSuchBucket; {remedy}"),
            ),
            ("502 Bad Gateway: <html>".to_owned(), "502 Bad Gateway".to_owned()),
            ("connection refused".to_owned(), "connection refused".to_owned()),
        ] {
            assert_eq!(explain(&cause), expected);
        }
    }
}
