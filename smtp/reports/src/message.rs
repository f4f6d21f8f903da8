//! The message that carries a report (RFC 7489 7.2.1.1, RFC 8460 5.3).

use admin_types::reports::ReportKind;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::{Address, UnixMillis};

/// What a report says about itself.
pub(crate) struct Heading {
    pub(crate) kind: ReportKind,
    /// The domain whose policy it is about. It is a valid host name.
    pub(crate) domain: String,
    pub(crate) from: Address,
    /// Hexadecimal digits.
    pub(crate) id: String,
    /// In milliseconds since 1970.
    pub(crate) begin: u64,
    pub(crate) end: u64,
}

impl Heading {
    /// The ID in the form of a Message-ID, without angle brackets.
    pub(crate) fn report_id(&self) -> String {
        format!("{}@{}", self.id, self.from.domain)
    }

    pub(crate) fn message(&self, to: &[Address], gzipped: &[u8], now: UnixMillis) -> String {
        let Self { domain, from, id, .. } = self;
        let (submitter, report_id) = (&from.domain, self.report_id());
        let (title, subject_id, head, media_type, extension) = match self.kind {
            ReportKind::Dmarc => (
                "a DMARC aggregate report",
                id,
                "Content-Type: multipart/mixed".to_owned(),
                "application/gzip",
                "xml",
            ),
            ReportKind::Tls => (
                "an SMTP TLS report",
                &report_id,
                format!(
                    "TLS-Report-Domain: {domain}\r\nTLS-Report-Submitter: {submitter}\r\nTLS-Required: No\r\n\
                     Content-Type: multipart/report; report-type=\"tlsrpt\""
                ),
                "application/tlsrpt+gzip",
                "json",
            ),
        };
        let to: Vec<String> = to.iter().map(Address::to_string).collect();
        let lines: Vec<String> = gzipped.chunks(57).map(|line| STANDARD.encode(line)).collect();
        let (to, content, date) = (to.join(",\r\n "), lines.join("\r\n"), mime::format_date(now));
        let (begin, end) = (self.begin / 1000, self.end / 1000);
        format!(
            "Return-Path: <{from}>\r\nFrom: {from}\r\nTo: {to}\r\nDate: {date}\r\nMessage-ID: <{report_id}>\r\n\
             Subject: Report Domain: {domain}\r\n Submitter: {submitter}\r\n Report-ID: <{subject_id}>\r\n\
             Auto-Submitted: auto-generated\r\nMIME-Version: 1.0\r\n{head};\r\n boundary=\"=_{id}\"\r\n\r\n\
             --=_{id}\r\nContent-Type: text/plain; charset=us-ascii\r\n\r\n\
             This is {title} for {domain} from {submitter}.\r\n\r\n\
             --=_{id}\r\nContent-Type: {media_type}\r\nContent-Transfer-Encoding: base64\r\n\
             Content-Disposition: attachment;\r\n filename=\"{submitter}!{domain}!{begin}!{end}!{id}.{extension}.gz\"\r\n\
             \r\n{content}\r\n--=_{id}--\r\n"
        )
    }
}
