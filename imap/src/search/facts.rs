//! What a search asks ([`Query`]) and what is known of a message ([`Facts`]): pure, three-valued. An answer of `None` means
//! that more has to be looked up.

use std::ops::Range;

use core_types::limits::IMAP_SEARCH_STRINGS_MAX;
use core_types::{Flags, Keyword, UnixMillis};
use imap_proto::command::{EnvelopeField, SearchKey};
use imap_proto::date::Date;
use imap_proto::view::{NoSuchMessage, Shown};
use imap_proto::{Code, SessionView};
use mime::Structure;
use state::rows::MessageRow;

use super::envelope::{EnvelopeText, field_name};
use super::matcher::{Key, Matcher, Pause, Scope};
use crate::errors::Answer;

/// A search, ready to be asked of many messages.
pub(super) struct Query {
    test: Test,
    strings: Strings,
}

/// The strings that a search looks for.
#[derive(Default)]
struct Strings {
    keys: Vec<Key>,
    /// The fields that keys name, each once.
    field_names: Vec<String>,
    /// The keys that an envelope may decide, by field.
    envelope: Vec<(EnvelopeField, Vec<usize>)>,
}

/// Why a search cannot be asked.
pub(super) enum QueryError {
    /// A sequence number denotes no message.
    NoSuchMessage,
    /// Over [`IMAP_SEARCH_STRINGS_MAX`].
    TooManyStrings,
}

/// One search key.
enum Test {
    All,
    And(Vec<Self>),
    Not(Box<Self>),
    Or(Box<Self>, Box<Self>),
    /// Ranges of sequence numbers, ascending.
    Numbers(Vec<Range<u32>>),
    System(u8),
    NotSystem(u8),
    Keyword(Option<Keyword>),
    Recent,
    Received(Days),
    Sent(Days),
    Larger(u64),
    Smaller(u64),
    /// An index into `Strings::keys`.
    String(usize),
}

/// Days since 1970, and on which side of them.
enum Days {
    Before(i64),
    On(i64),
    Since(i64),
}

/// What is known of a message.
pub(super) struct Facts<'a> {
    message: Shown<'a>,
    /// Size and day of arrival.
    row: Option<(u64, i64)>,
    /// The day that the message was sent.
    sent_day: Option<i64>,
    /// For each string whether the message has it. Empty until the structure is known.
    found: Vec<Option<bool>>,
}

impl Query {
    /// # Errors
    /// [`QueryError`].
    pub(super) fn of(key: SearchKey, view: &SessionView) -> Result<Self, QueryError> {
        let mut strings = Strings::default();
        let test = compile(key, view, &mut strings)?;
        Ok(Self { test, strings })
    }

    /// The names that [`Scope::Field`] refers to.
    pub(super) fn field_names(&self) -> &[String] {
        &self.strings.field_names
    }

    pub(super) fn test(&self, facts: &Facts<'_>) -> Option<bool> {
        self.test.of(facts)
    }
}

impl Strings {
    fn add(&mut self, scope: Scope, text: &str) -> Result<Test, QueryError> {
        if self.keys.len() >= IMAP_SEARCH_STRINGS_MAX {
            return Err(QueryError::TooManyStrings);
        }
        self.keys.push(Key::new(scope, text));
        Ok(Test::String(self.keys.len() - 1))
    }

    fn add_field(&mut self, name: &str, text: &str) -> Result<Test, QueryError> {
        let names = &mut self.field_names;
        let known = names.iter().position(|known| known.eq_ignore_ascii_case(name));
        let at = known.unwrap_or_else(|| {
            names.push(name.to_owned());
            names.len() - 1
        });
        self.add(Scope::Field(at), text)
    }

    fn add_envelope(&mut self, field: EnvelopeField, text: &str) -> Result<Test, QueryError> {
        let at = self.keys.len();
        match self.envelope.iter_mut().find(|(known, _)| *known == field) {
            Some((_, keys)) => keys.push(at),
            None => self.envelope.push((field, vec![at])),
        }
        self.add_field(field_name(field), text)
    }
}

impl From<NoSuchMessage> for QueryError {
    fn from(_: NoSuchMessage) -> Self {
        Self::NoSuchMessage
    }
}

