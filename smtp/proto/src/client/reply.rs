//! Replies out of a stream of octets (RFC 5321 4.2).
//!
//! A line ends in CRLF or LF. Octets that are not printable ASCII become `?`, so that a reply can go into logs and
//! reports. As in Postfix, the code of the last line counts, long lines are cut, and lines without a code are passed
//! over. The first line of a connection must have a code, so that a peer that is no mail server is left at once.
//!
//! Memory: one line up to [`SMTP_REPLY_LINE_BYTES_MAX`] and one reply up to [`SMTP_REPLY_BYTES_MAX`]. As much again may
//! be cut or passed over for each reply; more is an error, after which the connection is of no use.

use core_types::limits::{SMTP_REPLY_BYTES_MAX, SMTP_REPLY_LINE_BYTES_MAX};

use crate::reply::{Enhanced, Reply};

/// Reads replies.
#[derive(Debug, Default)]
pub struct ReplyReader {
    line: Vec<u8>,
    /// The lines of a reply that goes on.
    open: Option<Reply>,
    /// Octets that were cut or passed over since the last reply.
    skipped: usize,
    /// A line had a code.
    is_smtp: bool,
}

/// What came is no reply. The text is the beginning of it, in one printable line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplyError {
    /// A line is too long even to be cut.
    LineTooLong(String),
    /// The continuation lines passed [`SMTP_REPLY_BYTES_MAX`].
    Endless(String),
    /// A malformed code, one outside of 200 to 599, or none where there must be one.
    NotSmtp(String),
    /// A reply to nothing that was asked.
    OutOfStep(String),
}

impl ReplyReader {
    /// Octets held.
    #[must_use]
    pub fn buffered_bytes(&self) -> usize {
        self.line.len() + self.open.as_ref().map_or(0, |reply| reply.text.len())
    }

    /// Reads up to the end of the next reply; says how many octets of `input` it used.
    ///
    /// # Errors
    /// [`ReplyError`]: nothing more is to be read from this server.
    pub fn read(&mut self, input: &[u8]) -> Result<(usize, Option<Reply>), ReplyError> {
        for (index, &byte) in input.iter().enumerate() {
            if byte != b'\n' {
                if self.line.len() < SMTP_REPLY_LINE_BYTES_MAX {
                    self.line.push(byte);
                } else if !self.skip(1) {
                    return Err(ReplyError::LineTooLong(printable(&self.line)));
                }
                continue;
            }
            let line = std::mem::take(&mut self.line);
            if let Some(reply) = self.take_line(line.trim_ascii_end())? {
                self.skipped = 0;
                return Ok((index + 1, Some(reply)));
            }
        }
        Ok((input.len(), None))
    }

    /// Counts octets that are not kept; false when there are too many.
    const fn skip(&mut self, octets: usize) -> bool {
        self.skipped += octets;
        self.skipped <= SMTP_REPLY_BYTES_MAX
    }

    fn take_line(&mut self, line: &[u8]) -> Result<Option<Reply>, ReplyError> {
        let Some((code, goes_on, text)) = parse_line(line) else {
            // A line with a garbled code is somebody's reply: skipping it would shift the pipelined replies behind it.
            let is_text = line.first().is_none_or(|first| self.is_smtp && !first.is_ascii_digit());
            if is_text && self.skip(line.len() + 1) {
                return Ok(None);
            }
            return Err(ReplyError::NotSmtp(printable(line)));
        };
        self.is_smtp = true;
        let text = printable(text);
        let (enhanced, rest) = split_enhanced(code, &text);
        let reply = match self.open.take() {
            None => {
                let text = rest.to_owned().into();
                Reply { code, enhanced, text }
            }
            Some(mut reply) => {
                if reply.code != code {
                    (reply.code, reply.enhanced) = (code, enhanced);
                }
                let whole = reply.text.to_mut();
                whole.push('\n');
                whole.push_str(if enhanced == reply.enhanced { rest } else { &text });
                reply
            }
        };
        if reply.text.len() > SMTP_REPLY_BYTES_MAX {
            return Err(ReplyError::Endless(
                reply.text.chars().take(SMTP_REPLY_LINE_BYTES_MAX).map(defuse).collect(),
            ));
        }
        if goes_on {
            self.open = Some(reply);
            return Ok(None);
        }
        Ok(Some(reply))
    }
}

