//! Reads mbox files (RFC 4155) in the dialects mboxo, mboxrd, mboxcl and mboxcl2.
//!
//! The header fields in which Dovecot, Mutt and Thunderbird keep flags and UIDs are read and removed.

mod takeout;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use admin_api::transfer::MailboxNumbers;
use admin_client::MboxDialect;
use bytes::Bytes;
use core_types::limits::{MAILBOX_DEPTH_MAX, MESSAGE_BYTES_MAX};

use crate::names::{decode_stored, parse_subscriptions};
use crate::report::AccountReport;
use crate::source::{
    Content, Entry, Folder, Folders, Listing, Source, Status, fields, identity, is_blank, lines, parse_date,
    parse_time_of_day, split_header, to_crlf,
};
use crate::tree::Tree;

/// The file in a directory that holds that mailbox's own messages.
pub(crate) const OWN_FILE: &str = "messages.mbox";

/// The header fields that belong to the file and not to the message.
pub(crate) const PRIVATE_FIELDS: [&str; 7] = [
    "content-length",
    "status",
    "x-imap",
    "x-imapbase",
    "x-keywords",
    "x-status",
    "x-uid",
];

/// The letters of the fields Status and X-Status.
pub(crate) const FLAG_LETTERS: [(char, &str); 5] = [
    ('R', "\\Seen"),
    ('A', "\\Answered"),
    ('F', "\\Flagged"),
    ('T', "\\Draft"),
    ('D', "\\Deleted"),
];

pub(crate) struct Mbox {
    tree: Tree,
    /// The file, unless the source is the whole directory.
    single: Option<PathBuf>,
    /// The single file's mailbox, or the parent of all.
    levels: Vec<String>,
    dialect: Option<MboxDialect>,
    key: [u8; 16],
    /// The files in which Dovecot keeps UIDs.
    dovecots: BTreeSet<PathBuf>,
    /// Whether the labels of a Google Takeout file may choose the mailboxes.
    follows_labels: bool,
    /// If they do, the messages of each.
    labelled: Option<BTreeMap<String, Vec<Entry>>>,
}

/// A message and what the file says about it.
#[derive(Default)]
struct Message {
    bytes: Bytes,
    date: Option<i64>,
    uid: Option<u32>,
    flags: Vec<String>,
    numbers: Option<MailboxNumbers>,
    /// Whether it only carries the numbers of a mailbox.
    is_placeholder: bool,
    /// The mailboxes that its Gmail labels stand for.
    mailboxes: Vec<String>,
}

impl Mbox {
    pub(crate) fn open(path: &Path, mailbox: Option<&str>, dialect: Option<MboxDialect>) -> Result<Self, String> {
        let path = path
            .canonicalize()
            .map_err(|error| format!("cannot open {}: {error}", path.display()))?;
        let (root, single) = match (path.parent(), path.file_name()) {
            (Some(parent), Some(name)) if !path.is_dir() => (parent, Some(PathBuf::from(name))),
            _ => (path.as_path(), None),
        };
        let (is_single, follows_labels) = (single.is_some(), mailbox.is_none());
        let mailbox = mailbox.unwrap_or(if is_single { "INBOX" } else { "" });
        Ok(Self {
            tree: Tree::open(root)?,
            single,
            levels: mailbox.split_terminator('/').map(str::to_owned).collect(),
            dialect,
            key: identity(&[b"mbox", path.as_os_str().as_bytes(), mailbox.as_bytes()]),
            dovecots: BTreeSet::new(),
            follows_labels,
            labelled: None,
        })
    }

