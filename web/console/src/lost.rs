//! Mail that is or may be lost, with the buttons by which a person accepts each loss.

use admin_api::endpoints;
use admin_api::lost::{ConfirmRollback, GiveUp, LostMessage, RolledBackSite};
use axum::Router;
use ui::{Button, Card, Cx, Error, Html, Page, Reply, Table, row};

use crate::may;
use crate::routing::{get, post};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/lost", get(list))
        .route("/lost/give-up", post(give_up))
        .route("/lost/confirm-node", post(confirm_node))
        .route("/lost/confirm-rollback", post(confirm_rollback))
}

async fn list(cx: Cx) -> Reply {
    let rollbacks = rollbacks(&cx).await?;
    let nodes = replaced_nodes(&cx).await?;
    // Only this list needs answers from other nodes.
    let messages = match messages(&cx).await {
        Ok(table) => Html::from(table),
        Err(error) => error.notice(&cx),
    };

    Page::new(&cx, cx.t("nav.lost"))
        .intro(cx.t("lost.intro"))
        .with(Card::new(cx.t("lost.rollbacks")).with(rollbacks))
        .with(Card::new(cx.t("lost.nodes")).with(nodes))
        .with(Card::new(cx.t("lost.messages")).with(messages))
        .reply()
}

async fn give_up(cx: Cx) -> Reply {
    let group = cx.number("group")?.and_then(|group| u32::try_from(group).ok());
    let request = GiveUp {
        group: group.ok_or_else(|| Error::new(cx.t("common.bad_request")))?,
        blobs: vec![cx.value("blob").to_owned()],
    };

    let result = cx.send(endpoints::GIVE_UP_MESSAGES, &request).await?;
    if result.found > 0 {
        return cx.back("lost.found");
    }
    if result.held > 0 {
        return cx.back("lost.held");
    }
    cx.back("common.done")
}

async fn confirm_node(cx: Cx) -> Reply {
    let node = cx.number("node")?.unwrap_or_default();
    cx.call(endpoints::CONFIRM_LOSS.at(&node)).await?;
    cx.back("common.done")
}

async fn confirm_rollback(cx: Cx) -> Reply {
    let seen = ConfirmRollback {
        id: cx.value("id").to_owned(),
        until: cx.number("until")?.unwrap_or_default(),
    };
    cx.send(endpoints::CONFIRM_ROLLBACK, &seen).await?;
    cx.back("common.done")
}

async fn rollbacks(cx: &Cx) -> Result<Table, Error> {
    let sites = cx.call(endpoints::ROLLED_BACK_SITES).await?;

    let headings = [
        "lost.site",
        "lost.since",
        "lost.until",
        "nav.accounts",
        "common.actions",
    ];
    let mut table = Table::new(cx, &headings.map(|key| cx.t(key))).empty(cx.t("common.empty"));
    for site in &sites {
        let since = site.since.map_or_else(|| Html::from(cx.t("common.unknown")), ui::time);
        let button = Button::new(cx, "/lost/confirm-rollback", cx.t("lost.confirm"))
            .hidden("id", &site.id)
            .hidden("until", site.until.to_string())
            .confirm(cx.t("lost.confirm_rollback"))
            .when(may(cx, &endpoints::CONFIRM_ROLLBACK));
        table.push(row![&site.site, since, ui::time(site.until), accounts(site), button]);
    }
    Ok(table)
}

/// Their number, which unfolds to their addresses.
fn accounts(site: &RolledBackSite) -> Html {
    let addresses = site.accounts.iter().map(Html::from).collect();
    ui::details(site.account_count.to_string(), ui::lines(addresses))
}

async fn replaced_nodes(cx: &Cx) -> Result<Table, Error> {
    let nodes = cx.call(endpoints::REPLACED_NODES).await?;

    let headings = ["messages.node", "common.time", "common.actions"];
    let mut table = Table::new(cx, &headings.map(|key| cx.t(key))).empty(cx.t("common.empty"));
    for node in nodes {
        let name = format!("{} ({})", node.name, node.node);
        let button = Button::new(cx, "/lost/confirm-node", cx.t("lost.confirm"))
            .hidden("node", node.node.to_string())
            .confirm(cx.t("lost.confirm_node"))
            .when(may(cx, &endpoints::CONFIRM_LOSS));
        table.push(row![name, ui::time(node.removed), button]);
    }
    Ok(table)
}

async fn messages(cx: &Cx) -> Result<Table, Error> {
    let messages = cx.call(endpoints::LOST_MESSAGES).await?;

    let headings = ["lost.place", "common.details", "common.actions"];
    let mut table = Table::new(cx, &headings.map(|key| cx.t(key))).empty(cx.t("common.empty"));
    for message in messages.get(table.page_of(messages.len())).unwrap_or_default() {
        let button = Button::new(cx, "/lost/give-up", cx.t("lost.give_up"))
            .hidden("group", message.group.to_string())
            .hidden("blob", &message.blob)
            .confirm(cx.t("lost.confirm_give_up"))
            .when(message.is_mail() && may(cx, &endpoints::GIVE_UP_MESSAGES));
        table.push(row![message.to_string(), header_fields(message), button]);
    }
    Ok(table)
}

fn header_fields(message: &LostMessage) -> Html {
    let fields = [&message.subject, &message.from, &message.date];
    ui::lines(fields.into_iter().flatten().map(Html::from).collect())
}
