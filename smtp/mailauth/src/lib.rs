//! Mail authentication: SPF, DKIM, DMARC, ARC and SRS.
