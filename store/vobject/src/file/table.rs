//! Contacts in CSV, as Outlook and Google export them and as spreadsheets save them, converted to vCards.

mod card;
mod columns;
pub(crate) mod merge;
mod translated;

use csv::StringRecord;

use self::card::{DateOrder, Row};
use self::columns::{Column, Field};
use super::too_large;
use crate::error::excerpt;
use crate::import::decode;
use crate::{Error, Rejected};

/// The vCards, and what they lack of the file.
pub(super) fn to_cards(file: &[u8], bytes_max: usize) -> Result<(Vec<u8>, Vec<Rejected>), Error> {
    let (mut text, mut is_guessed) = to_text(file, b"windows-1252");
    if is_guessed && !is_western(file) {
        // Only its headings prove that a file is in the encoding of Russian Outlook.
        let (cyrillic, _) = to_text(file, b"windows-1251");
        let is_russian = |column: &Column| column.field.identifies() && !column.heading.is_ascii();
        if Table::find(&cyrillic).is_ok_and(|table| table.columns.iter().any(is_russian)) {
            (text, is_guessed) = (cyrillic, false);
        }
    }
    let table = Table::find(&text)?;
    if is_guessed && !is_western(file) {
        return Err(Error::Invalid(
            "the file is neither Unicode nor Western European: save it as CSV UTF-8".to_owned(),
        ));
    }
    let birthdays = table.rows().filter_map(|(_, record)| {
        let record = record.ok()?;
        Some(Row::new(&table.columns, &record).first(Field::Birthday).to_owned())
    });
    let order = DateOrder::of(birthdays);
    let (mut cards, mut rejected) = (String::new(), Vec::new());
    for (line, record) in table.rows() {
        let mut reject = |label: String, why: String| {
            let error = Error::Invalid(why);
            rejected.push(Rejected { label, error });
        };
        match record.map(|record| Row::new(&table.columns, &record).card(order)) {
            Ok((card, _)) if card.display_name().is_empty() => {
                reject(format!("line {line}"), "it has no name, address or number".to_owned());
            }
            Ok((card, doubt)) => {
                cards.push_str(&card.to_string());
                if let Some(why) = doubt {
                    reject(
                        format!("the birthday of {} (line {line})", excerpt(&card.display_name())),
                        why,
                    );
                }
            }
            Err(why) => reject(format!("line {line}"), why.to_owned()),
        }
        if cards.len() + rejected.len() * REJECTED_BYTES > bytes_max {
            return Err(too_large());
        }
    }
    Ok((cards.into_bytes(), rejected))
}

struct Table<'a> {
    columns: Vec<Column>,
    delimiter: u8,
    /// The text below the header row, and the number of its first line.
    body: &'a str,
    line: usize,
}

impl<'a> Table<'a> {
    /// A title may precede the header row, which tells the delimiter.
    fn find(text: &'a str) -> Result<Self, Error> {
        let (mut body, mut tables) = (text, Vec::new());
        for (line, heading) in (2..).zip(text.split_inclusive('\n')).take(TITLE_LINES_MAX) {
            body = body.get(heading.len()..).unwrap_or_default();
            for delimiter in b"|\t;,".iter().copied().filter(|_| heading.len() <= HEADER_BYTES_MAX) {
                let record = reader(heading, delimiter).into_records().next().and_then(Result::ok);
                tables.push(Self {
                    columns: record.unwrap_or_default().iter().map(Column::new).collect(),
                    delimiter,
                    body,
                    line,
                });
            }
            if tables.iter().any(|table| table.known() > 2) {
                break;
            }
            tables.retain(|table| table.known() > 0);
        }
        let best = tables
            .into_iter()
            .max_by_key(|table| (table.known(), std::cmp::Reverse(table.line)));
        let has = |table: &Self, word: &str| table.columns.iter().any(|column| column.word == word);
        match best {
            Some(table) if has(&table, "startdate") => Err(Error::Invalid(
                "the file has no line BEGIN:VCALENDAR, and CSV lacks time zones and series: export the events as .ics"
                    .to_owned(),
            )),
            Some(table) if table.columns.iter().any(|column| column.field.identifies()) => Ok(table),
            _ => Err(Error::Invalid(
                "the file has no line BEGIN:VCALENDAR or BEGIN:VCARD, and no header row with columns such as \
                 First Name, Last Name and E-mail Address"
                    .to_owned(),
            )),
        }
    }