impl ReplyError {
    /// What came instead of a reply.
    #[must_use]
    pub fn excerpt(&self) -> &str {
        match self {
            Self::LineTooLong(text) | Self::Endless(text) | Self::NotSmtp(text) | Self::OutOfStep(text) => text,
        }
    }
}

/// Code, whether more lines follow, and text. The space may lack where there is no text (RFC 5321 4.2).
fn parse_line(line: &[u8]) -> Option<(u16, bool, &[u8])> {
    let (code, rest) = line.split_at_checked(3)?;
    let code = code.iter().try_fold(0_u16, |code, byte| {
        byte.is_ascii_digit().then(|| code * 10 + u16::from(byte - b'0'))
    })?;
    let (goes_on, text) = match rest.split_first() {
        None => (false, rest),
        Some((b' ' | b'\t', text)) => (false, text),
        Some((b'-', text)) => (true, text),
        Some(_) => return None,
    };
    (200..600).contains(&code).then_some((code, goes_on, text))
}

/// The enhanced code at the beginning of a text. One of another class than the reply's is part of the text (RFC 2034 4).
fn split_enhanced(code: u16, text: &str) -> (Option<Enhanced>, &str) {
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    let mut parts = word.split('.').map(|part| {
        let is_number = (1..=3).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit());
        if is_number { part.parse::<u16>().ok() } else { None }
    });
    let numbers = (parts.next().flatten(), parts.next().flatten(), parts.next().flatten());
    match (numbers, parts.next()) {
        ((Some(class), Some(subject), Some(detail)), None) if class == code / 100 => {
            let class = u8::try_from(class).unwrap_or(4);
            (Some(Enhanced(class, subject, detail)), rest)
        }
        _ => (None, text),
    }
}

fn printable(text: &[u8]) -> String {
    text.iter().map(|byte| defuse(char::from(*byte))).collect()
}

