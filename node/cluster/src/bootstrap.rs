//! Bootstrap: the first start of a new cluster's first node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use admin_types::settings;
use core_types::{GroupId, Incarnation};
use state::{DirectoryOp, FEATURE_LEVEL, MachineKind, Outcome, Refusal};
use tokio::task::JoinSet;

use crate::files::{self, FOUNDING, Founding, RESTORING};
use crate::{Cluster, StartError, upgrade};

/// How long a new group may take to elect its only voter.
const ELECTION_WAIT: Duration = Duration::from_secs(30);

impl Cluster {
    /// Creates the cluster from the file that `cluster init` left, and then removes the file. Does nothing without it.
    ///
    /// Every step is idempotent, so a start that is interrupted is simply repeated.
    pub(crate) async fn bootstrap(self: &Arc<Self>, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        let founding: Option<Founding> =
            files::read_value(self.disk.as_ref(), FOUNDING).map_err(|error| StartError::File(error.to_string()))?;
        let Some(founding) = founding else { return Ok(()) };
        let node = self.identity.node();
        let voters = BTreeSet::from([node]);
        let directory = self
            .groups
            .group(GroupId::DIRECTORY)
            .ok_or_else(|| failed("no directory"))?;
        directory.initialize(&voters).await.map_err(failed)?;
        let ops = [
            DirectoryOp::FoundCluster {
                cluster: founding.cluster,
                ca_certificate: founding.ca_certificate,
                ca_key: founding.ca_key,
                site: founding.site,
                site_name: founding.site_name,
                mailbox_groups: founding.mailbox_groups,
            },
            DirectoryOp::AddFirstNode {
                site: founding.site,
                name: founding.node_name,
                node_key: founding.node_key,
                address: founding.address,
            },
        ];
        for op in ops {
            self.bootstrap_op(op).await?;
        }
        for setting in settings::ALL {
            if let Some(value) = setting.initial() {
                let op = DirectoryOp::SetSetting {
                    name: setting.name.to_owned(),
                    value: Some(value),
                };
                self.bootstrap_op(op).await?;
            }
        }
        if self.config.encryption_key_file.is_some() {
            let op = DirectoryOp::SetSetting {
                name: settings::ENCRYPTION_REQUIRED.name.to_owned(),
                value: Some(settings::ON.to_owned()),
            };
            self.bootstrap_op(op).await?;
        }
        for group in 0..=founding.mailbox_groups {
            let group = GroupId(group);
            if group != GroupId::DIRECTORY {
                let opened = match self.groups.group(group) {
                    Some(opened) => opened,
                    None => {
                        self.open_group(group, Incarnation(1), MachineKind::Mailbox, tasks)
                            .await?
                    }
                };
                opened.initialize(&voters).await.map_err(failed)?;
            }
            // Until the new replica knows that it votes, a proposal would be sent to other nodes.
            let elected = self.store.groups().read_barrier(group, ELECTION_WAIT);
            elected.await.map_err(failed)?;
            // The directory comes first, as in an upgrade.
            upgrade::raise_group(self, group, FEATURE_LEVEL).await.map_err(failed)?;
            self.bootstrap_op(DirectoryOp::SetPlacement {
                group,
                voters: vec![node],
                learners: Vec::new(),
            })
            .await?;
        }
        let is_marked = files::read(self.disk.as_ref(), RESTORING).map_err(failed)?.is_some();
        if is_marked || self.config.bootstrap.restore_file.is_some() {
            self.store.directory().await_restore().await.map_err(failed)?;
        }
        if is_marked {
            files::remove(self.disk.as_ref(), RESTORING).map_err(failed)?;
        }
        files::remove(self.disk.as_ref(), FOUNDING).map_err(failed)?;
        tracing::info!("cluster created");
        Ok(())
    }

    /// Proposes a directory op. `AlreadyExists` is a success, because an interrupted start may have committed the op.
    async fn bootstrap_op(&self, op: DirectoryOp) -> Result<(), StartError> {
        match self.store.directory().propose(op).await.map_err(failed)? {
            Outcome::Refused(Refusal::AlreadyExists) => Ok(()),
            Outcome::Refused(refusal) => Err(failed(refusal)),
            _ => Ok(()),
        }
    }
}

fn failed(error: impl std::fmt::Display) -> StartError {
    StartError::Storage("initializing the cluster", error.to_string())
}
