//! The interface to the jobs and statistics of the cluster's members.

use admin_api::Caller;
use admin_api::backup::BackupReport;
use admin_api::backup_destination::{BackupSecrets, Medium};
use admin_api::jobs::{Job, Jobs, Location, NewJob, StoredBackup};
use admin_api::recovery_file::{NewRecovery, RecoveryFile};
use admin_api::statistics::{History, NodeResources};
use admin_error::AdminError;
use async_trait::async_trait;
use core_types::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The jobs and statistics of all members. It does not check the caller's rights.
#[async_trait]
pub trait Operations: Send + Sync {
    /// This node.
    fn node(&self) -> NodeId;

    /// The CPU, memory and disk of every member.
    async fn resources(&self) -> Result<Vec<NodeResources>, AdminError>;

    /// The sum of the members' histories.
    async fn history(&self) -> Result<History, AdminError>;

    /// The jobs of every member.
    async fn jobs(&self) -> Result<Jobs, AdminError>;

    /// One job of a member.
    async fn job(&self, node: NodeId, id: String) -> Result<Option<Job>, AdminError>;

    /// Starts a job on a member.
    async fn start(&self, node: NodeId, job: ApprovedJob) -> Result<Job, AdminError>;

    /// Cancels a job of a member, unless it has ended.
    async fn cancel(&self, node: NodeId, id: String) -> Result<(), AdminError>;

    /// The newest backups that a member finds in a location.
    async fn backups(&self, node: NodeId, location: Location) -> Result<Vec<StoredBackup>, AdminError>;

    /// Why a member cannot write backups to a location, if it cannot. The schedule creates no folder.
    async fn test_target(
        &self,
        node: NodeId,
        location: Location,
        is_scheduled: bool,
    ) -> Result<Option<String>, AdminError>;

    /// The mount points of this node's other disks and network shares.
    async fn backup_disks(&self) -> Result<Vec<String>, AdminError>;

    /// Where a member stores a folder.
    async fn medium(&self, node: NodeId, folder: String) -> Result<Medium, AdminError>;

    /// Tests a new target of the schedule on this node, and creates its folder.
    async fn prepare_destination(&self, location: Location, secrets: BackupSecrets) -> Result<(), AdminError>;

    /// The recovery file, with what this node's environment and key file add to the settings.
    async fn recovery_file(&self) -> Result<RecoveryFile, AdminError>;

    /// The results of this node's backups that wait for the directory's quorum, each with its time.
    fn unsaved_reports(&self) -> &Mutex<Vec<(u64, BackupReport)>>;

    /// Writes those results to this node's disk, if they have changed and the disk takes them.
    async fn flush_reports(&self);
}

/// A job that its caller may start. It is sent between nodes as JSON.
#[derive(Serialize, Deserialize)]
pub struct ApprovedJob {
    /// What was asked for.
    pub request: NewJob,
    /// The location that the request gives or names. It is empty for maintenance.
    pub location: Location,
    /// Who asked.
    pub caller: Caller,
    /// That person's tenant.
    pub tenant: Option<String>,
    /// The target, secrets and choices of the restore of a new cluster. Such a job runs on the node that is asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<NewRecovery>,
}
