//! A cluster of one node. Its single copy of the mail is no problem if the administrator has chosen that.

use admin_api::settings::{ON, ONE_SERVER};
use admin_api::{Check, HealthCode, Status};
use cluster::Cluster;

/// Drops `FEW_COPIES` if `one_server` is on, and otherwise offers that setting. A larger cluster keeps the warning.
pub(super) async fn assess(cluster: &Cluster, status: &mut Status) {
    if status.nodes.len() != 1 {
        return;
    }

    let setting = cluster.setting(ONE_SERVER.name).await.ok().flatten();
    apply_choice(&mut status.checks, setting.as_deref() == Some(ON));
}

fn apply_choice(checks: &mut Vec<Check>, is_chosen: bool) {
    if is_chosen {
        checks.retain(|check| !check.is(HealthCode::FewCopies));
        return;
    }

    for check in checks.iter_mut().filter(|check| check.is(HealthCode::FewCopies)) {
        check.advice.push_str(OFFER);
    }
}

const OFFER: &str = " If one server is your choice: `everpost setting set one_server on`.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_choice_of_one_server_ends_only_the_warning_about_copies() {
        let other = HealthCode::BackupFailed.check(String::new());
        let mut checks = vec![HealthCode::FewCopies.check(String::new()), other.clone()];

        apply_choice(&mut checks, false);
        assert!(checks[0].advice.contains("one_server on"));
        assert_eq!(checks[1], other);

        apply_choice(&mut checks, true);
        assert_eq!(checks, [other]);
    }
}
