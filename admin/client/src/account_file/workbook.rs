//! Reads the cells of an Excel workbook (.xlsx) as text, in bounded memory.

use std::io::{self, Cursor, Read};

use calamine::{Data, Reader, SheetType, SheetVisible, Xlsx};
use core_types::limits::{WORKBOOK_BYTES_MAX, WORKBOOK_SHEETS_MAX};
use csv::StringRecord;

use super::{Rows, too_many_lines};

/// Stands for a date or an error, where the text that was typed is lost.
pub(super) const NOT_TEXT: &str = "\u{fffc}";

/// The rows of each visible sheet, without the empty ones.
pub(super) fn sheets(bytes: &[u8], lines_max: usize) -> Result<Vec<Rows>, String> {
    check_unpacked_size(bytes)?;
    let mut workbook = Xlsx::new(Cursor::new(bytes)).map_err(unreadable)?;
    let mut visible = workbook.sheets_metadata().to_vec();
    visible.retain(|sheet| sheet.typ == SheetType::WorkSheet && sheet.visible == SheetVisible::Visible);
    if visible.len() > WORKBOOK_SHEETS_MAX {
        return Err(too_large());
    }
    let (mut sheets, mut budget) = (Vec::new(), WORKBOOK_BYTES_MAX);
    for sheet in visible {
        // Cell by cell: a range would allocate the rectangle between the outermost cells.
        let mut cells = workbook.worksheet_cells_reader(&sheet.name).map_err(unreadable)?;
        let mut rows = Rows::new();
        while let Some(cell) = cells.next_cell().map_err(unreadable)? {
            let (row, column) = cell.get_position();
            let text = match Data::from(cell.get_value().clone()) {
                Data::Empty => continue,
                Data::DateTime(_) | Data::DateTimeIso(_) | Data::DurationIso(_) | Data::Error(_) => NOT_TEXT.to_owned(),
                value => value.to_string(),
            };
            // Many cells can share one long string, and the empty cells before this one take memory too.
            budget = budget
                .checked_sub(text.len() as u64 + u64::from(column))
                .ok_or_else(too_large)?;
            if !text.trim().is_empty() {
                place(&mut rows, u64::from(row) + 1, column as usize, &text);
            }
            if rows.len() > lines_max {
                return Err(too_many_lines(lines_max));
            }
        }
        sheets.push(rows);
    }
    Ok(sheets)
}

fn place(rows: &mut Rows, line: u64, column: usize, text: &str) {
    if rows.last().is_none_or(|last| last.0 != line) {
        rows.push((line, StringRecord::new()));
    }
    if let Some((_, record)) = rows.last_mut() {
        record.extend(std::iter::repeat_n("", column.saturating_sub(record.len())));
        record.push_field(text);
    }
}

/// Unpacks everything once, since the sizes that an archive declares may be false.
fn check_unpacked_size(bytes: &[u8]) -> Result<(), String> {
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).map_err(unreadable)?;
    let mut budget = WORKBOOK_BYTES_MAX;
    for index in 0..archive.len() {
        let file = archive.by_index(index).map_err(unreadable)?;
        let size = io::copy(&mut file.take(budget + 1), &mut io::sink()).map_err(unreadable)?;
        budget = budget.checked_sub(size).ok_or_else(too_large)?;
    }
    Ok(())
}

fn unreadable(error: impl std::fmt::Display) -> String {
    let error = crate::output::visible(&error.to_string());
    format!("it is not an Excel workbook ({error}): save it as .xlsx or as CSV")
}

fn too_large() -> String {
    "the workbook is too large: save the sheet with the accounts as CSV".to_owned()
}
