//! Imports accounts from a spreadsheet: upload, preview, then batches.
//!
//! The node keeps nothing between the steps. The accounts that remain travel in the form, so any node can go on.

use std::time::Duration;

use admin_api::account_import::ImportedAccount;
use admin_api::endpoints;
use axum::Router;
use axum::http::StatusCode;
use ctl::account_file::{self, Line};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;
use ui::{Card, Cx, Error, Field, Form, Html, Page, Reply, Table, Tone, row};

use crate::routing::{get, get_post, post};
use crate::{domains, may};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/accounts/import", get_post(upload, preview))
        .route("/accounts/import/template", get(|_: Cx| template()))
        .route("/accounts/import/run", post(run))
}

/// What importing a line would do.
enum Outcome {
    New(ImportedAccount),
    Exists,
    Invalid(String),
}

fn page(cx: &Cx) -> Page {
    Page::new(cx, cx.t("account_import.title")).back("/accounts", cx.t("nav.accounts"))
}

async fn upload(cx: Cx) -> Reply {
    let card = upload_card(&cx).await?;
    page(&cx).with(card).reply()
}

async fn upload_card(cx: &Cx) -> Result<Card, Error> {
    let names = domains::names(cx).await?;
    let domain = Field::select("domain", cx.t("account_import.domain")).value(cx.value("domain"));
    let encoding = Field::select("encoding", cx.t("account_import.encoding"))
        .option("", "Unicode (UTF-8, UTF-16)")
        .option("windows-1251", cx.t("account_import.cyrillic"))
        .option("windows-1252", cx.t("account_import.western"))
        .value(cx.value("encoding"));
    let form = Form::new(cx, "/accounts/import", cx.t("account_import.preview"))
        .field(Field::file("file", cx.t("account_import.file")).required())
        .field(domains::options(domain, &names))
        .field(encoding)
        .enabled(may(cx, &endpoints::IMPORT_ACCOUNT));
    let template = ui::link_button("/accounts/import/template", cx.t("account_import.template"));
    Ok(Card::plain()
        .intro(cx.t("account_import.intro"))
        .action(template)
        .with(form))
}

async fn template() -> Reply {
    ui::csv(
        "accounts.csv",
        &[["Address", "Password", "Quota (GB)"].map(str::to_owned).to_vec()],
    )
}

async fn preview(cx: Cx) -> Reply {
    if !may(&cx, &endpoints::IMPORT_ACCOUNT) {
        return Err(Error::new(cx.t("failure.not_allowed")).status(StatusCode::FORBIDDEN));
    }
    let file = cx
        .file("file")
        .ok_or_else(|| Error::field("file", cx.t("account_import.no_file")))?;
    let lines =
        account_file::parse_upload(file.to_vec(), cx.optional("domain"), cx.optional("encoding"), LINES_MAX).await;
    let lines =
        lines.map_err(|reason| Error::field("file", cx.tf("account_import.unreadable", &[("reason", &reason)])))?;
    let checks = stream::iter(lines)
        .map(|line| check(cx.clone(), line))
        .buffered(CHECKS_AT_ONCE);
    let (mut new, mut existing, mut invalid) = (Vec::new(), 0_u64, Vec::new());
    for (line, outcome) in checks.try_collect::<Vec<_>>().await? {
        match outcome {
            Outcome::New(account) => new.push(account),
            Outcome::Exists => existing += 1,
            Outcome::Invalid(reason) => invalid.push(row![line, reason]),
        }
    }
    let page = page(&cx).with(ui::columns(vec![
        ui::stat(cx.t("account_import.new"), new.len() as u64),
        ui::stat(cx.t("account_import.existing"), existing),
        ui::stat(cx.t("account_import.errors"), invalid.len() as u64),
    ]));
    if !invalid.is_empty() {
        let errors = excerpt(&cx, &[cx.t("account_import.line"), cx.t("common.description")], invalid);
        let again = upload_card(&cx).await?;
        return page
            .with(ui::notice(Tone::Bad, cx.t("account_import.correct")))
            .with(errors)
            .with(again)
            .reply();
    }
    let headings = [cx.t("common.address"), cx.t("common.password"), cx.t("accounts.quota")];
    let accounts = excerpt(
        &cx,
        &headings,
        new.iter().map(|account| account_row(&cx, account)).collect(),
    );
    let form = batch_form(&cx, &new, 0)?.when(!new.is_empty());
    page.with(accounts.intro(cx.t("account_import.nothing_yet")).action(form))
        .reply()
}

