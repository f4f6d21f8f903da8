//! Which mail escapes a policy of `reject`.

use mailauth::testing::FakeDns;
use mailstore::testing::TestStore;
use state::records::Scope;

use super::*;
use crate::screening::lists::{Change, Sender};
use crate::screening::tests::{client, results};

const FROM: &str = "From: ann@firm.example\r\n";

struct World {
    test: TestStore,
    node: Screening,
}

#[derive(Clone, Copy)]
struct Mail<'a> {
    sender: &'a str,
    spf: Verdict,
    signer: &'a str,
    header: &'a str,
    /// Local parts. The first leads to the first account, and so on.
    to: &'a [&'a str],
}

/// Nothing in it is authenticated.
const MAIL: Mail<'_> = Mail {
    sender: "relay@out.lists.example",
    spf: Verdict::None,
    signer: "",
    header: FROM,
    to: &["user1"],
};
const WITH_SPF: Mail<'_> = Mail {
    spf: Verdict::Pass,
    ..MAIL
};

impl World {
    async fn new() -> Self {
        let test = TestStore::new(2).await;
        let node = Screening::new(test.store.clone(), FakeDns::with(&[]));
        Self { test, node }
    }

    async fn edit(&self, scope: &Scope, sender: &str, action: Option<Action>) {
        let mut change = Change::default();
        change.entries.insert(Sender::parse(sender).unwrap(), action);
        lists::change(self.test.store.directory(), scope, &change)
            .await
            .unwrap();
    }

    async fn check(&self, mail: Mail<'_>) -> Result<Option<Override>, u16> {
        let client = client("192.0.2.1", mail.sender);
        let mut results = results(&client, mail.spf, mail.signer);
        (results.dmarc.verdict, results.dmarc.applied) = (Verdict::Fail, Policy::Reject);
        results.dmarc.header_from = "firm.example".to_owned();
        let recipients = mail
            .to
            .iter()
            .zip(&self.test.accounts)
            .map(|(name, account)| DeliverTo {
                address: Address::parse(&format!("{name}@example.test")).unwrap(),
                accounts: vec![account.clone()],
                foreign: Vec::new(),
                notify: 0,
                original: None,
            });
        let failure = DmarcFailure {
            client: &client,
            recipients: &recipients.collect::<Vec<_>>(),
            results: &results,
            header: mail.header.as_bytes(),
        };
        self.node.dmarc_override(failure).await.map_err(|reply| reply.code)
    }
}

