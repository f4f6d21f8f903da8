//! What `everpost status` says of groups that go on, or went on, at one node without the others.

use admin_api as api;
use admin_client::output::duration;

/// A line for each group that is alone now, and for each that was merged lately.
pub(super) fn lines(groups: &[api::GroupStatus], now: u64) -> Vec<String> {
    let ago = |time: u64| duration(now.saturating_sub(time));
    let mut lines = Vec::new();
    for group in groups {
        if let Some(alone) = &group.alone {
            let since = alone
                .since
                .map_or_else(String::new, |since| format!(" for {}", ago(since)));
            let state = match (alone.merging, alone.accounts) {
                (false, _) => "to be merged".to_owned(),
                (true, 0) => "being merged".to_owned(),
                (true, accounts) => format!("being merged, {} of {accounts} accounts done", alone.accounts_merged),
            };
            lines.push(format!(
                "group {} has been in survivor mode on this node{since}: {} changes, {state}",
                group.group, alone.changes
            ));
        }
        if let Some(merged) = &group.merged {
            let mut line = format!(
                "group {}: the survivor-mode changes of node {} were merged {} ago: {} changes in {} accounts, {} \
                 messages",
                group.group,
                merged.node,
                ago(merged.time),
                merged.changes,
                merged.accounts,
                merged.messages
            );
            if merged.renumbered > 0 {
                line.push_str(&format!("; {} got new UIDs", merged.renumbered));
            }
            if merged.rehomed > 0 {
                line.push_str(&format!(
                    "; {} went to another mailbox because theirs was deleted",
                    merged.rehomed
                ));
            }
            lines.push(line);
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_done_alone_is_told_until_it_is_merged_and_afterwards() {
        let alone = api::GroupStatus {
            group: 3,
            alone: Some(api::Alone {
                since: Some(60_000),
                changes: 120,
                merging: true,
                shown: true,
                accounts_merged: 5,
                accounts: 12,
            }),
            ..api::GroupStatus::default()
        };
        let merged = api::GroupStatus {
            group: 4,
            merged: Some(api::Merged {
                node: 2,
                time: 0,
                changes: 9,
                accounts: 1,
                messages: 7,
                renumbered: 2,
                rehomed: 0,
            }),
            ..api::GroupStatus::default()
        };
        assert_eq!(
            lines(&[alone, api::GroupStatus::default(), merged], 180_000),
            [
                "group 3 has been in survivor mode on this node for 2 min: 120 changes, being merged, 5 of 12 \
                 accounts done",
                "group 4: the survivor-mode changes of node 2 were merged 3 min ago: 9 changes in 1 accounts, 7 \
                 messages; 2 got new UIDs",
            ]
        );
    }
}
