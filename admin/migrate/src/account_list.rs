//! The CSV file of `--list`: which account gets the mail of which path or login.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use admin_api::values::{clean_address, clean_password, decode_text, trim};
use admin_client::{Exit, Failure};

use crate::tree::read_up_to;

/// One account to import.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Job {
    pub(crate) address: String,
    pub(crate) path: Option<PathBuf>,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Account,
    Path,
    User,
    Password,
}

/// Reads a list. Relative paths in it start at its directory.
pub(crate) fn read(file: &Path) -> Result<Vec<Job>, Failure> {
    let read = || -> Result<Vec<Job>, String> {
        let bytes = File::open(file).and_then(|file| read_up_to(file, LIST_BYTES_MAX));
        parse(&bytes.map_err(|error| error.to_string())?.ok_or("it is too large")?)
    };
    let mut jobs = read().map_err(|why| Failure::new(Exit::Usage, format!("{}: {why}", file.display())))?;
    for job in &mut jobs {
        job.path = job.path.take().map(|path| file.parent().unwrap_or(file).join(path));
    }
    Ok(jobs)
}

pub(crate) fn parse(bytes: &[u8]) -> Result<Vec<Job>, String> {
    let text = decode_text(bytes)?;
    let (mut rest, mut header) = (text.as_str(), None);
    // A title may precede the header row, which tells the delimiter.
    for (number, line) in (1u64..).zip(text.split_inclusive('\n')).take(TITLE_LINES_MAX) {
        let candidates = b"|\t;,".iter().map(|delimiter| (*delimiter, columns(line, *delimiter)));
        let best = candidates.max_by_key(|(_, columns)| columns.len());
        rest = rest.get(line.len()..).unwrap_or_default();
        header = best
            .filter(|(_, columns)| columns.contains_key(&Column::Account))
            .map(|best| (number, line, best));
        if header.is_some() {
            break;
        }
    }
    let (header_line, headings, (delimiter, columns)) =
        header.ok_or("there is no header row: begin the file with `account,path` or `account,user,password`")?;
    let headings = reader(headings, delimiter).into_records().next().and_then(Result::ok);
    let width = headings.unwrap_or_default().len();
    let mut jobs = Vec::new();
    for record in reader(rest, delimiter).into_records() {
        let record = record.map_err(|error| error.to_string())?;
        // A record's position lies before the empty lines that precede it.
        let (byte, line) = record.position().map_or((0, 0), |at| (at.byte() as usize, at.line()));
        let empty = rest.bytes().skip(byte).take_while(|byte| *byte == b'\n').count();
        let line = header_line + line + empty as u64;
        let cell = |column: Column| {
            let cell = record.get(*columns.get(&column)?)?;
            Some(cell).filter(|cell| !trim(cell).is_empty())
        };
        let first = record.iter().map(trim).find(|cell| !cell.is_empty());
        let address = clean_address(cell(Column::Account).unwrap_or_default());
        if first.is_none_or(|cell| cell.starts_with('#')) || column(&address) == Some(Column::Account) {
            continue;
        }
        // The cell is not shown, since a misplaced one may be a password.
        if core_types::Address::parse(&address).is_err() {
            return Err(format!("line {line}: the column `account` does not hold an address"));
        }
        if record.iter().skip(width).any(|cell| !trim(cell).is_empty()) {
            return Err(format!(
                "line {line}: it has more cells than the header row: put a cell that contains the delimiter in quotes"
            ));
        }
        if columns
            .keys()
            .any(|column| cell(*column).is_some_and(|cell| trim(cell).contains('\n')))
        {
            return Err(format!(
                "line {line}: a cell has several lines: close its quotation mark"
            ));
        }
        jobs.push(Job {
            address,
            path: cell(Column::Path).map(|path| trim(path).into()),
            user: cell(Column::User).map(|user| trim(user).to_owned()),
            password: cell(Column::Password).map(clean_password),
        });
    }
    match jobs.is_empty() {
        true => Err("there is no account below the header row".to_owned()),
        false => Ok(jobs),
    }
}

fn reader(text: &str, delimiter: u8) -> csv::Reader<&[u8]> {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true);
    builder.from_reader(text.as_bytes())
}

/// The known columns that a line names, with their positions.
fn columns(line: &str, delimiter: u8) -> BTreeMap<Column, usize> {
    let mut columns = BTreeMap::new();
    let record = reader(line, delimiter).into_records().next().and_then(Result::ok);
    for (position, name) in record.unwrap_or_default().iter().enumerate() {
        if let Some(column) = column(name) {
            columns.entry(column).or_insert(position);
        }
    }
    columns
}

fn column(name: &str) -> Option<Column> {
    let letters: String = name.chars().filter(|c| c.is_alphanumeric() || *c == '@').collect();
    match letters.to_lowercase().as_str() {
        "account" | "address" | "email" | "emailaddress" => Some(Column::Account),
        "path" | "maildir" | "mbox" => Some(Column::Path),
        "user" | "username" | "login" => Some(Column::User),
        "password" => Some(Column::Password),
        _ => None,
    }
}

/// Enough for 100,000 accounts.
const LIST_BYTES_MAX: u64 = 32 * 1024 * 1024;
const TITLE_LINES_MAX: usize = 50;
