//! DMARC aggregate reports and TLS reports, sent and received.
