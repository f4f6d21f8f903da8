//! A client of IMAP, as far as the load needs it (RFC 3501, RFC 7888, RFC 2177).

use crate::stream::{Endpoint, Stream};
use crate::target::Account;

/// One session.
pub(crate) struct Imap {
    stream: Stream,
    tag: u32,
    /// The last response; kept to reuse its buffers.
    response: Response,
}

/// One response.
#[derive(Debug, Default)]
pub(crate) struct Response {
    /// Its text, with `{size}` in the place of each literal.
    pub(crate) text: Vec<u8>,
    /// Its literals, concatenated.
    pub(crate) literals: Vec<u8>,
}

/// A message for APPEND.
pub(crate) struct Upload {
    /// The flag list and date, each after a space (RFC 3501 6.3.11).
    pub(crate) options: String,
    pub(crate) message: Vec<u8>,
}

/// What came before the tagged OK.
#[derive(Debug, Default)]
pub(crate) struct Answer {
    /// Untagged lines, without the literals in them.
    pub(crate) untagged: Vec<String>,
    /// Octets of all literals.
    pub(crate) literal_bytes: u64,
}

impl Imap {
    /// Connects and logs in.
    pub(crate) async fn open(endpoint: &Endpoint, number: u32, account: &Account) -> Result<Self, String> {
        let mut imap = Self {
            stream: Stream::connect(endpoint, number).await?,
            tag: 0,
            response: Response::default(),
        };
        let greeting = imap.stream.line().await?;
        if !greeting.starts_with("* OK") {
            return Err(greeting);
        }
        imap.command(&format!(
            "LOGIN {} {}",
            quoted(&account.address),
            quoted(&account.password)
        ))
        .await?;
        Ok(imap)
    }

    /// One command and its answer.
    ///
    /// # Errors
    /// The tagged NO or BAD, or a broken connection.
    pub(crate) async fn command(&mut self, command: &str) -> Result<Answer, String> {
        let tag = self.next_tag();
        self.stream.send(format!("{tag} {command}\r\n").as_bytes()).await?;
        self.answer(&tag).await
    }

    /// Sends a command and passes each untagged response to `visit`, without keeping it.
    pub(crate) async fn each(&mut self, command: &str, visit: impl FnMut(&Response)) -> Result<(), String> {
        let tag = self.next_tag();
        self.stream.send(format!("{tag} {command}\r\n").as_bytes()).await?;
        self.finish(&tag, visit).await
    }

    /// Whether the server announces this capability.
    pub(crate) async fn has(&mut self, capability: &str) -> Result<bool, String> {
        let answer = self.command("CAPABILITY").await?;
        let mut words = answer.untagged.iter().flat_map(|line| line.split(' '));
        Ok(words.any(|word| word.eq_ignore_ascii_case(capability)))
    }

    /// The number of messages in a mailbox, by STATUS.
    pub(crate) async fn status(&mut self, mailbox: &str) -> Result<u32, String> {
        let answer = self.command(&format!("STATUS {} (MESSAGES)", quoted(mailbox))).await?;
        let count = answer.untagged.iter().find_map(|line| {
            let (_, rest) = line.rsplit_once("(MESSAGES ")?;
            rest.strip_suffix(')')?.parse().ok()
        });
        count.ok_or_else(|| format!("STATUS of {mailbox} returned no MESSAGES"))
    }

    /// Appends in one write. Needs LITERAL+, and MULTIAPPEND (RFC 3502) for more than one message.
    pub(crate) async fn upload(&mut self, mailbox: &str, uploads: &[Upload]) -> Result<(), String> {
        let tag = self.next_tag();
        let mut command = format!("{tag} APPEND {}", quoted(mailbox)).into_bytes();
        for Upload { options, message } in uploads {
            command.reserve(message.len() + 128);
            command.extend_from_slice(format!("{options} {{{}+}}\r\n", message.len()).as_bytes());
            command.extend_from_slice(message);
        }
        command.extend_from_slice(b"\r\n");
        self.stream.send(&command).await?;
        self.finish(&tag, |_| ()).await
    }

    /// Ends the session.
    pub(crate) async fn logout(mut self) -> Result<(), String> {
        self.each("LOGOUT", |_| ()).await
    }