impl From<QueryError> for Answer {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::NoSuchMessage => Self::bad("There is no message of that number"),
            QueryError::TooManyStrings => Self::no(Code::Limit, "Too many strings in one SEARCH"),
        }
    }
}

/// The depth of a key is bounded by its parser.
fn compile(key: SearchKey, view: &SessionView, strings: &mut Strings) -> Result<Test, QueryError> {
    Ok(match key {
        SearchKey::All => Test::All,
        SearchKey::And(keys) => Test::And(
            keys.into_iter()
                .map(|key| compile(key, view, strings))
                .collect::<Result<_, _>>()?,
        ),
        SearchKey::Not(key) => Test::Not(Box::new(compile(*key, view, strings)?)),
        SearchKey::Or(one, other) => Test::Or(
            Box::new(compile(*one, view, strings)?),
            Box::new(compile(*other, view, strings)?),
        ),
        // RFC 3501 6.4.4 asks what matches: of no messages, none.
        SearchKey::Sequence(_) if view.exists() == 0 => Test::Numbers(Vec::new()),
        SearchKey::Sequence(set) => Test::Numbers(view.select(&set, false)?),
        SearchKey::Uid(set) => Test::Numbers(view.select(&set, true)?),
        SearchKey::Flag(bits) => Test::System(bits),
        SearchKey::NotFlag(bits) => Test::NotSystem(bits),
        SearchKey::Keyword(keyword) => Test::Keyword(keyword),
        SearchKey::NotKeyword(keyword) => Test::Not(Box::new(Test::Keyword(keyword))),
        SearchKey::Recent => Test::Recent,
        SearchKey::Old => Test::Not(Box::new(Test::Recent)),
        SearchKey::New => Test::And(vec![Test::Recent, Test::NotSystem(Flags::SEEN)]),
        SearchKey::Before(date) => Test::Received(Days::Before(date.days_since_epoch())),
        SearchKey::On(date) => Test::Received(Days::On(date.days_since_epoch())),
        SearchKey::Since(date) => Test::Received(Days::Since(date.days_since_epoch())),
        SearchKey::SentBefore(date) => Test::Sent(Days::Before(date.days_since_epoch())),
        SearchKey::SentOn(date) => Test::Sent(Days::On(date.days_since_epoch())),
        SearchKey::SentSince(date) => Test::Sent(Days::Since(date.days_since_epoch())),
        SearchKey::Larger(size) => Test::Larger(u64::from(size)),
        SearchKey::Smaller(size) => Test::Smaller(u64::from(size)),
        SearchKey::Envelope(field, text) => strings.add_envelope(field, &text)?,
        SearchKey::Header(name, text) => strings.add_field(&name, &text)?,
        SearchKey::Body(text) => strings.add(Scope::Body, &text)?,
        SearchKey::Text(text) => strings.add(Scope::Text, &text)?,
    })
}

impl Test {
    fn of(&self, facts: &Facts<'_>) -> Option<bool> {
        match self {
            Self::All => Some(true),
            Self::And(tests) => all(tests.iter().map(|test| test.of(facts))),
            Self::Not(test) => test.of(facts).map(|matches| !matches),
            Self::Or(one, other) => {
                let neither = [one, other]
                    .into_iter()
                    .map(|test| test.of(facts).map(|matches| !matches));
                all(neither).map(|neither| !neither)
            }
            Self::Numbers(ranges) => {
                let number = facts.message.sequence_number;
                let at = ranges.partition_point(|range| range.end <= number);
                Some(ranges.get(at).is_some_and(|range| range.contains(&number)))
            }
            Self::System(bits) => Some(facts.message.has(*bits)),
            Self::NotSystem(bits) => Some(!facts.message.has(*bits)),
            Self::Keyword(keyword) => Some(
                keyword
                    .as_ref()
                    .is_some_and(|keyword| facts.message.has_keyword(keyword)),
            ),
            Self::Recent => Some(facts.message.recent),
            Self::Received(days) => facts.row.map(|(_, day)| days.hold(day)),
            Self::Larger(size) => facts.row.map(|(octets, _)| octets > *size),
            Self::Smaller(size) => facts.row.map(|(octets, _)| octets < *size),
            Self::Sent(days) => facts.sent_day.map(|day| days.hold(day)),
            Self::String(at) => facts.found.get(*at).copied().flatten(),
        }
    }
}