async fn check(cx: Cx, (line, account): Line) -> Result<(u64, Outcome), Error> {
    let account = match account {
        Ok(account) => account,
        Err(reason) => return Ok((line, Outcome::Invalid(reason))),
    };
    let trial = ImportedAccount {
        dry_run: true,
        ..account.clone()
    };
    let outcome = match cx.send(endpoints::IMPORT_ACCOUNT, &trial).await {
        Ok(imported) if imported.existed => Outcome::Exists,
        Ok(_) => Outcome::New(account),
        Err(error) if matches!(error.kind.as_str(), "unreachable" | "try_again") => return Err(error),
        Err(error) => Outcome::Invalid(error.message),
    };
    Ok((line, outcome))
}

fn account_row(cx: &Cx, account: &ImportedAccount) -> Vec<Html> {
    let password = match (&account.password, &account.password_hash) {
        (None, None) => ui::badge(Tone::Warning, cx.t("account_import.no_password")),
        _ => cx.t("common.yes").into(),
    };
    row![
        &account.address,
        password,
        account.quota_bytes.map_or_else(|| cx.t("common.default"), ui::size)
    ]
}

/// A table of the first rows.
fn excerpt(cx: &Cx, headings: &[String], rows: Vec<Vec<Html>>) -> Card {
    let more = rows.len().saturating_sub(ROWS_SHOWN);
    let mut table = Table::new(cx, headings);
    for cells in rows.into_iter().take(ROWS_SHOWN) {
        table.push(cells);
    }
    let more = (more > 0).then(|| ui::muted(cx.tf("account_import.more", &[("count", &more.to_string())])));
    Card::plain().with(table).with(more)
}

fn batch_form(cx: &Cx, accounts: &[ImportedAccount], done: u64) -> Result<Form, Error> {
    let accounts = serde_json::to_string(accounts).map_err(|error| Error::new(error.to_string()))?;
    Ok(Form::new(cx, "/accounts/import/run", cx.t("account_import.run"))
        .hidden("accounts", accounts)
        .hidden("done", done.to_string()))
}

async fn run(cx: Cx) -> Reply {
    let accounts: Vec<ImportedAccount> =
        serde_json::from_str(cx.raw("accounts")).map_err(|_| Error::new(cx.t("common.bad_request")))?;
    let (mut done, started) = (cx.number("done")?.unwrap_or(0), Instant::now());
    let mut remaining = accounts.as_slice();
    while let [account, rest @ ..] = remaining {
        if started.elapsed() > BATCH_TIME {
            // The script submits the form with this id.
            let form = batch_form(&cx, remaining, done)?.id("continue");
            return progress(&cx, done, remaining, row![cx.t("account_import.keep_open"), form]);
        }
        if let Err(error) = cx.send(endpoints::IMPORT_ACCOUNT, account).await {
            let form = batch_form(&cx, remaining, done)?;
            return progress(
                &cx,
                done,
                remaining,
                row![ui::strong(&account.address), error.notice(&cx), form],
            );
        }
        (done, remaining) = (done.saturating_add(1), rest);
    }
    cx.done("/accounts", "account_import.imported")
}

fn progress(cx: &Cx, done: u64, remaining: &[ImportedAccount], content: Vec<Html>) -> Reply {
    let total = done.saturating_add(remaining.len() as u64);
    page(cx)
        .with(ui::stat(cx.t("account_import.progress"), format!("{done} / {total}")))
        .with(Card::plain().with(content))
        .reply()
}

/// The lines of a file. Its accounts have to fit into one form.
const LINES_MAX: usize = 10_000;
const ROWS_SHOWN: usize = 200;
const CHECKS_AT_ONCE: usize = 16;
/// How long one request imports before it shows the progress.
const BATCH_TIME: Duration = Duration::from_secs(5);
