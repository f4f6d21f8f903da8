//! `everpost stats`: the resources of the nodes, and the history of mail, spam and storage.

use admin_api::endpoints;
use admin_api::statistics::{HistoryPoint, NodeResources};
use admin_api::values::format_time;
use admin_client::Failure;
use admin_client::output::{self, octets, visible};

use super::Session;
use crate::cli::Stats;

impl Session {
    pub(super) async fn stats(&self, command: Stats) -> Result<(), Failure> {
        match command {
            Stats::Nodes => {
                let nodes = self.client.call(endpoints::RESOURCES).await?;
                if self.json {
                    return output::json(&nodes);
                }
                let rows: Vec<_> = nodes.into_iter().map(node_row).collect();
                output::table(&["NODE", "NAME", "CPU", "MEMORY", "PROCESS", "DISK"], &rows, "no nodes");
            }
            Stats::Mail { days } => {
                let history = self.client.call(endpoints::HISTORY).await?;
                if self.json {
                    return output::json(&history);
                }
                let points = if days { history.days } else { history.hours };
                let headings = [
                    "FROM", "RECEIVED", "SENT", "BOUNCED", "JUNK", "HELD", "REFUSED", "STORED",
                ];
                output::table(
                    &headings,
                    &points.iter().map(point_row).collect::<Vec<_>>(),
                    "no history",
                );
                for name in &history.missing_nodes {
                    output::note(&format!(
                        "warning: {} did not answer, and is not counted",
                        visible(name)
                    ));
                }
            }
        }
        Ok(())
    }
}

fn node_row(node: NodeResources) -> Vec<String> {
    let share = |used, total| format!("{} of {}", octets(used), octets(total));
    let mut row = vec![node.node.to_string(), node.name];
    match node.resources {
        Some(load) => row.extend([
            format!("{}% of {}", load.cpu_percent, load.cpu_count),
            share(load.memory_used_bytes, load.memory_total_bytes),
            octets(load.process_bytes),
            share(load.disk_used_bytes, load.disk_total_bytes),
        ]),
        None => row.push("unknown".to_owned()),
    }
    row
}

fn point_row(point: &HistoryPoint) -> Vec<String> {
    let counts = [
        point.received,
        point.sent,
        point.bounced,
        point.junk,
        point.held,
        point.refused,
    ];
    let mut row = vec![format_time(point.time)];
    row.extend(counts.map(|count| count.to_string()));
    row.push(octets(point.stored_bytes));
    row
}
