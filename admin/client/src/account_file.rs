//! Reads the accounts and aliases of another server: tables as CSV, Excel or JSON, Mailu's export, Dovecot's
//! passwd-file, and Postfix's alias files.
//!
//! Not here: what is new to the cluster, and adding it ([`crate::import_plan`]).

mod cells;
mod columns;
mod mailu;
mod passwd;
mod postfix;
mod restrictions;
mod table;
#[cfg(test)]
mod tests;
mod workbook;

use admin_api::account_import::ImportedAccount;
use admin_api::values::{decode_text, trim};
use core_types::BoxFuture;
use serde_json::Value;

pub use self::columns::FIELDS;
use self::columns::Layout;
use crate::output::visible;

/// How to read a file.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Completes names that have no domain.
    pub domain: Option<String>,
    /// A label such as `windows-1252`.
    pub encoding: Option<String>,
    /// A column's heading or number, and the field that it holds.
    pub columns: Vec<(String, String)>,
    /// The scheme of hashes that name none.
    pub scheme: Option<String>,
    /// The file has aliases instead of accounts.
    pub is_aliases: bool,
    /// A longer file is refused.
    pub lines_max: Option<usize>,
}

/// What a file lists.
#[derive(Debug, Default)]
pub struct Contents {
    /// The columns, if it is a table.
    pub columns: Vec<Column>,
    /// Its entries. A line may have several.
    pub lines: Vec<Line>,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Its position, from 1.
    pub number: usize,
    /// Its heading.
    pub heading: String,
    /// One of [`FIELDS`], unless the column is ignored.
    pub field: Option<&'static str>,
}

/// A line number, with something that the line says.
pub type Line = (u64, Entry);

/// Something that a line says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// An account.
    Account {
        /// The account.
        account: Box<ImportedAccount>,
        /// It is a shared mailbox or a resource, so nobody is invited to it.
        is_shared: bool,
        /// What the line states, although the account has the default.
        given: Given,
    },
    /// A further address of an account.
    OtherAddress {
        /// That address.
        address: String,
        /// The account.
        account: String,
    },
    /// Where the mail for an address or for `@DOMAIN` goes. Without a target it is discarded.
    Alias {
        /// The address.
        address: String,
        /// The targets, which may include the address. Those of `@DOMAIN` may be `@DOMAIN` too.
        targets: Vec<String>,
    },
    /// The quota of an account that another file lists.
    Quota {
        /// The account.
        address: String,
        /// `None` for no limit.
        bytes: Option<u64>,
    },
    /// What is not imported, and why.
    Note(String),
    /// Why the line cannot be read.
    Error(String),
}

/// Tells a cell that says "no limit" or "active" from an empty one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Given {
    /// The line has a quota, which may be no limit.
    pub quota: bool,
    /// The line says whether the account is active.
    pub state: bool,
}

/// Why a file cannot be read at all.
#[derive(Debug)]
pub struct FileError {
    /// A sentence.
    pub reason: String,
    /// Its columns, if a mapping would help.
    pub columns: Vec<Column>,
}

impl From<String> for FileError {
    fn from(reason: String) -> Self {
        let columns = Vec::new();
        Self { reason, columns }
    }
}

/// The rows of a table, each with its line number.
type Rows = Vec<(u64, csv::StringRecord)>;

/// [`read`] on another thread, one file at a time.
///
/// # Errors
/// [`FileError`].
pub fn read_upload(bytes: Vec<u8>, options: Options) -> BoxFuture<'static, Result<Contents, FileError>> {
    Box::pin(async move {
        static TURN: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(1);
        let turn = TURN.acquire().await;
        let parsing = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            read(&bytes, &options)
        });
        parsing.await.map_err(|_| "it is corrupt".to_owned())?
    })
}

/// Reads a file.
///
/// # Errors
/// [`FileError`].
pub fn read(bytes: &[u8], options: &Options) -> Result<Contents, FileError> {
    let lines_max = options.lines_max.unwrap_or(usize::MAX);
    let contents = match bytes {
        [b'P', b'K', 3, 4, ..] => read_sheets(workbook::sheets(bytes, lines_max)?, options)?,
        [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            let reason = "it is an old or encrypted workbook: save it as .xlsx without a password";
            return Err(reason.to_owned().into());
        }
        _ => read_text(&decode(bytes, options.encoding.as_deref())?, options, lines_max)?,
    };
    // A server may well have no alias.
    if contents.lines.is_empty() && !options.is_aliases {
        return Err("it lists no account".to_owned().into());
    }
    Ok(contents)
}

/// Reads docker-mailserver's `dovecot-quotas.cf`.
///
/// # Errors
/// Why it cannot be read at all.
pub fn read_quotas(bytes: &[u8], options: &Options) -> Result<Contents, String> {
    let lines = passwd::read_quotas(&decode(bytes, options.encoding.as_deref())?, options)?;
    let columns = Vec::new();
    Ok(Contents { columns, lines })
}

fn decode(bytes: &[u8], encoding: Option<&str>) -> Result<String, String> {
    let Some(label) = encoding else {
        return decode_text(bytes).map_err(|why| format!("{why}, or name its encoding, as in --encoding windows-1252"));
    };
    let encoding = encoding_rs::Encoding::for_label(label.as_bytes());
    let (text, _, is_invalid) = encoding.ok_or("--encoding names no known encoding")?.decode(bytes);
    if is_invalid {
        return Err(format!("it is not {} text", visible(label)));
    }
    decode_text(text.as_bytes())
}