    fn known(&self) -> usize {
        self.columns
            .iter()
            .filter(|column| column.field != Field::Other)
            .count()
    }

    /// The rows with their lines, without empty ones, Markdown's fences and repeated header rows.
    fn rows(&self) -> impl Iterator<Item = (usize, Result<StringRecord, &'static str>)> {
        let (mut reader, body) = (reader(self.body, self.delimiter), self.body);
        let (mut line, mut offset) = (self.line, 0);
        let all = std::iter::from_fn(move || {
            let mut record = StringRecord::new();
            reader.read_record(&mut record).ok()?.then_some(())?;
            let end = reader.position().byte() as usize;
            let raw = body.get(offset..end).unwrap_or_default();
            let first = line + raw.bytes().take_while(|byte| *byte == b'\n').count();
            (line, offset) = (line + raw.matches('\n').count(), end);
            Some((first, record, raw))
        });
        all.filter(|(_, record, _)| !self.is_filler(record))
            .map(|(line, record, raw)| {
                let cells = self.columns.iter().zip(&record);
                let mut long = cells.filter(|(_, cell)| cell.trim().contains('\n'));
                let is_open = raw.trim().contains('\n') && !raw.matches('"').count().is_multiple_of(2);
                let checked = if is_open || long.any(|(column, _)| !column.field.may_have_lines()) {
                    Err("a cell runs over the lines that follow, which are left out too: close its quotation mark")
                } else if record
                    .iter()
                    .skip(self.columns.len())
                    .any(|cell| !cell.trim().is_empty())
                {
                    Err("it has more cells than the header row: put a cell that contains the delimiter in quotes")
                } else {
                    Ok(())
                };
                (line, checked.map(|()| record))
            })
    }

    fn is_filler(&self, record: &StringRecord) -> bool {
        let mut cells = self.columns.iter().zip(record);
        record
            .iter()
            .all(|cell| cell.trim().is_empty() || cell.starts_with("```"))
            || cells.all(|(column, cell)| column.heading == cell.trim())
    }
}

fn reader(text: &str, delimiter: u8) -> csv::Reader<&[u8]> {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true);
    builder.from_reader(text.as_bytes())
}

/// The text with LF as its line end, and whether it is not Unicode and was read in `charset`.
fn to_text(file: &[u8], charset: &[u8]) -> (String, bool) {
    let file = decode(file);
    let (text, is_guessed) = match str::from_utf8(&file) {
        Ok(text) => (text.to_owned(), false),
        Err(_) => (mime::decode_charset(&file, Some(charset)), true),
    };
    let text = text.trim_start_matches('\u{feff}').replace("\r\r\n", "\n");
    (text.replace("\r\n", "\n").replace('\r', "\n"), is_guessed)
}

/// The words of other alphabets are runs of 8-bit bytes. Damaged UTF-8 is not Western either.
fn is_western(file: &[u8]) -> bool {
    !file.windows(4).any(|run| run.iter().all(|byte| !byte.is_ascii()))
        && file.utf8_chunks().all(|chunk| chunk.valid().is_ascii())
}

const TITLE_LINES_MAX: usize = 50;
/// Outlook's header row has about 1,500 bytes.
const HEADER_BYTES_MAX: usize = 16 * 1024;
/// About the memory of one reason.
const REJECTED_BYTES: usize = 200;
