//! Hands the system's time zone database to `vobject`, at the start and after each update of its files.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use cluster::Cluster;
use tokio::task::{JoinSet, spawn_blocking};

/// Call it before the listeners start.
pub(super) async fn start(cluster: &Cluster, tasks: &mut JoinSet<()>) {
    let worker = cluster.workers.register("time-zones");
    let mut known = spawn_blocking(|| follow(None)).await.unwrap_or_default();
    tasks.spawn(async move {
        loop {
            worker.tick(INTERVAL).await;
            let _run = worker.start();
            known = spawn_blocking(move || follow(known)).await.unwrap_or_default();
        }
    });
}

/// Reads the database unless its index begins with the known line, which names its version. Returns that line.
fn follow(known: Option<String>) -> Option<String> {
    let directory = PathBuf::from(std::env::var_os("TZDIR").unwrap_or_else(|| DIRECTORY.into()));
    let index = fs::read_to_string(directory.join("tzdata.zi")).ok()?;
    let first_line = index.lines().next().map(str::to_owned);
    if first_line != known
        && let Some(version) = vobject::follow_zone_database(&index, &|name| fs::read(directory.join(name)).ok())
    {
        tracing::info!(version, "using the system's time zone database");
    }
    first_line
}

const DIRECTORY: &str = "/usr/share/zoneinfo";
const INTERVAL: Duration = Duration::from_secs(3600);
