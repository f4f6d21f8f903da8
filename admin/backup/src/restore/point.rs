//! A point is soon thinned out, so a lock keeps the schedule from pruning its files during a restore.

use admin_client::{Exit, Failure};

use crate::repository::{Lock, Purpose, Repository};

/// Fails if a prune is running or the point is gone. Returns no lock if the target is read-only.
pub(super) async fn lock(repository: &Repository, id: &str) -> Result<Option<Lock>, Failure> {
    let lock = match Lock::acquire(repository, Purpose::Create).await {
        Ok(lock) => Some(lock),
        Err(failure) if failure.exit == Exit::TryAgain => return Err(failure),
        Err(_) => None,
    };

    let failure = match repository.has_snapshot(id).await {
        Ok(true) => return Ok(lock),
        Ok(false) => {
            let text = format!("the point {id} was removed meanwhile, so nothing was restored: run the command again");
            Failure::new(Exit::TryAgain, text)
        }
        Err(failure) => failure,
    };
    if let Some(lock) = lock {
        lock.release().await;
    }
    Err(failure)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Access;
    use crate::repository::Snapshot;

    #[tokio::test]
    async fn a_point_is_locked_only_while_it_exists_and_no_prune_runs() {
        let (dir, access) = (tempfile::tempdir().unwrap(), Access::default());
        let repository = Repository::open_or_create(dir.path().to_str().unwrap(), &access)
            .await
            .unwrap();
        let id = repository.publish(&Snapshot::default()).await.unwrap();

        let held = lock(&repository, &id).await.unwrap().unwrap();
        assert!(Lock::acquire(&repository, Purpose::Prune).await.is_err());
        held.release().await;

        let prune = Lock::acquire(&repository, Purpose::Prune).await.unwrap();
        let failure = lock(&repository, &id).await.err().unwrap();
        assert_eq!(failure.exit, Exit::TryAgain);
        repository.delete_snapshots(std::slice::from_ref(&id)).await.unwrap();
        prune.release().await;

        let failure = lock(&repository, &id).await.err().unwrap();
        assert!(failure.message.contains("was removed"), "{failure}");
        Lock::acquire(&repository, Purpose::Prune)
            .await
            .unwrap()
            .release()
            .await;
    }
}
