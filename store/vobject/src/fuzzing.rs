//! The body of the fuzz target, which the property tests also run.

use crate::{
    CompFilter, Component, Export, Format, Kind, Retrieval, Summary, TimeRange, Zone, busy, instance, occurrences,
    split, unpack, validate,
};

/// Imports any bytes, and queries and exports the result.
///
/// # Panics
/// Two functions disagree.
pub fn run(data: &[u8]) {
    if let Ok(object) = Component::parse(data) {
        let _ = occurrences(&object, YEAR_2026, &Zone::UTC);
    }
    for part in unpack(data.to_vec()).unwrap_or_default().parts {
        let _ = part.split(&mut crate::Effort::default());
    }
    for format in [Format::Calendar, Format::Card] {
        let _ = crate::repaired(format, data, "u");
        let mut export = Export::new(format, "");
        for imported in split(format, data).unwrap_or_default().objects {
            assert_eq!(
                validate(format, imported.text.as_bytes()).as_ref(),
                Ok(&imported.summary)
            );
            for version in [crate::CardVersion::V3, crate::CardVersion::V4] {
                let _ = version.convert(imported.text.as_bytes());
            }
            export.push(imported.text.as_bytes());
            if let Ok(object) = Component::parse(imported.text.as_bytes()) {
                assert_eq!(Component::parse(object.to_string().as_bytes()).as_ref(), Ok(&object));
                query(&object, &imported.summary);
            }
        }
        assert!(format == Format::Card || Component::parse(export.finish().as_bytes()).is_ok());
    }
}

fn query(object: &Component, summary: &Summary) {
    let inner = CompFilter {
        name: summary.kind.name().to_owned(),
        time_range: Some(YEAR_2026),
        ..CompFilter::default()
    };
    let filter = CompFilter {
        name: object.name.clone(),
        components: vec![inner],
        ..CompFilter::default()
    };
    let matches = filter.matches(object, &Zone::UTC);
    if let Some(last) = occurrences(object, YEAR_2026, &Zone::UTC).unwrap_or_default().last() {
        assert!(filter.may_match(summary));
        assert!(summary.kind == Kind::FreeBusy || matches == Ok(true));
        let _ = last.recurrence_id.as_ref().map(|id| instance(object, id));
    }
    let _ = busy(object, YEAR_2026, &Zone::UTC, &|_| false);
    let _ = Retrieval {
        expand: Some(YEAR_2026),
        ..Retrieval::default()
    }
    .apply(object, &Zone::UTC);
}

const YEAR_2026: TimeRange = TimeRange {
    start: 1_767_225_600,
    end: 1_798_761_600,
};
