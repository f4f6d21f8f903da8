//! The operations on stored scripts.

use super::*;
use crate::ScriptError;
use crate::storage::{SCRIPT_BYTES_MAX, SCRIPTS_MAX};

fn code<T: std::fmt::Debug>(result: Result<T, ScriptError>) -> &'static str {
    result.unwrap_err().code().unwrap_or("none")
}

async fn names(scripts: &Scripts) -> Vec<(String, bool)> {
    let list = scripts.list().await.unwrap();
    list.into_iter().map(|script| (script.name, script.active)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_large_active_script_is_renamed_and_still_runs() {
    let rig = Rig::new(1).await;
    let (scripts, comment) = (rig.scripts(1), "# padding\n".repeat(10_000));
    let source = format!("{REQUIRE}{comment}fileinto \"Archive\";");
    scripts.put("a", source.as_bytes()).await.unwrap();
    scripts.put("b", b"").await.unwrap();
    scripts.activate(Some("a")).await.unwrap();
    assert_eq!(code(scripts.rename("a", "b").await), "ALREADYEXISTS");
    scripts.rename("a", "ü").await.unwrap();
    assert_eq!(names(&scripts).await, [("b".to_owned(), false), ("ü".to_owned(), true)]);
    assert_eq!(scripts.get("ü").await.unwrap(), source.as_bytes());
    assert_eq!(code(scripts.get("a").await), "NONEXISTENT");
    assert_eq!(code(scripts.activate(Some("a")).await), "NONEXISTENT");
    assert_eq!(code(scripts.delete("ü").await), "ACTIVE");
    rig.send(MESSAGE).await;
    scripts.activate(None).await.unwrap();
    scripts.delete("ü").await.unwrap();
    rig.send(MESSAGE).await;
    assert_eq!(rig.filed(1).await, ["Archive", "INBOX"]);
}

#[tokio::test(start_paused = true)]
async fn names_sources_sizes_and_counts_are_checked() {
    let rig = Rig::new(1).await;
    let scripts = rig.scripts(1);
    for name in ["", "a\nb", "\u{2028}", &"n".repeat(513)] {
        assert!(matches!(scripts.put(name, b"keep;").await, Err(ScriptError::BadName)));
    }
    let invalid = scripts.put("a", b"keep;\nkeap;").await.unwrap_err().to_string();
    assert!(invalid.starts_with("line 2: "), "{invalid}");
    scripts.have_space("a", SCRIPT_BYTES_MAX).await.unwrap();
    assert_eq!(
        code(scripts.have_space("a", SCRIPT_BYTES_MAX + 1).await),
        "QUOTA/MAXSIZE"
    );
    for number in 0..SCRIPTS_MAX {
        scripts.put(&number.to_string(), b"keep;").await.unwrap();
    }
    assert_eq!(code(scripts.put("a", b"keep;").await), "QUOTA/MAXSCRIPTS");
    rig.test.store.account(rig.user(1)).set_quota(Some(1)).await.unwrap();
    assert_eq!(code(scripts.put("0", b"discard;").await), "QUOTA");
    scripts.put("0", b"stop;").await.unwrap();
    scripts.activate(Some("0")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn at_level_1_no_script_is_stored_and_mail_arrives() {
    let rig = Rig::new(1).await;
    rig.test.groups.set_level(1);
    let error = rig.scripts(1).put("a", b"keep;").await.unwrap_err().to_string();
    assert!(error.contains("cluster upgrade"), "{error}");
    assert!(matches!(rig.send(MESSAGE).await, Delivered::Placed(_)));
}

#[tokio::test(start_paused = true)]
async fn a_script_activated_without_the_directory_runs_and_is_marked_later() {
    let rig = Rig::new(1).await;
    let (store, id) = (&rig.test.store, rig.user(1).id);
    let is_marked = async || {
        store
            .directory()
            .query(|it| crate::marker::is_set(it, id))
            .await
            .unwrap()
    };
    rig.test.set_available(GroupId::DIRECTORY, false);
    rig.set(1, r#"fileinto "Archive";"#).await;
    rig.send(MESSAGE).await;
    assert_eq!(rig.filed(1).await, ["Archive"]);
    assert!(!is_marked().await);
    let worker = worker::Workers::default().register("sieve");
    tokio::spawn(crate::sweep_markers(store.clone(), Arc::new(|_| true), worker));
    tokio::time::sleep(Duration::from_secs(400)).await;
    rig.test.set_available(GroupId::DIRECTORY, true);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(is_marked().await);
    rig.scripts(1).activate(None).await.unwrap();
    assert!(!is_marked().await);
}

#[tokio::test(start_paused = true)]
async fn an_import_follows_the_source_and_leaves_what_the_user_did() {
    let rig = Rig::new(1).await;
    let scripts = rig.scripts(1);
    let import = async |all: &[(&str, &str)], active: &str, dry_run| {
        let source = admin_types::groupware_import::SieveImport {
            scripts: all
                .iter()
                .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()))
                .collect(),
            active: Some(active.to_owned()),
            is_complete: true,
            dry_run,
        };
        let result = scripts.import(&source).await.unwrap();
        let it = result.counts;
        (
            [it.created, it.updated, it.deleted, it.present, it.kept],
            result.skipped.len(),
        )
    };
    let state = async || {
        let all = names(&scripts).await.into_iter();
        String::from_iter(all.map(|(name, is_active)| if is_active { name.to_uppercase() } else { name }))
    };
    let first = [
        ("a", "keep;"),
        ("b", "keep;"),
        ("c", "keep;"),
        ("d", "keep;"),
        ("e", "keap;"),
    ];
    assert_eq!(
        (import(&first, "a", true).await, state().await),
        (([4, 0, 0, 0, 0], 1), String::new())
    );
    assert_eq!(
        (import(&first, "a", false).await, state().await.as_str()),
        (([4, 0, 0, 0, 0], 1), "Abcd")
    );
    assert_eq!(
        (import(&[], "", false).await, state().await.as_str()),
        (([0; 5], 0), "Abcd")
    );

    scripts.put("c", b"discard;").await.unwrap();
    scripts.delete("d").await.unwrap();
    let second = [("b", "stop;"), ("c", "stop;"), ("d", "stop;")];
    assert_eq!(
        (import(&second, "b", false).await, state().await.as_str()),
        (([0, 1, 1, 0, 2], 0), "Bc")
    );
    assert_eq!(scripts.get("c").await.unwrap(), b"discard;");

    scripts.activate(None).await.unwrap();
    assert_eq!(
        (import(&second, "b", false).await, state().await.as_str()),
        (([0, 0, 0, 1, 2], 0), "bc")
    );
}