    fn find(
        &self,
        place: &Path,
        levels: &[String],
        found: &mut Vec<Folder>,
        report: &mut AccountReport,
    ) -> Result<(), String> {
        for name in self.tree.names(place)? {
            let (path, name) = (place.join(&name), name.as_bytes());
            // In an export, each directory has exactly the name of its mailbox.
            let is_exported = self.tree.file(&path.join(OWN_FILE)).is_ok();
            let is_other = name.starts_with(b".") || OTHER_FILES.iter().any(|end| name.ends_with(end.as_bytes()));
            if is_other && !is_exported && !self.is_mbox(&path) {
                continue;
            }
            // Thunderbird keeps the children of `a` in `a.sbd`. Apple Mail exports `a` as `a.mbox/mbox`.
            let stem = name
                .strip_suffix(b".sbd")
                .or_else(|| name.strip_suffix(b".mbox"))
                .filter(|_| !is_exported)
                .unwrap_or(name);
            let is_own = (name == OWN_FILE.as_bytes() || name == b"mbox") && place.parent().is_some();
            let mut levels = levels.to_vec();
            let is_directory = self.tree.is_directory(&path);
            if !is_own || matches!(is_directory, Ok(true)) {
                levels.push(decode_stored(stem));
            }
            let result = match is_directory {
                Ok(true) if levels.len() > MAILBOX_DEPTH_MAX => Err("it is nested too deeply".to_owned()),
                Ok(true) => self.find(&path, &levels, found, report),
                Ok(false) => {
                    found.push(Folder {
                        levels,
                        place: path.clone(),
                        ..Folder::default()
                    });
                    Ok(())
                }
                Err(error) => Err(error.to_string()),
            };
            if let Err(reason) = result {
                report.skip(self.tree.show(&path), reason);
            }
        }
        Ok(())
    }

    fn is_mbox(&self, path: &Path) -> bool {
        let start = self.tree.file(path).and_then(|file| read_at(&file, 0, 5));
        start.is_ok_and(|start| start == b"From ")
    }

    /// Replaces the only file by the mailboxes of its labels, if Google Takeout wrote it.
    fn split_by_labels(&mut self, folders: &mut Vec<Folder>, report: &mut AccountReport) -> Result<(), String> {
        let ([Folder { place, .. }], true) = (folders.as_slice(), self.follows_labels) else {
            return Ok(());
        };
        let (place, start) = (place.clone(), self.tree.file(place));
        let start = start
            .and_then(|file| read_at(&file, 0, PROBE_BYTES))
            .unwrap_or_default();
        if !lines(&start)
            .nth(1)
            .is_some_and(|line| line.starts_with(b"X-GM-THRID:"))
        {
            return Ok(());
        }
        self.labelled = Some(BTreeMap::new());
        let scanned = self.scan(&place, report);
        scanned.map_err(|error| format!("{}: {error}", self.tree.show(&place)))?;
        let folder = |name: &String| Folder {
            levels: name.split('/').map(str::to_owned).collect(),
            place: place.clone(),
            ..Folder::default()
        };
        *folders = self.labelled.iter().flat_map(BTreeMap::keys).map(folder).collect();
        if !folders.iter().any(Folder::is_inbox) {
            report.warn(
                "no message has the label Inbox: Takeout's labels are known in English, French and German".to_owned(),
            );
        }
        Ok(())
    }

    fn scan(&mut self, path: &Path, report: &mut AccountReport) -> io::Result<Listing> {
        let file = self.tree.file(path)?;
        let metadata = file.metadata()?;
        let uses_length = self.dialect.is_none_or(|dialect| dialect == MboxDialect::Mboxcl2);
        let (starts, doubtful) = find_messages(&file, metadata.len(), uses_length)?;
        if let Some(offset) = doubtful {
            report.warn(format!(
                "{}, at byte {offset}: a \"From \" line without a date is taken as text, not as the start of a message",
                self.tree.show(path)
            ));
        }
        let ends = starts.iter().skip(1).copied().chain([metadata.len()]);
        let (mut listing, mut last_uid) = (Listing::default(), 0);
        self.dovecots.remove(path);
        for (index, (&offset, end)) in starts.iter().zip(ends).enumerate() {
            let size = end.saturating_sub(offset);
            // A message that is too large is listed, so that it is reported.
            let raw = read_at(&file, offset, size.min(MESSAGE_BYTES_MAX))?;
            let mut message = self.parse(&raw, path);
            if index == 0 && message.numbers.is_some() {
                listing.numbers = message.numbers;
                self.dovecots.insert(path.to_owned());
                if message.is_placeholder {
                    continue;
                }
                message = self.parse(&raw, path);
            }
            // A sender can write X-UID too. Only ascending UIDs that the server has assigned count.
            let next = listing.numbers.unwrap_or_default().uid_next;
            let uid = message.uid.filter(|uid| *uid > last_uid && *uid < next);
            last_uid = uid.unwrap_or(last_uid);
            let entry = Entry {
                uid,
                identity: identity(&[&message.bytes]),
                date: message.date.unwrap_or_else(|| metadata.mtime()),
                size,
                flags: message.flags,
                position: offset,
                ..Entry::default()
            };
            let Some(labelled) = &mut self.labelled else {
                listing.entries.push(entry);
                continue;
            };
            if message.mailboxes.is_empty() {
                message.mailboxes.push("Archive".to_owned());
            }
            for name in message.mailboxes {
                labelled.entry(name).or_default().push(entry.clone());
            }
        }
        Ok(listing)
    }

