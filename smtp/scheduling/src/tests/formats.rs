//! The records that hold plain text, against their fixtures.

use super::*;

impl Office {
    async fn check_record(&self, user: usize, kind: &str) {
        let mail = self.test.store.account(self.user(user));
        let record = outbox::list_records(&mail, kind, "").await.unwrap().pop().unwrap();
        let name = record.name.replace(&self.user(4).id.to_string(), "HOST");
        fixtures::v7!().check_bytes(kind, &name, &mail.read_value(&record.value).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn records_keep_their_keys_and_bytes() {
    let (office, lines) = (Office::new().await, format!("{START}|ORGANIZER:#user1|ATTENDEE:#user2"));
    office.add_team().await;
    office.save(office.team(1).await, &event(&lines)).await;
    office.check_record(1, "itip-host").await;
    office.check_record(4, "itip-organizer").await;
    office.delete(office.team(1).await).await;
    office.check_record(1, "itip-canceled").await;
    let request = Series::parse(message("REQUEST", 1, &lines).as_bytes()).unwrap();
    office
        .scheduling
        .remember(office.user(3), OUTSIDER, request)
        .await
        .unwrap();
    office.check_record(3, "itip-received").await;
}