#[tokio::test(start_paused = true)]
async fn an_allow_entry_counts_only_for_what_is_authenticated() {
    let world = World::new().await;
    let account = &world.test.accounts[0];
    let header = &format!("{FROM}List-Post: <mailto:Team@lists.example?subject=x>\r\n");
    let signed = Mail {
        sender: "a@other.example",
        signer: "lists.example",
        ..MAIL
    };
    for (entry, mail, is_allowed) in [
        ("192.0.2.0/24", MAIL, true),
        ("192.0.2.2", WITH_SPF, false),
        ("lists.example", WITH_SPF, true),
        ("lists.example", signed, true),
        (
            "lists.example",
            Mail {
                header: &FROM.repeat(2),
                ..signed
            },
            false,
        ),
        ("out.lists.example", MAIL, false),
        (MAIL.sender, WITH_SPF, true),
        (MAIL.sender, MAIL, false),
        ("team@lists.example", Mail { header, ..signed }, true),
        (
            "team@lists.example",
            Mail {
                header,
                signer: "other.example",
                ..MAIL
            },
            false,
        ),
        (
            "team@lists.example",
            Mail {
                sender: "team-bounces+7@lists.example",
                ..WITH_SPF
            },
            true,
        ),
        ("team@lists.example", WITH_SPF, false),
        ("ann@firm.example", WITH_SPF, false),
        (
            "firm.example",
            Mail {
                sender: "ann@firm.example",
                ..MAIL
            },
            false,
        ),
        (".example", WITH_SPF, false),
        (
            "co.uk",
            Mail {
                sender: "a@co.uk",
                signer: "any.co.uk",
                ..MAIL
            },
            false,
        ),
    ] {
        for scope in [
            Scope::Cluster,
            Scope::Domain(account.address.domain.clone()),
            Scope::Account(account.id),
        ] {
            world.edit(&scope, entry, Some(Action::Allow)).await;
            let found = world.check(mail).await.unwrap();
            assert_eq!(
                found == Some(Override::Allowed),
                is_allowed,
                "{entry} for {}: {found:?}",
                mail.sender
            );
            world.edit(&scope, entry, None).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_recipient_does_not_decide_for_another() {
    let world = World::new().await;
    let second = world.test.accounts[1].id;
    world
        .edit(&Scope::Account(second), "lists.example", Some(Action::Allow))
        .await;
    assert_eq!(world.check(WITH_SPF).await, Ok(None));
    let both = Mail {
        to: &["user1", "user2"],
        ..WITH_SPF
    };
    assert_eq!(
        world.check(both).await,
        Ok(Some(Override::SomeRecipients([second].into())))
    );
}

#[tokio::test(start_paused = true)]
async fn authenticated_list_mail_and_mail_to_postmaster_are_not_rejected() {
    let world = World::new().await;
    for (sender, field) in [
        (MAIL.sender, "List-ID: <team.lists.example>\r\n"),
        (MAIL.sender, "Precedence: List\r\n"),
        ("team+bounces-1-user1=example.test@lists.example", ""),
        ("owner-team@lists.example", ""),
    ] {
        let header = &format!("{FROM}{field}");
        for (spf, signer, expected) in [
            (Verdict::Pass, "", Ok(Some(Override::MailingList))),
            (Verdict::Fail, "lists.example", Ok(Some(Override::MailingList))),
            (Verdict::TempError, "", Err(451)),
            (Verdict::None, "", Ok(None)),
        ] {
            let found = world
                .check(Mail {
                    sender,
                    spf,
                    signer,
                    header,
                    ..MAIL
                })
                .await;
            assert_eq!(found, expected, "{sender} {field} {spf}");
        }
    }
    let header = &format!("{FROM}List-Unsubscribe: <https://lists.example/>\r\n");
    assert_eq!(world.check(Mail { header, ..WITH_SPF }).await, Ok(None));
    let complaint = Mail {
        to: &["Postmaster"],
        ..MAIL
    };
    assert_eq!(world.check(complaint).await, Ok(Some(Override::Postmaster)));
}

#[tokio::test(start_paused = true)]
async fn an_own_post_is_known_by_its_author_id_and_list() {
    let world = World::new().await;
    let list = Address::parse("team@lists.example").unwrap();
    world.node.record_sent(world.test.accounts[0].id, "<1@x>", &[list]);
    for (author, id, sender, expected) in [
        ("user1", 1, "team-bounces@lists.example", Override::OwnPost),
        ("user2", 1, "team-bounces@lists.example", Override::MailingList),
        ("user1", 2, "team-bounces@lists.example", Override::MailingList),
        ("user1", 1, "team-bounces@other.example", Override::MailingList),
    ] {
        let header = &format!("From: {author}@example.test\r\nMessage-ID: <{id}@x>\r\n");
        assert_eq!(
            world
                .check(Mail {
                    sender,
                    header,
                    ..WITH_SPF
                })
                .await,
            Ok(Some(expected))
        );
    }
}

#[test]
fn trust_in_a_sealer_ends_where_a_stranger_changes_the_message() {
    // From the oldest set on: the sealer, whether it authenticated the author, whether the message is unchanged since.
    for (chain, is_trusted) in [
        (&[("a.test", true, true)][..], true),
        (&[("mx.b.test", true, true)], true),
        (&[("a.test", false, true)], false),
        (&[("nota.test", true, true)], false),
        (&[("a.test", true, true), ("x.test", false, true)], true),
        (&[("a.test", true, false), ("b.test", false, true)], true),
        (&[("a.test", true, false), ("x.test", true, true)], false),
        (&[("x.test", true, true), ("a.test", false, true)], false),
        (
            &[("a.test", true, false), ("x.test", true, true), ("b.test", false, true)],
            false,
        ),
    ] {
        let sets = chain
            .iter()
            .map(|&(domain, authenticates_author, is_unchanged)| ArcSet {
                domain: domain.to_owned(),
                selector: "s".to_owned(),
                client: None,
                authenticates_author,
                is_unchanged,
            });
        let sets: Vec<_> = sets.collect();
        assert_eq!(trusted_set(&sets, "a.test, b.test").is_some(), is_trusted, "{chain:?}");
    }
}