    /// Parses a separator line and all that follows it up to the next one.
    fn parse(&self, raw: &[u8], path: &Path) -> Message {
        let is_dovecot = self.dovecots.contains(path);
        let (separator, rest) = raw.split_at(lines(raw).next().map_or(0, <[u8]>::len));
        let (header, rest) = split_header(rest);
        let (blank, body) = rest.split_at(lines(rest).next().map_or(0, <[u8]>::len));
        let separator = String::from_utf8_lossy(separator);
        let mut message = Message {
            date: separator.splitn(3, ' ').nth(2).and_then(parse_date),
            ..Message::default()
        };
        let (mut bytes, mut length) = (Vec::with_capacity(raw.len()), None);
        let mut is_takeout = false;
        for (index, (name, field)) in fields(header).into_iter().enumerate() {
            let value = String::from_utf8_lossy(field.get(name.len() + 1..).unwrap_or_default());
            // Takeout puts its two fields first. A sender may have written any others.
            is_takeout |= index == 0 && name == "x-gm-thrid";
            if is_takeout && index == 1 && name == "x-gmail-labels" {
                (message.mailboxes, message.flags) = takeout::read_labels(&value);
            }
            if name == "content-length" {
                length = value.trim().parse::<usize>().ok();
            }
            let is_mozilla = name.starts_with("x-mozilla-") && !is_dovecot;
            if is_mozilla || !name.starts_with("x-mozilla-") {
                message.read_field(&name, value.trim());
            }
            if !is_mozilla && !PRIVATE_FIELDS.contains(&name.as_str()) {
                bytes.extend_from_slice(&field);
            }
        }
        bytes.extend_from_slice(blank);
        let counted = length.and_then(|length| body.split_at_checked(length));
        let counted = counted
            .filter(|(_, rest)| lines(rest).all(is_blank))
            .map(|(body, _)| body);
        let detected = match counted.is_some() || is_dovecot {
            true => MboxDialect::Mboxcl2,
            false => MboxDialect::Mboxrd,
        };
        let dialect = self.dialect.unwrap_or(detected);
        // An empty line precedes each separator.
        let last = lines(body).last().filter(|line| is_blank(line)).unwrap_or_default();
        for line in lines(counted.or_else(|| body.strip_suffix(last)).unwrap_or(body)) {
            let unquoted = line.strip_prefix(b">").filter(|rest| needs_quote(rest, dialect));
            bytes.extend_from_slice(unquoted.unwrap_or(line));
        }
        message.bytes = to_crlf(&bytes);
        message
    }
}

impl Source for Mbox {
    fn key(&self) -> [u8; 16] {
        self.key
    }

    fn is_replaceable(&self) -> bool {
        true
    }

    async fn folders(&mut self, report: &mut AccountReport) -> Result<Folders, String> {
        let mut found = Folders::default();
        if let Some(file) = &self.single {
            found.folders.push(Folder {
                levels: self.levels.clone(),
                place: file.clone(),
                ..Folder::default()
            });
            self.split_by_labels(&mut found.folders, report)?;
            return Ok(found);
        }
        self.find(Path::new(""), &self.levels, &mut found.folders, report)?;
        if found.folders.is_empty() {
            return Err(format!("there is no mbox file in {}", self.tree.show(Path::new(""))));
        }
        self.split_by_labels(&mut found.folders, report)?;
        for levels in parse_subscriptions(&self.tree.text(Path::new(".subscriptions"))?, '/') {
            found.subscriptions.push([self.levels.clone(), levels].concat());
        }
        Ok(found)
    }