/// Whether all are true, if that can be said.
fn all(answers: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut known = Some(true);
    for answer in answers {
        match answer {
            Some(false) => return Some(false),
            None => known = None,
            Some(true) => {}
        }
    }
    known
}

impl Days {
    fn hold(&self, day: i64) -> bool {
        match self {
            Self::Before(bound) => day < *bound,
            Self::On(bound) => day == *bound,
            Self::Since(bound) => day >= *bound,
        }
    }
}

impl<'a> Facts<'a> {
    pub(super) fn of(message: Shown<'a>) -> Self {
        Self {
            message,
            row: None,
            sent_day: None,
            found: Vec::new(),
        }
    }

    pub(super) fn set_row(&mut self, row: &MessageRow) {
        self.row = Some((row.size, day_of(row.internal_date)));
    }

    /// Decides what the envelope can decide. The row comes first.
    pub(super) fn set_structure(&mut self, query: &Query, structure: &Structure) {
        // RFC 3501 6.4.4: the day as it was written, without regard to the zone. Without one, the day of arrival.
        let date = structure.envelope().and_then(|envelope| envelope.date.as_deref());
        let written = date.and_then(mime::parse_date_as_written).map(day_of);
        self.sent_day = written.or_else(|| self.row.map(|(_, day)| day));
        let Strings { keys, envelope, .. } = &query.strings;
        // Every body has the empty string, but a field must be there to have it.
        let always = |key: &Key| key.needle().is_empty() && !matches!(key.scope, Scope::Field(_));
        self.found = keys.iter().map(|key| always(key).then_some(true)).collect();
        for (field, indices) in envelope {
            let text = EnvelopeText::of(structure, *field);
            for &at in indices {
                if let (Some(key), Some(found)) = (keys.get(at), self.found.get_mut(at)) {
                    *found = text.has(key);
                }
            }
        }
    }

    /// Records here what is found in the message's octets. The structure comes first.
    pub(super) fn matcher<'b, P: Pause>(&'b mut self, query: &'b Query, client: &'b mut P) -> Matcher<'b, P> {
        Matcher::new(&query.strings.keys, &mut self.found, client)
    }

    /// The open strings whose scope was `searched` to its end are not in the message.
    pub(super) fn set_not_found(&mut self, query: &Query, searched: fn(Scope) -> bool) {
        for (key, found) in query.strings.keys.iter().zip(&mut self.found) {
            if searched(key.scope) {
                found.get_or_insert(false);
            }
        }
    }
}

/// In days since 1970.
fn day_of(time: UnixMillis) -> i64 {
    let seconds = i64::try_from(time.0 / 1000).unwrap_or(i64::MAX / 2);
    Date::of_unix_seconds(seconds).days_since_epoch()
}

#[cfg(test)]
mod tests {
    use core_types::{MessageGuid, ModSeq, Uid};
    use imap_proto::view::Message;

    use super::*;
    use crate::search::header::find_in_header;

    fn view() -> SessionView {
        let message = |uid: u8, system| Message {
            uid: Uid(u32::from(uid)),
            guid: MessageGuid([uid; 16]),
            flags: Flags::system(system),
            modseq: ModSeq(1),
        };
        SessionView::new([message(3, Flags::SEEN), message(7, 0)], Uid(7)).unwrap()
    }

    fn ask(key: SearchKey, number: u32) -> Option<bool> {
        let view = view();
        let query = Query::of(key, &view).ok().unwrap();
        let facts = Facts::of(view.by_sequence_number(number).unwrap());
        query.test(&facts)
    }

    #[test]
    fn what_the_view_knows_needs_no_row() {
        assert_eq!(ask(SearchKey::Flag(Flags::SEEN), 1), Some(true));
        assert_eq!(ask(SearchKey::New, 2), Some(true));
        assert_eq!(ask(SearchKey::Old, 2), Some(false));
        assert_eq!(ask(SearchKey::Larger(1), 1), None);
        let decided = SearchKey::And(vec![SearchKey::Larger(1), SearchKey::NotFlag(Flags::SEEN)]);
        assert_eq!(ask(decided, 1), Some(false));
        let decided = SearchKey::Or(Box::new(SearchKey::Larger(1)), Box::new(SearchKey::All));
        assert_eq!(ask(decided, 1), Some(true));
    }

