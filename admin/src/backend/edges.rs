//! The interface to the node's edges.

use admin_api::edges::{Edge, NewEdge};
use admin_error::AdminError;
use async_trait::async_trait;

/// Lists, pairs and revokes edges.
#[async_trait]
pub trait Edges: Send + Sync {
    /// The edges, with what each reports to this node.
    async fn list(&self) -> Result<Vec<Edge>, AdminError>;

    /// Pairs and records an edge whose names and addresses are valid.
    async fn add(&self, edge: NewEdge) -> Result<(), AdminError>;

    /// Revokes an edge, whether or not it answers.
    async fn remove(&self, name: &str) -> Result<(), AdminError>;
}