    /// `command`, whether it is refused or not: for mailboxes that may exist or not.
    pub(crate) async fn try_command(&mut self, command: &str) -> Result<bool, String> {
        match self.command(command).await {
            Ok(_) => Ok(true),
            Err(line) if line.contains(" NO ") => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Appends one message.
    pub(crate) async fn append(&mut self, mailbox: &str, message: &[u8]) -> Result<Answer, String> {
        let tag = self.next_tag();
        self.stream
            .send(format!("{tag} APPEND {} {{{}}}\r\n", quoted(mailbox), message.len()).as_bytes())
            .await?;
        loop {
            let line = self.stream.line().await?;
            if line.starts_with('+') {
                break;
            }
            if line.starts_with(&tag) {
                return Err(line);
            }
        }
        self.stream.send(message).await?;
        self.stream.send(b"\r\n").await?;
        self.answer(&tag).await
    }

    /// How many messages the mailbox has, and opens it.
    pub(crate) async fn select(&mut self, mailbox: &str) -> Result<u32, String> {
        let answer = self.command(&format!("SELECT {}", quoted(mailbox))).await?;
        let exists = answer
            .untagged
            .iter()
            .rev()
            .find_map(|line| line.strip_suffix(" EXISTS"));
        exists
            .and_then(|number| number.parse().ok())
            .ok_or_else(|| "SELECT said no EXISTS".to_owned())
    }

    /// Begins IDLE and waits until the server does it.
    pub(crate) async fn idle(&mut self) -> Result<String, String> {
        let tag = self.next_tag();
        self.stream.send(format!("{tag} IDLE\r\n").as_bytes()).await?;
        loop {
            let line = self.stream.line().await?;
            if line.starts_with('+') {
                return Ok(tag);
            }
            if line.starts_with(&tag) {
                return Err(line);
            }
        }
    }

    /// Ends an IDLE.
    pub(crate) async fn done(&mut self, tag: &str) -> Result<(), String> {
        self.stream.send(b"DONE\r\n").await?;
        self.answer(tag).await.map(|_| ())
    }

    fn next_tag(&mut self) -> String {
        self.tag = self.tag.wrapping_add(1);
        format!("b{}", self.tag)
    }

    async fn answer(&mut self, tag: &str) -> Result<Answer, String> {
        let mut answer = Answer::default();
        self.finish(tag, |response| {
            answer.literal_bytes += response.literals.len() as u64;
            if let Some(untagged) = response.text.strip_prefix(b"* ") {
                answer.untagged.push(String::from_utf8_lossy(untagged).into_owned());
            }
        })
        .await?;
        Ok(answer)
    }

    /// Reads up to the tagged response. A NO or BAD is an error, tagged or not (RFC 3501 7.1).
    async fn finish(&mut self, tag: &str, mut visit: impl FnMut(&Response)) -> Result<(), String> {
        loop {
            self.read_response().await?;
            let text = self.response.text.as_slice();
            match text.strip_prefix(tag.as_bytes()) {
                Some(status) if status.starts_with(b" OK") => return Ok(()),
                None if !text.starts_with(b"* NO ") && !text.starts_with(b"* BAD ") => visit(&self.response),
                _ => return Err(String::from_utf8_lossy(text).into_owned()),
            }
        }
    }

    async fn read_response(&mut self) -> Result<(), String> {
        self.response.text.clear();
        self.response.literals.clear();
        loop {
            let line = self.stream.raw_line().await?;
            self.response.text.extend_from_slice(line);
            let Some(bytes) = literal(line) else { return Ok(()) };
            self.stream.read_exact(bytes, &mut self.response.literals).await?;
        }
    }
}

/// The size of the literal that a line announces.
fn literal(line: &[u8]) -> Option<usize> {
    let size = line.strip_suffix(b"}")?.rsplit(|byte| *byte == b'{').next()?;
    str::from_utf8(size).ok()?.parse().ok()
}

pub(crate) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_are_found_at_the_end_of_a_line_only() {
        assert_eq!(literal(b"* 1 FETCH (BODY[] {12}"), Some(12));
        assert_eq!(literal(b"* 1 FETCH ({12} x"), None);
        assert_eq!(literal(b"* OK {x}"), None);
    }

    #[test]
    fn quotes_in_a_password_are_escaped() {
        assert_eq!(quoted(r#"a"b\c"#), r#""a\"b\\c""#);
    }
}
