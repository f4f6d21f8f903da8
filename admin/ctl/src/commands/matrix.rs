//! The head of `everpost status --wan`: how each site reaches each other one.

use std::collections::BTreeSet;
use std::time::Duration;

use admin_api as api;
use admin_client::output;

/// The matrix, and then each pair of sites in a line; nothing where there is one site.
pub(super) fn lines(nodes: &[api::NodeUplinks]) -> Vec<String> {
    let sites: BTreeSet<&str> = nodes.iter().map(|node| node.site.as_str()).collect();
    if sites.len() < 2 {
        return Vec::new();
    }
    let (mut matrix, mut pairs) = (Vec::new(), Vec::new());
    for from in sites.iter().copied() {
        let own = || nodes.iter().filter(|node| node.site == from);
        let is_told = own().any(|node| node.unanswered.is_none());
        let mut row = vec![from.to_owned()];
        for to in sites.iter().copied() {
            if from == to {
                row.push("-".to_owned());
                continue;
            }
            let ways = own()
                .flat_map(|node| &node.ways)
                .filter(|way| way.site == to && way.used_seconds.is_some());
            let best = ways
                .filter_map(|way| Some((rank(way)?, way)))
                .min_by_key(|(rank, _)| *rank)
                .map(|(_, way)| way);
            let state = best.map_or(if is_told { "DOWN" } else { "?" }, |way| &way.condition);
            let of_best = |tell: fn(&api::Way) -> String| best.map_or_else(|| "-".to_owned(), tell);
            let waiting = own().find_map(|node| node.waiting.as_ref()?.get(to));
            let waiting = waiting.map_or_else(|| "?".to_owned(), u64::to_string);
            row.push(state.to_owned());
            pairs.push(vec![
                from.to_owned(),
                to.to_owned(),
                of_best(by),
                of_best(rtt),
                of_best(loss),
                waiting,
            ]);
        }
        matrix.push(row);
    }
    let headings: Vec<&str> = std::iter::once("FROM / TO").chain(sites).collect();
    let pairs = output::table_lines(&["FROM", "TO", "BY", "RTT", "LOSS", "MAIL WAITING"], &pairs);
    [output::table_lines(&headings, &matrix), pairs, Vec::new()].join(&String::new())
}

/// The less, the better; nothing for one that is down.
fn rank(way: &api::Way) -> Option<(usize, bool, u64)> {
    let place = ["UP", "PROBATION", "DEGRADED", "SUSPECT"]
        .iter()
        .position(|known| *known == way.condition)?;
    Some((place, way.uplink.is_empty(), way.rtt_micros))
}

fn by(way: &api::Way) -> String {
    let name = if way.uplink.is_empty() { "-" } else { &way.uplink };
    format!("{name}{}", if way.metered { " (metered)" } else { "" })
}

pub(super) fn rtt(way: &api::Way) -> String {
    match way.rtt_micros {
        0 => "-".to_owned(),
        micros => format!("{:.1} ms", Duration::from_micros(micros).as_secs_f64() * 1000.0),
    }
}

pub(super) fn loss(way: &api::Way) -> String {
    way.loss_permille
        .map_or_else(|| "-".to_owned(), |loss| format!("{}.{} %", loss / 10, loss % 10))
}
