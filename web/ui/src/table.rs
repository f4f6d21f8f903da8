//! Tables with paging and bulk selection.

use askama::Template;

use crate::{Button, Cx, Html};

/// A table. On a narrow screen each row becomes a block of labelled values.
#[derive(Template)]
#[template(path = "table.html")]
#[must_use]
pub struct Table {
    cx: Cx,
    headings: Vec<String>,
    rows: Vec<Row>,
    empty: String,
    previous: Option<String>,
    next: Option<String>,
    paged: bool,
    bulk: Html,
    /// The form of the first bulk button, which owns the checkboxes until the script hands them to another.
    bulk_form: String,
}

struct Row {
    id: String,
    label: String,
    /// Each cell with its column's heading.
    cells: Vec<(String, Html)>,
}

impl Table {
    /// A table without rows.
    pub fn new(cx: &Cx, headings: &[String]) -> Self {
        Self {
            cx: cx.clone(),
            headings: headings.to_vec(),
            rows: Vec::new(),
            empty: cx.t("common.empty"),
            previous: None,
            next: None,
            paged: false,
            bulk: Html::default(),
            bulk_form: String::new(),
        }
    }

    /// Sets what is shown if there are no rows.
    pub fn empty(mut self, text: impl Into<String>) -> Self {
        self.empty = text.into();
        self
    }

    /// Links to the next page.
    pub fn next(mut self, url: Option<String>) -> Self {
        self.next = url;
        self
    }

    /// Shows only the rows of the page that the query parameter `page` names.
    pub fn paged(mut self) -> Self {
        self.paged = true;
        self
    }

    /// Adds a button that posts the selected rows as `id`.
    pub fn bulk(mut self, button: Button) -> Self {
        if button.0.shown && self.bulk.is_empty() {
            self.bulk_form.clone_from(&button.0.id);
        }
        self.bulk.push(button.into());
        self
    }

    /// Appends a row.
    pub fn push(&mut self, cells: Vec<Html>) {
        self.push_selectable("", "", cells);
    }

    /// Appends a row with a checkbox, which screen readers call `label`.
    pub fn push_selectable(&mut self, id: impl Into<String>, label: impl Into<String>, cells: Vec<Html>) {
        let cells = self.headings.iter().cloned().zip(cells).collect();
        self.rows.push(Row {
            id: id.into(),
            label: label.into(),
            cells,
        });
    }

    /// As [`Self::paged`], for long lists: returns the range of `count` items whose rows are to be pushed.
    pub fn page_of(&mut self, count: usize) -> std::ops::Range<usize> {
        let last = count.div_ceil(PAGE_ROWS).max(1);
        let page = self.cx.value("page").parse::<usize>().unwrap_or(1).clamp(1, last);
        self.previous = (page > 1).then(|| self.cx.url_with("page", &(page - 1).to_string()));
        self.next = (page < last).then(|| self.cx.url_with("page", &(page + 1).to_string()));
        (page - 1) * PAGE_ROWS..count.min(page * PAGE_ROWS)
    }
}

impl From<Table> for Html {
    fn from(mut table: Table) -> Self {
        if table.paged {
            let range = table.page_of(table.rows.len());
            table.rows = table.rows.drain(range).collect();
        }
        Self::render(&table)
    }
}

const PAGE_ROWS: usize = 50;
