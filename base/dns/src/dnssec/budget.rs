//! Bounds the queries and the NSEC3 hashing of one validation.
//!
//! hickory bounds only the depth of queries. Responses whose proofs depend on each other make it send exponentially
//! many.

use std::sync::{Arc, OnceLock};

use hickory_proto::dnssec::rdata::DNSSECRData;
use hickory_proto::rr::{Name, RData, Record};
use tokio::sync::{Notify, Semaphore};

use crate::NO_ANSWER;

/// An NSEC3 proof with more iterations is bogus (RFC 9276 3.2 and appendix A). One with fewer is validated.
///
/// The RFC also allows a lower limit above which proofs count as unsigned. There is none here: without the hashes, any
/// NSEC3 record of such a zone would pass for the proof that a signed child zone is unsigned.
pub(super) const ITERATIONS_MAX: u16 = 500;
/// hickory asks for a zone's keys again for each RRset, so a long chain of aliases takes many.
const QUERIES_MAX: u32 = 500;
/// The NSEC3 iterations that count as one query: the limit, for a name of five labels.
const ITERATIONS_PER_QUERY: usize = 2500;

struct Spent {
    /// One permit for each query that was sent.
    queries: Semaphore,
    /// Describes the first zone that had too many iterations.
    excess: OnceLock<String>,
    unanswered: Notify,
}

tokio::task_local! {
    static SPENT: Arc<Spent>;
}

/// Drops a validation that exceeds the limit or is given up. If its queries failed instead, hickory could cache valid
/// keys as bogus.
pub(super) async fn limit<T>(validation: impl Future<Output = T>) -> Result<T, String> {
    let spent = Arc::new(Spent {
        queries: Semaphore::new(0),
        excess: OnceLock::new(),
        unanswered: Notify::new(),
    });
    tokio::select! {
        biased;
        _ = spent.queries.acquire_many(QUERIES_MAX + 1) => {
            Err(format!("DNSSEC validation takes more than {QUERIES_MAX} queries"))
        }
        () = spent.unanswered.notified() => Err(format!("{NO_ANSWER} from the name server")),
        result = SPENT.scope(Arc::clone(&spent), validation) => Ok(result),
    }
}

/// Ends the validation that is being polled, because a query has got no answer. It returns only outside a validation.
pub(super) async fn give_up() {
    if SPENT.try_with(|spent| spent.unanswered.notify_one()).is_ok() {
        std::future::pending::<()>().await;
    }
}

/// Counts a query of the validation that is being polled.
pub(super) fn count_query() {
    let _ = SPENT.try_with(|spent| spent.queries.add_permits(1));
}

/// Counts the NSEC3 proof in a response's authority section. It may take a hash for each label of the name.
pub(super) fn count_hashes(name: &Name, authorities: &[Record]) {
    let proofs = authorities.iter().filter_map(|record| match &record.data {
        RData::DNSSEC(DNSSECRData::NSEC3(nsec3)) => Some((nsec3.iterations(), &record.name)),
        _ => None,
    });
    let Some((iterations, owner)) = proofs.max() else {
        return;
    };
    let _ = SPENT.try_with(|spent| {
        let work = usize::from(iterations.min(ITERATIONS_MAX)) * name.iter().len();
        spent.queries.add_permits(work / ITERATIONS_PER_QUERY);
        if iterations > ITERATIONS_MAX {
            let zone = owner.base_name().to_ascii();
            let _ = spent.excess.set(format!(
                "the zone {zone} has {iterations} NSEC3 iterations, and the limit is {ITERATIONS_MAX} (RFC 9276)"
            ));
        }
    });
}

/// The zone with too many iterations that this validation has met, if any. hickory only says that a proof is bogus.
pub(super) fn excess() -> Option<String> {
    SPENT.try_with(|spent| spent.excess.get().cloned()).ok().flatten()
}
