//! Mail and logins while the cluster is being restored.

use directory::recovery::Recovery;
use mailstore::testing::TestStore;
use smtp::Role;
use state::records::Scope;

use super::support::{Setup, plain};

#[tokio::test(start_paused = true)]
async fn every_recipient_is_deferred_until_the_restore_has_ended() {
    let test = TestStore::new(1).await;
    let directory = test.store.directory();
    directory.await_restore().await.unwrap();

    let mut client = Setup::new(&test, Role::Relay).greeted().await;
    client
        .script(&[
            ("MAIL FROM:<a@other.example>", "250"),
            ("RCPT TO:<user1@example.test>", "451 4.3.2"),
            ("RCPT TO:<nobody@example.test>", "451 4.3.2"),
            ("RCPT TO:<ann@not-restored.example>", "451 4.3.2"),
            ("RCPT TO:<postmaster>", "451 4.3.2"),
        ])
        .await;

    let mut record = directory.load::<Recovery>(&Scope::Cluster, "").await.unwrap();
    record.value.is_unfinished = false;
    directory.save(&Scope::Cluster, record).await.unwrap();
    client
        .script(&[
            ("RCPT TO:<user1@example.test>", "250"),
            ("RCPT TO:<nobody@example.test>", "550 5.1.1"),
        ])
        .await;
}

#[tokio::test(start_paused = true)]
async fn no_login_or_trusted_network_is_refused_during_a_restore() {
    let test = TestStore::new(1).await;
    test.store.directory().await_restore().await.unwrap();

    let mut client = Setup::new(&test, Role::Submission).greeted().await;
    let login = format!("AUTH PLAIN {}", plain("not-restored@example.test", "secret"));
    client
        .script(&[
            (login.as_str(), "454"),
            ("MAIL FROM:<printer@example.test>", "451 4.3.2"),
        ])
        .await;
}
