//! What holds for any received report and any published destination. The fuzz targets and the seeded tests share it.

use admin_types::reports::ReportKind;
use core_types::{Address, Domain};
use dns::Dns;

use crate::archive::gzip;
use crate::destinations::{DESTINATIONS_MAX, for_dmarc, for_tls};
use crate::received::parse;
use crate::summary::{ROWS_MAX, VALUE_CHARS_MAX};

/// Reads an attachment. Returns whether it is a report.
///
/// # Panics
/// If a property does not hold.
pub fn report(data: &[u8]) -> bool {
    let is_short = |text: &String| text.chars().count() <= VALUE_CHARS_MAX;
    let Ok(report) = parse(data).inspect_err(|reason| assert!(is_short(reason), "{reason}")) else {
        return false;
    };
    if matches!(data, [b'<' | b'{', ..]) {
        assert_eq!(parse(&gzip(data).unwrap_or_default()).as_ref(), Ok(&report));
    }
    let texts = report
        .rows
        .iter()
        .flat_map(|row| [&row.source, &row.result, &row.detail]);
    assert!(
        texts
            .chain([&report.organization, &report.report_id, &report.domain])
            .all(is_short)
    );
    assert!(report.rows.len() <= ROWS_MAX && report.rows.is_sorted_by_key(|row| row.passed));
    let total = |passed: bool| {
        let rows = report.rows.iter().filter(|row| row.passed == passed);
        rows.map(|row| row.count).fold(0, u64::saturating_add)
    };
    if report.rows.len() < ROWS_MAX {
        assert_eq!(total(true), report.passed);
        // A TLS report states its total of failures apart from their details.
        assert!(report.kind == ReportKind::Tls || total(false) == report.failed);
    }
    true
}

/// Looks up where both kinds of reports go. Returns the addresses for DMARC.
///
/// # Panics
/// If there are too many destinations, or one cannot be used.
pub async fn destinations(dns: &dyn Dns, domain: &Domain, report_to: &[String]) -> Vec<Address> {
    let dmarc = for_dmarc(dns, domain, report_to).await.unwrap_or_default();
    for found in [&dmarc, &for_tls(dns, domain).await.unwrap_or_default()] {
        assert!(found.addresses.len() + found.urls.len() <= DESTINATIONS_MAX);
        assert!(
            found
                .urls
                .iter()
                .all(|url| url.to_ascii_lowercase().starts_with("https:"))
        );
        for address in &found.addresses {
            assert!(address.is_ascii() && !address.domain.is_literal(), "{address}");
            assert_eq!(Address::parse(&address.to_string()).as_ref(), Ok(address));
        }
    }
    dmarc.addresses
}