    async fn status(&mut self, folder: &Folder) -> Result<Status, String> {
        let file = self.tree.file(&folder.place).and_then(|file| file.metadata());
        let file = file.map_err(|error| format!("{}: {error}", self.tree.show(&folder.place)))?;
        // Unlike the time of modification, this one cannot be set back. Two changes in one tick have the same.
        let changed = UNIX_EPOCH + Duration::new(file.ctime().unsigned_abs(), file.ctime_nsec() as u32);
        let is_settled = changed.elapsed().is_ok_and(|age| age.as_secs() >= 2);
        let stamp = format!("{} {} {changed:?} {:?}", file.ino(), file.len(), self.dialect);
        Ok(Status {
            uid_validity: 0,
            stamp: if is_settled { stamp } else { String::new() },
        })
    }

    async fn list(&mut self, folder: &Folder, report: &mut AccountReport) -> Result<Listing, String> {
        if let Some(labelled) = &mut self.labelled {
            let entries = labelled.remove(&folder.levels.join("/")).unwrap_or_default();
            return Ok(Listing {
                entries,
                ..Listing::default()
            });
        }
        let listing = self.scan(&folder.place, report);
        listing.map_err(|error| format!("{}: {error}", self.tree.show(&folder.place)))
    }

    async fn read(&mut self, folder: &Folder, entries: &mut [Entry]) -> Result<Vec<Content>, String> {
        let failed = |error: io::Error| format!("{}: {error}", self.tree.show(&folder.place));
        let file = self.tree.file(&folder.place).map_err(failed)?;
        let mut contents = Vec::new();
        for entry in entries.iter() {
            let raw = read_at(&file, entry.position, entry.size).map_err(failed)?;
            let bytes = self.parse(&raw, &folder.place).bytes;
            if identity(&[&bytes]) != entry.identity {
                return Err(failed(io::Error::other("it changed during the import")));
            }
            contents.push(Ok(bytes));
        }
        Ok(contents)
    }

    fn describe(&self, folder: &Folder, entry: &Entry) -> String {
        format!("{}, at byte {}", self.tree.show(&folder.place), entry.position)
    }
}

impl Message {
    fn read_field(&mut self, name: &str, value: &str) {
        let mut numbers = value.split_whitespace().map(|word| word.parse::<u32>().ok());
        match name {
            "date" => self.date = self.date.or_else(|| parse_date(value)),
            "x-uid" => self.uid = numbers.next().flatten(),
            "x-imap" | "x-imapbase" => {
                self.is_placeholder = name == "x-imap";
                let pair = numbers.next().flatten().zip(numbers.next().flatten());
                self.numbers = pair.map(|(uid_validity, last_uid)| MailboxNumbers {
                    uid_validity,
                    uid_next: last_uid.saturating_add(1),
                    highest_modseq: 0,
                });
            }
            // Other programs use these names for words, whose letters are no flags.
            "status" | "x-status" if value.chars().all(|c| "ROAFTDNU$ ".contains(c)) => {
                let flags = FLAG_LETTERS.iter().filter(|(letter, _)| value.contains(*letter));
                self.flags.extend(flags.map(|(_, flag)| (*flag).to_owned()));
            }
            "x-keywords" | "x-mozilla-keys" => {
                let words = value.split(|c: char| c.is_whitespace() || c == ',');
                self.flags
                    .extend(words.filter(|word| !word.is_empty()).map(str::to_owned));
            }
            "x-mozilla-status" => {
                let bits = u16::from_str_radix(value, 16).unwrap_or_default();
                let flags = MOZILLA_FLAGS.iter().filter(|(bit, _)| bits & bit != 0);
                self.flags.extend(flags.map(|(_, flag)| (*flag).to_owned()));
            }
            _ => {}
        }
    }
}

/// Whether a dialect puts `>` before this line of a body.
pub(crate) fn needs_quote(line: &[u8], dialect: MboxDialect) -> bool {
    let quotes = match dialect {
        MboxDialect::Mboxcl2 => return false,
        MboxDialect::Mboxo => 0,
        MboxDialect::Mboxrd => line.iter().take_while(|byte| **byte == b'>').count(),
    };
    line.split_at(quotes).1.starts_with(b"From ")
}

