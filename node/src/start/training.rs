//! Builds the node's spam classifier.

use std::sync::Arc;

use cluster::Cluster;
use core_types::BlockingPool;
use filter::training::Classifier;
use tokio::task::JoinSet;

pub(super) fn open(cluster: &Cluster, pool: Arc<dyn BlockingPool>) -> Classifier {
    Classifier::new(cluster.store.clone(), pool, cluster.config.cache_sizes().spam_models)
}

/// Starts training and the loading of models.
pub(super) fn start(cluster: &Cluster, classifier: &Classifier, tasks: &mut JoinSet<()>) {
    tasks.spawn(classifier.run(&cluster.workers));
}
