//! The list of large senders that is loaded from a file.

use admin_api::endpoints;
use admin_api::senders::{SenderFile, SenderFiles};
use admin_api::values::decode_text;
use axum::Router;
use ui::{Button, Card, Cx, Error, Field, Form, Reply, Table, row};

use crate::filter::page;
use crate::may;
use crate::routing::{get_post, post};

pub(super) fn routes() -> Router {
    Router::new()
        .route(PAGE, get_post(show, load))
        .route(CLEAR, post(clear))
}

async fn show(cx: Cx) -> Reply {
    let entries = cx.call(endpoints::LARGE_SENDERS).await?;
    let may_change = may(&cx, &endpoints::LOAD_LARGE_SENDERS);
    let mut table = Table::new(&cx, &[cx.t("messages.sender")]);
    for entry in entries.get(table.page_of(entries.len())).unwrap_or_default() {
        table.push(row![entry]);
    }
    let form = Form::new(&cx, PAGE, cx.t("common.save"))
        .field(Field::file("file", cx.t("filter_senders.file")).required())
        .enabled(may_change);
    let clear = Button::new(&cx, CLEAR, cx.t("filter_senders.clear")).when(may_change && !entries.is_empty());
    page(&cx)
        .with(
            Card::new(cx.t("filter_senders.load"))
                .intro(cx.t("filter_senders.large_intro"))
                .with(form),
        )
        .with(Card::new(cx.t("filter_senders.large")).action(clear).with(table))
        .reply()
}

async fn load(cx: Cx) -> Reply {
    let name = cx.t("filter_senders.file");
    let text = decode_text(cx.file("file").unwrap_or_default()).map_err(|why| Error::new(format!("{name}: {why}")))?;
    let files = vec![SenderFile { name, text }];
    cx.send(endpoints::LOAD_LARGE_SENDERS, &SenderFiles { files }).await?;
    cx.back("common.saved")
}

async fn clear(cx: Cx) -> Reply {
    cx.send(endpoints::LOAD_LARGE_SENDERS, &SenderFiles { files: Vec::new() })
        .await?;
    cx.back("common.removed")
}

pub(super) const PAGE: &str = "/filter/senders/large";
const CLEAR: &str = "/filter/senders/large/clear";
