//! Message bodies and body parts, with their Content fields (RFC 2045, RFC 2046).

use super::field;
use super::transfer::{self, end_of_header};

/// A MIME entity: the body of a message, or a part of a multipart.
#[derive(Clone, Debug)]
#[must_use]
pub struct Body {
    /// The Content fields, the blank line, and the content up to the end of the last part.
    pub(super) start: Vec<u8>,
    /// The close delimiters.
    pub(super) end: Vec<u8>,
    is_8bit: bool,
}

impl Body {
    /// Plain text, with any kind of line ends.
    pub fn text(text: &str) -> Self {
        Self::typed_text("text/plain", &[], text)
    }

    /// Text of another media type. The charset is added to the parameters.
    pub fn typed_text(media_type: &str, parameters: &[(&str, &str)], text: &str) -> Self {
        let parameters = [parameters, &[("charset", "utf-8")]].concat();
        Self::text_with_fields(&content_type(media_type, &parameters), text)
    }

    /// Text under well-formed Content fields that name no transfer encoding.
    pub fn text_with_fields(fields: &[u8], text: &str) -> Self {
        let (encoding, content) = transfer::encode_text(text, false);
        Self::leaf(fields, encoding, &content)
    }

    /// A part in base64, which cannot contain a delimiter. Its multipart may have a boundary that others know.
    pub fn base64_part(media_type: &str, parameters: &[(&str, &str)], content: &[u8]) -> Self {
        let mut part = Self::leaf(
            &content_type(media_type, parameters),
            "base64",
            &transfer::base64(content),
        );
        // The delimiter that follows ends the last line.
        part.start.truncate(part.start.len() - "\r\n".len());
        part
    }

    /// An attached file.
    pub fn attachment(media_type: &str, file_name: &str, content: &[u8]) -> Self {
        let disposition = field::with_parameters("Content-Disposition", "attachment", &[("filename", file_name)]);
        let fields = [content_type(media_type, &[]), disposition].concat();
        Self::leaf(&fields, "base64", &transfer::base64(content))
    }

    /// Content that keeps its octets, such as a returned message or the fields of a report (RFC 2046 5.2.1).
    pub fn unencoded(media_type: &str, content: &[u8]) -> Self {
        Self::unencoded_with_fields(&content_type(media_type, &[]), content)
    }

    /// The same under well-formed Content fields. If they name a transfer encoding, the content already has it.
    pub fn unencoded_with_fields(fields: &[u8], content: &[u8]) -> Self {
        if !crate::fields(fields).any(|field| field.is("Content-Transfer-Encoding")) {
            return Self::leaf(fields, transfer::identity(content), content);
        }
        Self {
            start: [fields, b"\r\n", content].concat(),
            end: Vec::new(),
            is_8bit: !content.is_ascii(),
        }
    }

    /// A last part whose unencoded content the caller writes; see [`super::Composer::finish_streamed`].
    pub fn streamed(media_type: &str) -> Self {
        Self::leaf(&content_type(media_type, &[]), "8bit", &[])
    }

    /// A multipart. The authors of its parts must be unable to predict the boundary.
    pub fn multipart(subtype: &str, boundary: &str, parts: Vec<Self>) -> Self {
        let fields = content_type(&format!("multipart/{subtype}"), &[("boundary", boundary)]);
        Self::join(fields, boundary, parts)
    }

    /// A `multipart/report` (RFC 6522), with a boundary as for [`Self::multipart`].
    pub fn report(report_type: &str, boundary: &str, parts: Vec<Self>) -> Self {
        let parameters = [("report-type", report_type), ("boundary", boundary)];
        Self::join(content_type("multipart/report", &parameters), boundary, parts)
    }

    /// The entity on its own, without the header of a message.
    #[must_use]
    pub fn into_bytes(mut self) -> Vec<u8> {
        self.start.extend(self.end);
        self.start
    }

    fn leaf(fields: &[u8], encoding: &str, content: &[u8]) -> Self {
        Self {
            start: [fields, &end_of_header(encoding), content].concat(),
            end: Vec::new(),
            is_8bit: encoding == "8bit",
        }
    }

    fn join(fields: Vec<u8>, boundary: &str, parts: Vec<Self>) -> Self {
        let (mut start, mut end) = (fields, Vec::new());
        // RFC 2045 6.4: a multipart is labelled like its widest part.
        let is_8bit = parts.iter().any(|part| part.is_8bit);
        if is_8bit {
            start.extend(field::structured("Content-Transfer-Encoding", "8bit"));
        }
        for part in parts {
            start.extend(std::mem::replace(&mut end, part.end));
            start.extend(delimiter(boundary));
            start.extend(part.start);
        }
        end.extend(close_delimiter(boundary));
        Self { start, end, is_8bit }
    }
}

/// The line before each part (RFC 2046 5.1.1). Before the first part, its leading CRLF ends the header.
#[must_use]
pub fn delimiter(boundary: &str) -> Vec<u8> {
    format!("\r\n--{boundary}\r\n").into_bytes()
}

/// The line after the last part.
#[must_use]
pub fn close_delimiter(boundary: &str) -> Vec<u8> {
    format!("\r\n--{boundary}--\r\n").into_bytes()
}

/// Without quotes if no value needs them, because users' filters look for `report-type=delivery-status`.
fn content_type(media_type: &str, parameters: &[(&str, &str)]) -> Vec<u8> {
    if !parameters.iter().all(|(_, value)| field::is_token(value)) {
        return field::with_parameters("Content-Type", media_type, parameters);
    }
    let mut value = media_type.to_owned();
    value.extend(parameters.iter().flat_map(|&(name, value)| ["; ", name, "=", value]));
    field::structured("Content-Type", &value)
}