const fn defuse(c: char) -> char {
    match c {
        '\t' => ' ',
        ' '..='~' => c,
        _ => '?',
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &[u8]) -> Result<Option<Reply>, ReplyError> {
        let mut reader = ReplyReader::default();
        // Octet by octet: where reads end is nobody's business.
        for (index, byte) in text.iter().enumerate() {
            let (used, reply) = reader.read(&[*byte])?;
            assert_eq!(used, 1);
            if reply.is_some() {
                assert_eq!(index + 1, text.len(), "not before its end");
                return Ok(reply);
            }
        }
        Ok(None)
    }

    fn reply(code: u16, enhanced: Option<Enhanced>, text: &'static str) -> Result<Option<Reply>, ReplyError> {
        let text = text.into();
        Ok(Some(Reply { code, enhanced, text }))
    }

    #[test]
    fn replies_of_every_shape_are_read() {
        let taken = Some(Enhanced(2, 0, 0));
        assert_eq!(read(b"250 2.0.0 Ok\r\n"), reply(250, taken, "Ok"));
        assert_eq!(read(b"250-2.0.0 a\r\n250 2.0.0 b\r\n"), reply(250, taken, "a\nb"));
        assert_eq!(read(b"250-2.0.0 a\r\n250 b\r\n"), reply(250, taken, "a\nb"));
        assert_eq!(read(b"250\r\n"), reply(250, None, ""));
        assert_eq!(read(b"250-\r\n250 \r\n"), reply(250, None, "\n"));
        assert_eq!(read(b"220 bare LF\n"), reply(220, None, "bare LF"));
        assert_eq!(read(b"550 5.7.999\r\n"), reply(550, Some(Enhanced(5, 7, 999)), ""));
    }

    #[test]
    fn what_only_looks_like_an_enhanced_code_is_text() {
        for text in ["4.0.0 x", "5.0 x", "5.0.0.0 x", "5.0.1000 x", "5..0 x", "5.+1.0 x"] {
            let read = read(format!("550 {text}\r\n").as_bytes()).unwrap().unwrap();
            assert_eq!((read.enhanced, &*read.text), (None, text));
        }
    }

    #[test]
    fn what_is_no_reply_is_an_error_at_its_first_line() {
        for text in [
            "<html>\r\n",
            "999 x\r\n",
            "199 x\r\n",
            "600 x\r\n",
            "25\r\n",
            "250x\r\n",
            "+50 x\r\n",
            "\0\0\0 x\r\n",
            "250-a\r\n25 b\r\n",
        ] {
            assert!(matches!(read(text.as_bytes()), Err(ReplyError::NotSmtp(_))), "{text:?}");
        }
    }

    #[test]
    fn control_characters_become_question_marks() {
        assert_eq!(read(b"550 a\0b\rc\x1b\xc3\xbc\r\n"), reply(550, None, "a?b?c???"));
    }

    #[test]
    fn odd_replies_are_read_as_postfix_reads_them() {
        let gone = Some(Enhanced(5, 1, 1));
        assert_eq!(read(b"250-2.0.0 a\r\n550 5.1.1 b\r\n"), reply(550, gone, "a\nb"));
        assert_eq!(read(b"550-a\r\n250 b\r\n"), reply(250, None, "a\nb"));
        assert_eq!(read(b"250-a\r\nno code\r\n\r\n250 b\r\n"), reply(250, None, "a\nb"));
        assert_eq!(read(b"\r\n220\thello\r\r\n"), reply(220, None, "hello"));
        let mut reader = ReplyReader::default();
        assert_eq!(reader.read(b"220 a\r\n").unwrap().0, 7);
        assert_eq!(reader.read(b"see above\r\n250 b\r\n").unwrap().1.unwrap().text, "b");
        assert!(reader.read(&b"\n".repeat(SMTP_REPLY_BYTES_MAX)).is_ok());
        assert!(matches!(reader.read(b"\n"), Err(ReplyError::NotSmtp(_))));
    }

    #[test]
    fn a_line_and_a_reply_have_limits() {
        let longest = SMTP_REPLY_LINE_BYTES_MAX + SMTP_REPLY_BYTES_MAX;
        for (length, kept) in [(longest, Some(SMTP_REPLY_LINE_BYTES_MAX - 4)), (longest + 1, None)] {
            // The CR is one of them.
            let line = format!("250 {}\r\n", "x".repeat(length - 5));
            let reply = read(line.as_bytes()).ok().flatten();
            assert_eq!(reply.map(|reply| reply.text.len()), kept, "{length}");
        }
        let mut reader = ReplyReader::default();
        let error = (0..)
            .find_map(|_| {
                assert!(reader.buffered_bytes() <= SMTP_REPLY_BYTES_MAX + SMTP_REPLY_LINE_BYTES_MAX);
                reader.read(b"250-and on it goes\r\n").err()
            })
            .unwrap();
        assert!(matches!(&error, ReplyError::Endless(text) if text.len() <= SMTP_REPLY_LINE_BYTES_MAX));
        for (length, fits) in [
            (SMTP_REPLY_BYTES_MAX - 1, true),
            (SMTP_REPLY_BYTES_MAX, true),
            (SMTP_REPLY_BYTES_MAX + 1, false),
        ] {
            let (mut text, mut left) = (Vec::new(), length);
            while left > 1000 {
                text.extend_from_slice(format!("250-{}\r\n", "x".repeat(999)).as_bytes());
                left -= 1000;
            }
            text.extend_from_slice(format!("250 {}\r\n", "x".repeat(left)).as_bytes());
            assert_eq!(read(&text).is_ok(), fits, "{length}");
        }
    }
}
