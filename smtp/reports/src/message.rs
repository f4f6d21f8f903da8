//! The message that carries a report (RFC 7489 7.2.1.1, RFC 8460 5.3).

use admin_types::reports::ReportKind;
use core_types::{Address, UnixMillis};
use mime::compose::{Body, Composer};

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

    pub(crate) fn message(&self, to: &[Address], gzipped: &[u8], now: UnixMillis) -> Vec<u8> {
        let Self { domain, from, id, .. } = self;
        let (submitter, report_id) = (&from.domain, self.report_id());
        let (title, subject_id, media_type, extension) = match self.kind {
            ReportKind::Dmarc => ("a DMARC aggregate report", id, "application/gzip", "xml"),
            ReportKind::Tls => ("an SMTP TLS report", &report_id, "application/tlsrpt+gzip", "json"),
        };
        let subject = format!("Report Domain: {domain} Submitter: {submitter} Report-ID: <{subject_id}>");
        let header = Composer::with_return_path(Some(from))
            .from("", &from.to_string())
            .addresses("To", to)
            .date(now)
            .message_id(&report_id)
            .subject(&subject)
            .field("Auto-Submitted", "auto-generated");
        let (begin, end) = (self.begin / 1000, self.end / 1000);
        let file_name = format!("{submitter}!{domain}!{begin}!{end}!{id}.{extension}.gz");
        let parts = vec![
            Body::text(&format!("This is {title} for {domain} from {submitter}.\n")),
            Body::attachment(media_type, &file_name, gzipped),
        ];
        let boundary = format!("=_{id}");
        match self.kind {
            ReportKind::Dmarc => header.finish(Body::multipart("mixed", &boundary, parts)),
            ReportKind::Tls => header
                .field("TLS-Report-Domain", domain)
                .field("TLS-Report-Submitter", submitter.as_str())
                .field("TLS-Required", "No")
                .finish(Body::report("tlsrpt", &boundary, parts)),
        }
    }
}
