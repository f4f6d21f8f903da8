//! Delegates, and the private events of grantees.

use mailstore::StoreError;
use state::Refusal;

use super::*;

async fn delegate(office: &Office, rights: Option<Rights>) -> Result<()> {
    office
        .home(1)
        .await
        .all_calendars()?
        .share("user2@example.test", rights)
        .await
}

/// What the second user can read of others' calendars.
async fn listed(office: &Office) -> Vec<(String, Rights)> {
    let mut shared = office
        .groupware
        .shared_with(office.user(2), Kind::Calendar)
        .await
        .unwrap();
    shared.retain(|it| it.rights >= Rights::Read);
    shared.into_iter().map(|it| (it.name, it.rights)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_delegate_has_all_calendars_also_later_ones_and_nothing_else() {
    let office = Office::new().await;
    delegate(&office, Some(Rights::Read)).await.unwrap();
    office.create(Kind::Calendar, "later").await;
    office.share("later", 2, Rights::Write).await;
    let expected = [(DEFAULT.to_owned(), Rights::Read), ("later".to_owned(), Rights::Write)];
    assert_eq!(listed(&office).await, expected);
    let text = event("a", "SUMMARY:Lunch");
    assert!(matches!(
        put(&office.calendar(2, DEFAULT).await, "a", &text).await,
        Err(Error::Denied)
    ));

    delegate(&office, Some(Rights::Write)).await.unwrap();
    put(&office.calendar(2, DEFAULT).await, "a", &text).await.unwrap();
    let delegators = office.groupware.delegators(office.user(2)).await.unwrap();
    assert_eq!(
        Vec::from_iter(delegators.iter().map(|it| (it.0.id, it.1))),
        [(office.user(1).id, Rights::Write)]
    );
    let home = office.home(2).await;
    assert!(home.collections(Kind::AddressBook).await.unwrap().is_empty() && home.all_calendars().is_err());
    let inbox = office.home(1).await.collection(Kind::Inbox, DEFAULT).await.unwrap();
    put(&inbox, "message", &text).await.unwrap();
    let inbox = office.home(2).await.collection(Kind::Inbox, DEFAULT).await.unwrap();
    assert!(titles(&inbox).await.is_empty());
    assert!(
        office
            .home(3)
            .await
            .collections(Kind::Calendar)
            .await
            .unwrap()
            .is_empty()
    );

    delegate(&office, None).await.unwrap();
    assert_eq!(listed(&office).await, [("later".to_owned(), Rights::Write)]);
    assert!(office.groupware.delegators(office.user(2)).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_delegates_calendars_stay_listed_while_the_owner_is_unreachable() {
    let mut office = Office::new().await;
    for number in 4.. {
        if office.user(2).group != office.user(1).group {
            break;
        }
        office.test.accounts[1] = office
            .test
            .add_account(&format!("user{number}@example.test"), None)
            .await;
    }
    office.create(Kind::Calendar, "work").await;
    let (all, address) = (
        office.home(1).await.all_calendars().unwrap(),
        office.user(2).address.to_string(),
    );
    all.share(&address, Some(Rights::Write)).await.unwrap();
    let before = listed(&office).await;
    office.test.set_available(office.user(1).group, false);
    assert_eq!((before.len(), listed(&office).await), (2, before));
}

#[tokio::test(start_paused = true)]
async fn delegation_needs_every_node_to_know_it() {
    let office = Office::new().await;
    office.test.groups.set_level(6);
    let refused = delegate(&office, Some(Rights::Read)).await;
    assert!(matches!(
        refused,
        Err(Error::Store(StoreError::Refused(Refusal::NeedsLevel(7))))
    ));
}

#[tokio::test(start_paused = true)]
async fn a_grantees_private_event_is_seen_by_its_author_and_the_owner() {
    let office = Office::new().await;
    for user in [2, 3] {
        office.share(DEFAULT, user, Rights::Write).await;
    }
    let seen = async |user: usize| titles(&office.calendar(user, DEFAULT).await).await.join(" ");
    let save = async |user: usize, uid: &str, lines: &str| {
        put(&office.calendar(user, DEFAULT).await, uid, &event(uid, lines)).await
    };
    save(2, "a", "SUMMARY:Doctor|CLASS:PRIVATE").await.unwrap();
    assert_eq!(
        [seen(1).await, seen(2).await, seen(3).await],
        ["Doctor", "Doctor", "Busy"]
    );
    assert!(matches!(
        save(3, "a", "SUMMARY:Mine|CLASS:PRIVATE").await,
        Err(Error::Denied)
    ));
    save(1, "a", "SUMMARY:Dentist|CLASS:PRIVATE").await.unwrap();
    assert_eq!(seen(2).await, "Dentist");

    // Nobody hides the event of another, and what the owner hides is hidden from its author.
    save(2, "a", "SUMMARY:Open").await.unwrap();
    assert!(matches!(
        save(3, "a", "SUMMARY:Open|CLASS:PRIVATE").await,
        Err(Error::Denied)
    ));
    save(2, "a", "SUMMARY:Again|CLASS:PRIVATE").await.unwrap();
    save(2, "a", "SUMMARY:Open").await.unwrap();
    save(1, "a", "SUMMARY:Salary|CLASS:PRIVATE").await.unwrap();
    assert_eq!(seen(2).await, "Busy");

    let calendar = office.calendar(3, DEFAULT).await;
    calendar
        .import(event("b", "SUMMARY:Gym|CLASS:PRIVATE").into())
        .await
        .unwrap();
    assert_eq!([seen(2).await, seen(3).await], ["Busy Busy", "Busy Gym"]);
    calendar.delete("b.ics", &Condition::Any).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn beside_older_nodes_a_grantee_adds_no_private_event() {
    let office = Office::new().await;
    office.test.groups.set_level(6);
    office.share(DEFAULT, 2, Rights::Write).await;
    let calendar = office.calendar(2, DEFAULT).await;
    let private = put(&calendar, "a", &event("a", "SUMMARY:Doctor|CLASS:PRIVATE")).await;
    assert!(matches!(private, Err(Error::Denied)));
    put(&calendar, "a", &event("a", "SUMMARY:Open")).await.unwrap();
    assert_eq!(calendar.entries().await.unwrap()[0].author, None);
}
