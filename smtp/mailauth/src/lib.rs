//! Mail authentication: SPF, DKIM, DMARC, ARC and SRS.

mod results;

pub use results::{Dkim, Dmarc, DmarcRecord, Observer, Policy, Results, Spf, Verdict};
