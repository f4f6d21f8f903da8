//! Reads a password from a file or from standard input.

use std::io::{BufRead, BufReader, IsTerminal, Read};
use std::path::Path;

use admin_api::values::{clean_password, decode_text};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::{Exit, Failure, output};

/// Bytes that are read at most.
const INPUT_BYTES_MAX: u64 = 64 * 1024;

/// The `given` password, else the first line of `file`, else that of standard input.
pub fn read(given: Option<&str>, file: Option<&Path>) -> Result<String, Failure> {
    let (source, read) = match (given, file) {
        (Some(password), _) => return Ok(clean_password(password)),
        (None, Some(path)) => {
            let file = std::fs::File::open(path).map_err(|error| error.to_string());
            (
                path.display().to_string(),
                file.map(BufReader::new).and_then(first_line),
            )
        }
        (None, None) if std::io::stdin().is_terminal() => ("the terminal".to_owned(), ask()),
        (None, None) => ("standard input".to_owned(), first_line(std::io::stdin().lock())),
    };
    let password =
        read.map_err(|why| Failure::new(Exit::Usage, format!("cannot read the password from {source}: {why}")))?;
    if password.trim() != password {
        output::note(&format!(
            "warning: the password from {source} begins or ends with white space, which is part of the password"
        ));
    }
    Ok(password)
}

/// Reads a line without showing it. After an interrupt, the shell restores the terminal.
fn ask() -> Result<String, String> {
    let stdin = std::io::stdin();
    let original = tcgetattr(&stdin).map_err(|error| error.to_string())?;
    let mut hidden = original.clone();
    hidden.local_modes = (original.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(&stdin, OptionalActions::Now, &hidden).map_err(|error| error.to_string())?;
    output::prompt("Password: ");
    let line = first_line(stdin.lock());
    tcsetattr(&stdin, OptionalActions::Now, &original).map_err(|error| error.to_string())?;
    line
}

fn first_line(input: impl BufRead) -> Result<String, String> {
    let (mut input, mut bytes) = (input.take(INPUT_BYTES_MAX), Vec::new());
    input.read_until(b'\n', &mut bytes).map_err(|error| error.to_string())?;
    // In UTF-16, that byte is only half of a character.
    if matches!(bytes.as_slice(), [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
        input.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    }
    if input.limit() == 0 {
        return Err("it is too long: give a file with only the password".to_owned());
    }
    let password = clean_password(decode_text(&bytes)?.lines().next().unwrap_or_default());
    if password.is_empty() {
        return Err(
            "the password is empty: write it on the first line of standard input or --password-file".to_owned(),
        );
    }
    Ok(password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_same_from_every_editor() {
        let utf16: Vec<u8> = "\u{feff}p\u{10a} w\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        assert_eq!(first_line(utf16.as_slice()).unwrap(), "p\u{10a} w");
        for text in [
            "p w",
            "p w\nsecond",
            "\u{feff}p w\r\n",
            "p w\r",
            "p w\r\r\n",
            "p\u{a0}w\u{a0}\n",
        ] {
            assert_eq!(first_line(text.as_bytes()).unwrap(), "p w", "{text:?}");
        }
    }

    #[test]
    fn a_file_without_a_password_names_the_cause() {
        for (bytes, cause) in [
            (&b"p\xe4ss\n"[..], "UTF-8"),
            (b"\npass\n", "first line"),
            (b"", "empty"),
        ] {
            assert!(first_line(bytes).unwrap_err().contains(cause), "{bytes:?}");
        }
        let endless = BufReader::new(std::io::repeat(b'x'));
        assert!(first_line(endless).unwrap_err().contains("too long"));
    }
}
