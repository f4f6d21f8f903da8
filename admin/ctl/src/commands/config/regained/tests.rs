//! Which differences between a file and the cluster are rights, and what leaving them out does.

use super::super::{diff, read};
use super::*;

fn config(text: &str) -> Config {
    let (config, errors) = read::parse(text);
    assert!(errors.is_empty(), "{}", errors[0].text);
    config
}

/// The rights that a file would add to a cluster, and the changes that remain without them.
fn without_gains(live: &str, file: &str) -> (Vec<String>, Vec<String>) {
    let live = config(live);
    let mut wanted = diff::merge(&live, &config(file), true);
    let gained = (&rights_of(&wanted) - &rights_of(&live)).into_iter();
    let regained = Vec::from_iter(gained.filter(|right| right.widens(&live)).map(|right| Regained {
        right,
        line: 1,
        is_ended_by_file: false,
    }));

    leave_out(&mut wanted, &live, &Vec::from_iter(&regained));

    let changes = diff::changes(&live, &wanted);
    let rights = regained.iter().map(|it| it.right.to_string());
    (rights.collect(), changes.iter().flat_map(diff::Change::lines).collect())
}

#[test]
fn each_type_of_right_is_found_and_left_out() {
    const ANN: &str = r#"accounts."ann@x.test""#;
    for (section, live, file) in [
        (ANN, "", "forward_to = ['thief@y.test']\nkeep_copy = true"),
        (ANN, "", "send_as = ['@x.test']"),
        (ANN, "disabled = true", ""),
        (ANN, "", "shared = true"),
        ("policies.'*'", "links = false", "links = true"),
        ("policies.'*'", "link_password = true", "link_password = false"),
        (ANN, "no_send = true", "no_send = false"),
        (ANN, "protocols = 'imap'", "protocols = 'imap, pop3'"),
        (ANN, "protocols = 'imap'", ""),
        (ANN, "end_date = '2031-01-01'", "end_date = '2032-01-01'"),
        (ANN, "end_date = '2031-01-01'", ""),
        (ANN, "resource = 'room'\nbookers = ['a@x.test']", "resource = 'room'"),
        (ANN, "bookers = ['a@x.test']", "bookers = ['b@x.test']"),
        (
            "aliases",
            "'info@x.test' = ['a@x.test']",
            "'info@x.test' = ['b@x.test']",
        ),
        ("aliases", "", "'info@x.test' = ['b@x.test']"),
        (r#"domains."x.test""#, "", "catch_all = 'a@x.test'"),
        (
            r#"user_groups."hr@x.test""#,
            "members = ['a@x.test']",
            "members = ['a@x.test', 'B@x.test']",
        ),
        (r#"shares."hr@x.test""#, "'a@x.test' = 'read'", "'a@x.test' = 'full'"),
        ("administrators.eve", "role = 'read-only'", "role = 'owner'"),
        (
            "administrators.eve",
            "role = 'owner'\ndisabled = true",
            "role = 'owner'",
        ),
    ] {
        let (rights, changes) = without_gains(&format!("[{section}]\n{live}"), &format!("[{section}]\n{file}"));
        assert_eq!(rights.len(), 1, "{file:?} after {live:?}: {rights:?}");
        assert!(changes.is_empty(), "{file:?} after {live:?}: {changes:?}");
    }
}

#[test]
fn what_takes_rights_away_is_applied() {
    const ANN: &str = r#"accounts."ann@x.test""#;
    for (section, live, file) in [
        (ANN, "", "disabled = true"),
        (ANN, "", "protocols = 'imap'"),
        (ANN, "protocols = 'imap, pop3'", "protocols = 'imap'"),
        (ANN, "end_date = '2032-01-01'", "end_date = '2031-01-01'"),
        (ANN, "resource = 'room'", "resource = 'room'\nbookers = ['a@x.test']"),
        (r#"shares."hr@x.test""#, "'a@x.test' = 'full'", "'a@x.test' = 'read'"),
    ] {
        let (rights, changes) = without_gains(&format!("[{section}]\n{live}"), &format!("[{section}]\n{file}"));
        assert!(
            rights.is_empty() && !changes.is_empty(),
            "{file:?} after {live:?}: {rights:?}"
        );
    }
}

#[test]
fn a_list_loses_its_leavers_although_another_member_is_left_out() {
    let list = |members| format!("[user_groups.'hr@x.test']\nmembers = {members}");
    let (_, changes) = without_gains(&list("['a@x.test', 'b@x.test']"), &list("['a@x.test', 'c@x.test']"));
    assert_eq!(changes, ["~ user group hr@x.test", "    members: -b@x.test"]);
}
