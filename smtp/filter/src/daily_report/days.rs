//! This node's counts by UTC day, and the file that keeps them. A crash loses the counts since the last save.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_types::daily_report::Counts;
use core_types::{Disk, DiskError, DiskErrorKind, OpenMode};
use tokio::sync::oneshot;

use super::DailyReport;

/// By days since 1970. Each day on which the node ran has an entry.
pub(super) type Days = BTreeMap<u64, Counts>;

impl DailyReport {
    /// Adds the latest counts to today's, saves them, and returns all days. The error is that of the file.
    pub(super) async fn collect(&self) -> (Days, Result<(), String>) {
        let (mut guard, mut result) = (self.days.lock().await, Ok(()));
        if guard.is_none() {
            let loaded = self.on_disk(load).await;
            *guard = Some(loaded.unwrap_or_else(|error| {
                result = Err(format!("cannot read {FILE}, so the counts start at zero: {error}"));
                Days::new()
            }));
        }
        let (days, today) = (guard.get_or_insert_default(), self.today());
        let before = days.clone();
        add(days.entry(today).or_default(), &self.parts.source.take_counts());
        while days.len() > DAYS_KEPT {
            let farthest = days.keys().copied().max_by_key(|day| day.abs_diff(today));
            days.retain(|day, _| Some(*day) != farthest);
        }
        if *days != before {
            let days = days.clone();
            let saved = self.on_disk(move |disk| save(disk, &days)).await;
            result = result.and_then(|()| saved.map_err(|error| format!("cannot save {FILE}: {error}")));
        }
        (days.clone(), result)
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        job: impl FnOnce(&dyn Disk) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (disk, (sender, result)) = (Arc::clone(&self.parts.disk), oneshot::channel());
        let job = move || drop(sender.send(job(disk.as_ref())));
        self.parts.pool.execute(Box::new(job));
        result.await.unwrap_or_else(|_| Err("the node is stopping".to_owned()))
    }
}

pub(super) fn add(sum: &mut Counts, counts: &Counts) {
    for (counter, count) in counts {
        let sum = sum.entry(*counter).or_default();
        *sum = sum.saturating_add(*count);
    }
}

fn load(disk: &dyn Disk) -> Result<Days, String> {
    let read = || -> Result<Vec<u8>, DiskError> {
        let file = disk.open(FILE, OpenMode::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?.min(FILE_BYTES_MAX)).unwrap_or(0)];
        file.read_exact_at(0, &mut bytes)?;
        Ok(bytes)
    };
    match read() {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| error.to_string()),
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(Days::new()),
        Err(error) => Err(error.to_string()),
    }
}

fn save(disk: &dyn Disk, days: &Days) -> Result<(), String> {
    let bytes = serde_json::to_vec(days).map_err(|error| error.to_string())?;
    let write = || -> Result<(), DiskError> {
        let temporary = format!("{FILE}.new");
        let file = disk.open(&temporary, OpenMode::CreateOrOpen)?;
        file.set_len(0)?;
        file.write_at(0, &bytes)?;
        file.sync_data()?;
        disk.rename(&temporary, FILE)
    };
    write().map_err(|error| error.to_string())
}

/// JSON, in the data directory.
pub(super) const FILE: &str = "daily-counters";
/// A larger file is corrupt.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// A report needs three. The rest leaves room for a wrong clock.
const DAYS_KEPT: usize = 8;