fn read_sheets(sheets: Vec<Rows>, options: &Options) -> Result<Contents, FileError> {
    let mut sheets: Vec<_> = sheets
        .into_iter()
        .map(|rows| (Layout::find(&rows, options), rows))
        .collect();
    if sheets.iter().filter(|(layout, _)| layout.has_address()).count() > 1 {
        let reason = "several sheets list accounts: hide or delete all but one";
        return Err(reason.to_owned().into());
    }
    sheets.sort_by_key(|(layout, _)| std::cmp::Reverse(layout.score()));
    let (layout, mut rows) = sheets.into_iter().next().unwrap_or_default();
    // Here, a cell beyond the headings is a note and no sign of a stray delimiter.
    for (_, record) in &mut rows {
        record.truncate(layout.width());
    }
    table::read(&rows, &layout, options)
}

fn read_text(text: &str, options: &Options, lines_max: usize) -> Result<Contents, FileError> {
    if trim(text)
        .strip_prefix('[')
        .is_some_and(|rest| trim(rest).starts_with(['{', ']']))
    {
        let rows = json_rows(text, lines_max)?;
        return table::read(&rows, &Layout::find(&rows, options), options);
    }
    if mailu::is_export(text) {
        return mailu::read(text, options, lines_max);
    }
    if text.lines().filter(|line| !line.is_empty()).count() > lines_max {
        return Err(too_many_lines(lines_max).into());
    }
    // An export that was opened and saved may have any of these, so the one that finds most columns wins.
    let tables = DELIMITERS.into_iter().rev().map(|delimiter| rows(text, delimiter));
    let best = tables
        .map(|rows| (Layout::find(&rows, options), rows))
        .max_by_key(|(layout, _)| layout.score());
    let (layout, rows) = best.unwrap_or_default();
    let lines = if options.is_aliases && !layout.has_targets() {
        postfix::read(text, options)?
    } else if !layout.has_address() && options.columns.is_empty() && passwd::is_passwd(text) {
        passwd::read(text, options)?
    } else {
        return table::read(&rows, &layout, options);
    };
    let columns = Vec::new();
    Ok(Contents { columns, lines })
}

/// Gathers what each line says. A line may list many addresses, so these are counted too.
fn gather(
    lines: impl Iterator<Item = (u64, Result<Vec<Entry>, String>)>,
    options: &Options,
) -> Result<Vec<Line>, String> {
    let entries_max = options.lines_max.map_or(usize::MAX, |lines| lines.saturating_mul(10));
    let (mut all, mut count) = (Vec::new(), 0);
    for (line, entries) in lines {
        for entry in entries.unwrap_or_else(|why| vec![Entry::Error(why)]) {
            count += match &entry {
                Entry::Alias { targets, .. } => targets.len().max(1),
                _ => 1,
            };
            all.push((line, entry));
        }
        if count > entries_max {
            return Err(format!("it has more than {entries_max} addresses: split it"));
        }
    }
    Ok(all)
}

fn too_many_lines(lines_max: usize) -> String {
    format!("it has more than {lines_max} lines: split it")
}

/// The rows that are not empty, each with its line number.
fn rows(text: &str, delimiter: u8) -> Rows {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true);
    let mut reader = builder.from_reader(text.as_bytes());
    // A record's position lies before the empty lines that precede it.
    let line = |at: &csv::Position| {
        let rest = text.bytes().skip(at.byte() as usize);
        at.line() + rest.take_while(|byte| *byte == b'\n').count() as u64
    };
    let (mut record, mut rows) = (csv::StringRecord::new(), Rows::new());
    while reader.read_record(&mut record).unwrap_or(false) {
        if record.iter().any(|cell| !trim(cell).is_empty()) {
            // A clone would have the capacity of the widest row so far.
            rows.push((
                record.position().map_or(0, line),
                record.iter().take(COLUMNS_MAX).collect(),
            ));
        }
    }
    rows
}

/// An array of objects, as mailcow's API and PowerShell write it. Each object counts as a line.
fn json_rows(text: &str, lines_max: usize) -> Result<Rows, String> {
    let objects: Vec<serde_json::Map<String, Value>> =
        serde_json::from_str(trim(text)).map_err(|error| format!("it is not a JSON array of objects: {error}"))?;
    object_rows(&objects, lines_max)
}

fn object_rows(objects: &[serde_json::Map<String, Value>], lines_max: usize) -> Result<Rows, String> {
    if objects.len() > lines_max {
        return Err(too_many_lines(lines_max));
    }
    let keys: std::collections::BTreeSet<&String> = objects.iter().flat_map(|object| object.keys()).collect();
    if keys.len().saturating_mul(objects.len()) > JSON_CELLS_MAX {
        return Err("its objects have too many different keys: export fewer".to_owned());
    }
    let cell = |value: Option<&Value>| match value {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(","),
        Some(other) => other.to_string(),
    };
    let mut rows: Rows = vec![(0, keys.iter().map(|key| key.as_str()).collect())];
    for (number, object) in (1..).zip(objects) {
        rows.push((number, keys.iter().map(|key| cell(value(object, key))).collect()));
    }
    Ok(rows)
}

/// Of nested objects, only mailcow's `attributes` are read.
fn value<'a>(object: &'a serde_json::Map<String, Value>, key: &str) -> Option<&'a Value> {
    object
        .get(key)
        .filter(|value| !value.is_object() || key == "attributes")
}

const DELIMITERS: [u8; 4] = *b",;\t|";
/// The width of an Excel sheet. Cells beyond it are ignored.
const COLUMNS_MAX: usize = 16_384;
const JSON_CELLS_MAX: usize = 5_000_000;