/// The offsets of the separator lines in the first `size` bytes, and of the first line that may be another one.
fn find_messages(file: &File, size: u64, uses_length: bool) -> io::Result<(Vec<u64>, Option<u64>)> {
    let mut reader = BufReader::with_capacity(LINE_BYTES as usize, file);
    let (mut starts, mut line, mut doubtful) = (Vec::new(), Vec::new(), None);
    let mut offset = if read_at(file, 0, 3)? == "\u{feff}".as_bytes() {
        3
    } else {
        0
    };
    reader.seek(SeekFrom::Start(offset))?;
    let (mut is_line_start, mut follows_blank, mut in_header, mut length) = (true, true, false, None);
    while offset < size {
        line.clear();
        let count = reader.by_ref().take(LINE_BYTES).read_until(b'\n', &mut line)? as u64;
        if count == 0 {
            break;
        }
        let is_empty = is_line_start && is_blank(&line);
        if is_line_start
            && line.starts_with(b"From ")
            && (starts.is_empty() || is_separator(&read_at(file, offset, PROBE_BYTES)?, follows_blank))
        {
            starts.push(offset);
            (in_header, length) = (true, None);
        } else if starts.is_empty() && !line.trim_ascii().is_empty() {
            return Err(io::Error::other(
                "it is not an uncompressed mbox file: it does not begin with \"From \"",
            ));
        } else if follows_blank && line.starts_with(b"From ") {
            if lines(&read_at(file, offset, PROBE_BYTES)?).nth(1).is_some_and(is_field) {
                doubtful = doubtful.or(Some(offset));
            }
        } else if in_header
            && uses_length
            && let Some((name, value)) = line.split_at_checked(15)
            && name.eq_ignore_ascii_case(b"content-length:")
        {
            length = String::from_utf8_lossy(value).trim().parse::<u64>().ok();
        }
        if starts.last() == Some(&offset) && line.trim_ascii_end().contains(&b'\r') {
            return Err(io::Error::other("its lines end with CR alone: convert them to LF"));
        }
        offset += count;
        (is_line_start, follows_blank) = (line.ends_with(b"\n"), is_empty);
        if in_header && is_empty {
            in_header = false;
            // Content-Length counts only if it leads to the end of the file or to a separator.
            if let Some(end) = length
                .and_then(|length| offset.checked_add(length))
                .filter(|end| *end <= size)
            {
                let after = read_at(file, end, PROBE_BYTES)?;
                let blanks: usize = lines(&after).take_while(|line| is_blank(line)).map(<[u8]>::len).sum();
                if end + blanks as u64 >= size || (blanks > 0 && is_separator(after.split_at(blanks).1, true)) {
                    offset = reader.seek(SeekFrom::Start(end))?;
                }
            }
        }
    }
    Ok((starts, doubtful))
}

/// Whether text begins with a separator, and not with a line of a body that its writer failed to quote.
fn is_separator(text: &[u8], follows_blank: bool) -> bool {
    let mut lines = lines(text);
    let Some(first) = lines.next().and_then(|line| line.strip_prefix(b"From ")) else {
        return false;
    };
    let (first, next) = (String::from_utf8_lossy(first), lines.next().unwrap_or_default());
    let has_field = is_field(next) || next.starts_with(b">From ");
    // Names of days and months may be in any language.
    let words: Vec<&str> = first.split_whitespace().collect();
    let is_dated = words.iter().any(|word| parse_time_of_day(word).is_some())
        && words.iter().any(|word| word.len() == 4 && word.parse::<u16>().is_ok());
    match has_field {
        true => is_dated || (follows_blank && words.len() <= 1),
        false => follows_blank && is_blank(next) && words.len() <= 7 && parse_date(&first).is_some(),
    }
}

fn is_field(line: &[u8]) -> bool {
    let name = line.iter().take_while(|byte| byte.is_ascii_graphic() && **byte != b':');
    let length = name.count();
    length > 0 && line.get(length) == Some(&b':')
}

/// Reads up to `count` bytes without moving the file's position.
fn read_at(file: &File, offset: u64, count: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count.min(file.metadata()?.len().saturating_sub(offset)) as usize];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

const MOZILLA_FLAGS: [(u16, &str); 5] = [
    (0x1, "\\Seen"),
    (0x2, "\\Answered"),
    (0x4, "\\Flagged"),
    (0x8, "\\Deleted"),
    (0x1000, "$Forwarded"),
];

/// The ends of the names of indexes, locks and settings.
const OTHER_FILES: [&str; 6] = [
    ".msf",
    ".dat",
    ".lock",
    ".mozmsgs",
    "filterlog.html",
    "table_of_contents",
];
/// A longer line is read in pieces.
const LINE_BYTES: u64 = 64 * 1024;
/// Enough for a separator and the name of the field after it.
const PROBE_BYTES: u64 = 2048;
