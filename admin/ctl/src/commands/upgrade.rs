//! `node list` and `cluster upgrade`: what the members run, and raising the feature level.

use admin_api::{self as api, endpoints};
use admin_client::{Exit, Failure, output};
use serde::Serialize;

use super::{NODE_HEADINGS, Session, node_row};
use crate::cli::Consent;

#[derive(Serialize)]
struct ListedNode<'a> {
    #[serde(flatten)]
    status: &'a api::NodeStatus,
    version: Option<&'a str>,
    max_level: Option<u32>,
}

impl Session {
    pub(super) async fn nodes(&self) -> Result<(), Failure> {
        let status = self.client.call(endpoints::STATUS).await?;
        // A node of the first release lacks the endpoint, and one whose directory is being rebuilt cannot answer.
        let versions = self.client.call(endpoints::VERSIONS).await.ok();
        let listed = status.nodes.iter().map(|status| {
            let mut members = versions.iter().flat_map(|versions| &versions.nodes);
            let member = members.find(|member| member.node == status.node);
            ListedNode {
                status,
                version: member.and_then(|member| member.version.as_deref()),
                max_level: member.and_then(|member| member.max_level),
            }
        });
        let listed: Vec<ListedNode<'_>> = listed.collect();
        if self.json {
            return output::json(&listed);
        }
        let row = |node: &ListedNode<'_>| {
            let level = node.max_level.map_or_else(|| "-".to_owned(), |level| level.to_string());
            let encrypted = match node.status.encrypted {
                Some(true) => "yes",
                Some(false) => "no",
                None => "-",
            };
            [
                node_row(node.status),
                vec![node.version.unwrap_or("-").to_owned(), level],
                vec![
                    node.status.roles.join(","),
                    output::visible(node.status.failure_domain.as_deref().unwrap_or_default()),
                    encrypted.to_owned(),
                ],
            ]
            .concat()
        };
        let headings = [
            &NODE_HEADINGS[..],
            &["VERSION", "MAX LEVEL", "ROLES", "FAILURE DOMAIN", "ENCRYPTED"],
        ]
        .concat();
        output::table(&headings, &listed.iter().map(row).collect::<Vec<_>>(), "no nodes");
        if let Some(versions) = versions.filter(|versions| versions.level < versions.target_level) {
            output::note(&format!(
                "The cluster is at feature level {}. Once every node supports level {}, run `everpost cluster upgrade`.",
                versions.level, versions.target_level
            ));
        }
        Ok(())
    }

    pub(super) async fn upgrade(&self, consent: Consent) -> Result<(), Failure> {
        let mut versions = self.client.call(endpoints::VERSIONS).await.map_err(|failure| {
            if failure.exit != Exit::NoSuchObject {
                return failure;
            }
            let text = "this node still runs the previous version: restart it with the new one first";
            Failure::new(Exit::NotAllowed, text)
        })?;
        let (level, target) = (versions.level, versions.target_level);
        let obstacles = versions.obstacles();
        let plan = format!(
            "Every node is ready. The feature level will rise from {level} to {target}. After that, the previous \
             version cannot be put back."
        );
        let text = if level >= target {
            format!("The cluster is at feature level {level}; there is nothing to upgrade.")
        } else if !obstacles.is_empty() {
            let text = format!(
                "the cluster is not ready for feature level {target}:\n  {}",
                obstacles.join("\n  ")
            );
            if !consent.dry_run {
                return Err(Failure::new(Exit::NotAllowed, text));
            }
            text
        } else if consent.dry_run {
            plan
        } else {
            output::note(&plan);
            output::confirm(consent.yes, "upgrade", "nothing was done")?;
            versions = self.client.call(endpoints::UPGRADE).await?;
            format!("The cluster is now at feature level {}.", versions.level)
        };
        if self.json {
            return output::json(&versions);
        }
        text.lines().for_each(output::line);
        Ok(())
    }
}
