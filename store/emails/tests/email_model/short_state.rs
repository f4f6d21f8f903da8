//! Short forms of the states of an account with many mailboxes.

use core_types::MailboxName;
use core_types::limits::RETENTION;
use emails::ShortStates;

use crate::world::World;

const SERIES: &str = "email/a";
const MINUTE: u64 = 60_000;

impl World {
    async fn with_many_mailboxes() -> Self {
        let mut world = Self::new(0).await;
        for number in 0..159 {
            let name = MailboxName::parse(&number.to_string()).unwrap();
            world.mailboxes.push(world.owner.create(name, None).await.unwrap());
            world.append(*world.mailboxes.last().unwrap()).await;
        }
        world
    }

    /// The state, and its short form from a node that has cached nothing.
    async fn states(&self) -> (String, String) {
        let long = emails::state(&self.owner).await.unwrap();
        let short = ShortStates::default().shorten(&self.owner, SERIES, &long, true).await;
        assert_eq!(self.expand(&short).await, long);
        (long, short)
    }

    async fn expand(&self, text: &str) -> String {
        ShortStates::expand(&self.owner, text).await.unwrap()
    }

    async fn change_mailboxes(&self, count: usize) {
        for _ in 0..count {
            self.append(self.any_mailbox()).await;
        }
    }

    async fn baseline_count(&self) -> usize {
        self.owner.all_records().await.unwrap().len().saturating_sub(1)
    }
}

#[tokio::test]
async fn a_state_stays_short_and_every_earlier_one_can_be_expanded() {
    let (world, mut earlier) = (World::with_many_mailboxes().await, Vec::new());
    for _ in 0..60 {
        let (long, short) = world.states().await;
        assert!(long.len() > 3000 && short.len() <= 256, "{short}");
        assert_eq!(world.states().await.1, short, "another node gives the same");
        earlier.push((long, short));
        world.change().await;
    }
    for (long, short) in earlier {
        assert_eq!(world.expand(&short).await, long);
        assert_eq!(world.expand(&long).await, long);
    }
    assert!((2..=8).contains(&world.baseline_count().await));
}

#[tokio::test]
async fn baselines_are_limited_and_go_after_the_retention_time() {
    let world = World::with_many_mailboxes().await;
    let (_, first) = world.states().await;
    for _ in 0..20 {
        world.change_mailboxes(25).await;
        world.states().await;
    }
    assert_eq!(world.baseline_count().await, 17);
    world.test.clock.advance(15 * MINUTE);
    let (long, short) = world.states().await;
    assert!(short.len() < 64 && world.baseline_count().await == 18);

    world.test.clock.advance(RETENTION.as_secs() * 1000 + MINUTE);
    world.change_mailboxes(25).await;
    world.states().await;
    assert_eq!(world.baseline_count().await, 2);
    assert_eq!(world.expand(&short).await, long);
    let forgotten = world.expand(&first).await;
    assert!(world.snapshot().await.email_changes(&forgotten, 9).await.is_err());
}

#[tokio::test]
async fn a_state_stays_long_below_the_feature_level_and_without_a_quorum() {
    let world = World::with_many_mailboxes().await;
    world.test.groups.set_level(6);
    let (long, short) = world.states().await;
    assert_eq!(short, long);
    world.test.groups.set_level(7);
    world.test.groups.set_alone(world.group(), Some(true));
    let (long, short) = world.states().await;
    assert_eq!((short, world.baseline_count().await), (long, 0));
}

#[tokio::test]
async fn a_damaged_short_form_is_no_other_state() {
    let world = World::with_many_mailboxes().await;
    world.states().await;
    world.change_mailboxes(3).await;
    let ((long, short), snapshot) = (world.states().await, world.snapshot().await);
    for at in 1..short.len() {
        for text in [short[..at].to_owned(), format!("{}A{}", &short[..at], &short[at + 1..])] {
            let state = world.expand(&text).await;
            assert!(
                state == long || snapshot.email_changes(&state, 9).await.is_err(),
                "{text}"
            );
        }
    }
}

#[tokio::test]
async fn baselines_keep_their_keys_and_bytes_and_a_released_short_state_expands() {
    let (world, long) = (World::new(0).await, format!("{}.not base64", "AQID".repeat(260)));
    let short = ShortStates::default().shorten(&world.owner, SERIES, &long, true).await;
    let records = world.owner.all_records().await.unwrap();
    assert_eq!(records.len(), 2);
    for (key, record) in records {
        fixtures::v7!().check_bytes(
            &key.kind,
            &key.name,
            &world.owner.read_value(&record.value).await.unwrap(),
        );
    }
    let released = fixtures::v7!().bytes("short-state", "first", || short.into());
    assert_eq!(world.expand(str::from_utf8(&released).unwrap()).await, long);
}