    fn scan(message: &[u8]) -> Structure {
        let mut scanner = mime::Scanner::new();
        scanner.feed(message);
        scanner.finish()
    }

    /// The answer once the structure of a message with this header is known.
    fn ask_structure(key: SearchKey, header: &str) -> Option<bool> {
        let view = view();
        let query = Query::of(key, &view).ok().unwrap();
        let mut facts = Facts::of(view.by_sequence_number(1).unwrap());
        facts.set_structure(&query, &scan(header.as_bytes()));
        query.test(&facts)
    }

    /// The answer once the header was searched, and the number of pauses.
    async fn ask_header(key: SearchKey, header: &[u8]) -> (Option<bool>, usize) {
        let view = view();
        let query = Query::of(key, &view).ok().unwrap();
        let mut facts = Facts::of(view.by_sequence_number(1).unwrap());
        facts.set_structure(&query, &scan(b""));
        let mut pauses = 0_usize;
        let mut matcher = facts.matcher(&query, &mut pauses);
        assert!(
            find_in_header(&mut matcher, header, query.field_names(), None)
                .await
                .is_ok()
        );
        facts.set_not_found(&query, |scope| matches!(scope, Scope::Field(_)));
        (query.test(&facts), pauses)
    }

    #[test]
    fn the_envelope_decides_ordinary_keys_without_the_header() {
        let from = |text: &str| {
            let key = SearchKey::Envelope(EnvelopeField::From, text.to_owned());
            ask_structure(key, "From: \"Lee, Ann\" <ann@x.test>\r\n\r\n")
        };
        assert_eq!(from("ANN@x"), Some(true));
        assert_eq!(from("bob"), Some(false));
        assert_eq!(from("\"Lee, Bob\" <bob@x.test>"), Some(false));
        assert_eq!(from("Ann\" <ann"), None);
    }

    #[tokio::test]
    async fn header_fields_are_found_decoded_and_in_any_case() {
        let header = b"Subject: =?utf-8?q?Gr=C3=BC=C3=9Fe?=\r\nX-Empty:\r\n\r\n";
        let field = |name: &str, text: &str| SearchKey::Header(name.to_owned(), text.to_owned());
        let text = |text: &str| SearchKey::Text(text.to_owned());
        for (key, answer) in [
            (text("subject: GRÜ"), Some(true)),
            // The body may have it.
            (text("x-none"), None),
            (field("SUBJECT", "GRÜ"), Some(true)),
            (field("X-Empty", ""), Some(true)),
            (field("X-None", ""), Some(false)),
        ] {
            assert_eq!(ask_header(key.clone(), header).await.0, answer, "{key:?}");
        }
    }

    #[tokio::test]
    async fn a_large_header_is_searched_in_steps() {
        let header = [b"a:\n".repeat(100_000).as_slice(), b"Last: needle\n\n"].concat();
        let (found, pauses) = ask_header(SearchKey::Header("last".to_owned(), "Needle".to_owned()), &header).await;
        assert_eq!(found, Some(true));
        assert!(pauses > 10, "{pauses}");
    }

    #[test]
    fn a_search_looks_for_few_strings() {
        let keys = |count: usize| {
            let one = |at| SearchKey::Header("x".to_owned(), format!("{at}"));
            SearchKey::And((0..count).map(one).collect())
        };
        assert!(Query::of(keys(IMAP_SEARCH_STRINGS_MAX), &view()).is_ok());
        let refused = Query::of(keys(IMAP_SEARCH_STRINGS_MAX + 1), &view());
        assert!(matches!(refused, Err(QueryError::TooManyStrings)));
    }

    #[test]
    fn the_day_that_was_sent_is_the_writers() {
        let header = "Date: Thu, 1 Jan 1970 23:30:00 -0100\r\n\r\n";
        let on = |day| SearchKey::SentOn(Date::new(1970, 1, day).unwrap());
        assert_eq!(ask_structure(on(1), header), Some(true));
        assert_eq!(ask_structure(on(2), header), Some(false));
    }
}
