//! The birthday calendar.

use vobject::{Component, Time, TimeRange, Zone};

use super::*;

async fn names(home: &Home) -> Vec<String> {
    let calendars = home.collections(Kind::Calendar).await.unwrap();
    calendars.into_iter().map(|it| it.name).collect()
}

#[tokio::test(start_paused = true)]
async fn each_form_of_a_birthday_recurs_on_its_day() {
    let office = Office::new().await;
    let (book, other) = (office.book().await, office.create(Kind::AddressBook, "club").await);
    let cards = [
        "FN:Ann|BDAY:1990-01-05",
        "FN:Bob|BDAY:19851224T000000Z",
        "FN:Cy|BDAY:--0704",
        "FN:Dee|BDAY;X-APPLE-OMIT-YEAR=1604:1604-02-29",
        "FN:Eve|BDAY:0000-03-01",
        "FN:No day|BDAY:1990-02-30",
        "FN:Text|BDAY;VALUE=text:circa 1800",
        "FN:None",
    ];
    for (number, lines) in cards.into_iter().enumerate() {
        let uid = number.to_string();
        put(&book, &uid, &card(&uid, lines)).await.unwrap();
    }
    put(&other, "twin", &card("twin", cards[0])).await.unwrap();
    let (calendar, mut found) = (office.calendar(1, BIRTHDAYS).await, Vec::new());
    let year = TimeRange::parse(Some("20410101"), Some("20420101")).unwrap();
    let entries = calendar.entries_between(year.start, year.end).await.unwrap();
    for object in calendar.read(&entries).await.unwrap() {
        vobject::validate(vobject::Format::Calendar, &object.bytes).unwrap();
        let parsed = Component::parse(&object.bytes).unwrap();
        for it in vobject::occurrences(&parsed, year, &Zone::UTC).unwrap() {
            assert!(it.all_day && it.end - it.start == 86_400);
            found.push(format!("{:.8} {}", Time::utc(it.start).to_string(), title(&object)));
        }
    }
    found.sort();
    let expected = [
        "20410105 🎂 Ann (1990)",
        "20410228 🎂 Dee",
        "20410301 🎂 Eve",
        "20410704 🎂 Cy",
        "20411224 🎂 Bob (1985)",
    ];
    assert_eq!(found, expected);
}

#[tokio::test(start_paused = true)]
async fn it_follows_the_contacts_is_read_only_and_makes_nobody_busy() {
    let office = Office::new().await;
    assert_eq!(names(&office.home(1).await).await, [DEFAULT]);
    put(&office.book().await, "a", &card("a", "FN:Ann|BDAY:--0105"))
        .await
        .unwrap();
    assert_eq!(names(&office.home(1).await).await, [DEFAULT, BIRTHDAYS]);
    let before = office.calendar(1, BIRTHDAYS).await;
    assert!(matches!(
        put(&before, "x", &event("x", "SUMMARY:x")).await,
        Err(Error::Denied)
    ));
    assert!(matches!(before.remove().await, Err(Error::Denied)));
    assert!(before.properties.transparent && before.for_free_busy(0, i64::MAX).await.unwrap().is_empty());
    let all = office.home(1).await.all_calendars().unwrap();
    all.share("user2@example.test", Some(Rights::Write)).await.unwrap();
    assert_eq!(names(&office.home(2).await).await, [DEFAULT]);

    put(&office.book().await, "a", &card("a", "FN:Anna|BDAY:--0105"))
        .await
        .unwrap();
    let after = office.calendar(1, BIRTHDAYS).await;
    assert_eq!(titles(&after).await, ["🎂 Anna"]);
    assert_ne!(after.ctag, before.ctag);
    assert!(matches!(
        after.changes(Some(&before.sync_token), 9).await,
        Err(Error::InvalidToken)
    ));
    after
        .update(|it| it.display_name = Some("Cake".to_owned()))
        .await
        .unwrap();
    assert_eq!(office.calendar(1, BIRTHDAYS).await.display_name(), "Cake");
}

#[tokio::test(start_paused = true)]
async fn a_stored_calendar_of_that_name_stays_the_users() {
    let office = Office::new().await;
    put(&office.book().await, "a", &card("a", "FN:Ann|BDAY:--0105"))
        .await
        .unwrap();
    let (home, path) = (office.home(1).await, records::Path::new(Kind::Calendar, BIRTHDAYS));
    home.ensure_collection(&path, b"{}".to_vec()).await.unwrap();
    let calendar = office.calendar(1, BIRTHDAYS).await;
    put(&calendar, "x", &event("x", "SUMMARY:Mine")).await.unwrap();
    assert_eq!(titles(&calendar).await, ["Mine"]);
    assert_eq!(names(&home).await, [DEFAULT, BIRTHDAYS]);
}

#[tokio::test(start_paused = true)]
async fn beside_older_nodes_there_is_no_birthday_calendar() {
    let office = Office::new().await;
    office.test.groups.set_level(6);
    let ann = card("a", "FN:Ann|BDAY:1990-01-05");
    put(&office.book().await, "a", &ann).await.unwrap();
    assert_eq!(names(&office.home(1).await).await, [DEFAULT]);
    office.test.groups.set_level(7);
    assert!(names(&office.home(1).await).await.contains(&BIRTHDAYS.to_owned()));
}
