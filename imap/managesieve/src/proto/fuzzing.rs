//! What must hold for any input: for libFuzzer and for the seeded test.

use super::reader::{LINE_BYTES_MAX, LITERAL_BYTES_MAX};
use super::{Command, Event, Reader, Word, string};

/// Reads the octets as commands. The first says whether the client is logged in, and how the rest is cut into reads.
///
/// # Panics
/// If the cuts change what is read, or a string does not survive being sent back.
pub fn fuzz_commands(data: &[u8]) {
    let Some((&control, input)) = data.split_first() else {
        return;
    };
    let is_logged_in = control & 1 == 1;
    let read = events(input, usize::from(control >> 1) + 1, is_logged_in);
    assert_eq!(read, events(input, usize::MAX, is_logged_in));
    for event in read {
        let Event::Words(words) = event else { continue };
        for word in &words {
            if let Word::String(octets) = word {
                let echo = [string(octets).as_slice(), b"\r\n"].concat();
                assert_eq!(events(&echo, usize::MAX, true), [Event::Words(vec![word.clone()])]);
            }
        }
        if let Err(response) = Command::parse(words) {
            assert!(response.encode().starts_with(b"NO \""));
        }
    }
}

/// All events up to a fatal one.
pub(super) fn events(input: &[u8], read_bytes: usize, is_logged_in: bool) -> Vec<Event> {
    let (mut reader, mut events) = (Reader::default(), Vec::new());
    reader.set_logged_in(is_logged_in);
    for mut chunk in input.chunks(read_bytes) {
        while let Some(event) = reader.poll(&mut chunk) {
            events.push(event);
            if matches!(events.last(), Some(Event::Fatal(_))) {
                return events;
            }
        }
        assert!(reader.buffered_bytes() <= LINE_BYTES_MAX + LITERAL_BYTES_MAX);
    }
    events
}
