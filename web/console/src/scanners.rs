//! External spam and virus scanners.

use admin_api::endpoints;
use admin_api::objects::ObjectKind;
use admin_api::scanners::{NewScanner, Protocol, Scanner, ScannerTested, TestResult};
use axum::Router;
use ui::{Button, Card, Cx, Error, Field, Form, Page, Reply, Table, Tone, row};

use crate::choices::{chosen, name_of, select};
use crate::routing::{get, get_post, post};
use crate::{may, stale};

pub(crate) fn routes() -> Router {
    Router::new()
        .route(LIST, get(list))
        .route(EDIT, get_post(edit, save))
        .route("/filter/scanners/test", post(test))
        .route("/filter/scanners/remove", post(remove))
}

async fn list(cx: Cx) -> Reply {
    let headings = [
        "common.name",
        "common.type",
        "common.address",
        "scanners.direction",
        "common.actions",
    ];
    let mut table = Table::new(&cx, &headings.map(|key| cx.t(key))).empty(cx.t("scanners.none"));
    let may_change = may(&cx, &endpoints::ADD_SCANNER);
    for scanner in cx.call(endpoints::SCANNERS).await? {
        let button = |path: &str, label: String| {
            Button::new(&cx, path, label)
                .hidden("name", &scanner.name)
                .when(may_change)
        };
        let question = cx.tf("common.confirm_remove", &[("name", &scanner.name)]);
        let test = button("/filter/scanners/test", cx.t("scanners.test"));
        let remove = button("/filter/scanners/remove", cx.t("common.remove"))
            .version(stale::fingerprint(&scanner))
            .confirm(question);
        table.push(row![
            ui::link(ui::url(EDIT, &[("name", &scanner.name)]), &scanner.name),
            scanner.protocol.as_str(),
            ui::code(&scanner.address),
            cx.t(&format!("scanners.{}", name_of(&scanner.direction))),
            ui::inline(row![test, remove]),
        ]);
    }
    let links =
        PRODUCTS.map(|(protocol, name)| ui::link_button(ui::url(EDIT, &[("protocol", protocol.as_str())]), name));
    crate::filter::page(&cx)
        .intro(cx.t("scanners.intro"))
        .with(Card::plain().with(table))
        .with(
            Card::new(cx.t("scanners.add"))
                .with(ui::inline(links.into()))
                .when(may_change),
        )
        .reply()
}

async fn edit(cx: Cx) -> Reply {
    let mut form = Form::new(&cx, EDIT, cx.t("scanners.save")).enabled(may(&cx, &endpoints::ADD_SCANNER));
    let (title, scanner) = match cx.optional("name") {
        Some(name) => {
            let version = cx.api()?.version(ObjectKind::Scanner, &name).await?;
            form = form.version(version).hidden("name", &name).hidden("replace", "on");
            let found = cx
                .call(endpoints::SCANNERS)
                .await?
                .into_iter()
                .find(|it| it.name == name);
            (name, found.ok_or_else(|| Error::new(cx.t("scanners.missing")))?)
        }
        None => {
            let scanner = Scanner::new(chosen(&cx, "protocol")?);
            form = form.field(Field::text("name", cx.t("common.name")).value(&scanner.name).required());
            (cx.t("scanners.add"), scanner)
        }
    };
    let address = Field::text("address", cx.t("common.address")).hint(cx.t("scanners.address_hint"));
    form = form
        .hidden("protocol", scanner.protocol.as_str())
        .field(address.value(scanner.address).required());
    if matches!(scanner.protocol, Protocol::Smtp | Protocol::Lmtp) {
        let field = Field::text("return_address", cx.t("scanners.return_address"));
        form = form.field(field.value(scanner.return_address.unwrap_or_default()));
    }
    let direction = select(
        &cx,
        "direction",
        cx.t("scanners.direction"),
        "scanners",
        &["both", "inbound", "outbound"],
    );
    let on_failure = select(
        &cx,
        "on_failure",
        cx.t("scanners.on_failure"),
        "scanners",
        &["defer", "mark"],
    );
    let max_size = scanner.max_size_bytes.map(ui::exact_size).unwrap_or_default();
    let form = form
        .field(direction.value(name_of(&scanner.direction)))
        .field(on_failure.value(name_of(&scanner.on_failure)))
        .field(Field::number("timeout", cx.t("scanners.timeout")).value(scanner.timeout_seconds.to_string()))
        .field(Field::number("connections", cx.t("scanners.connections")).value(scanner.connections.to_string()))
        .field(Field::text("max_size", cx.t("scanners.max_size")).value(max_size))
        .field(Field::checkbox("force", cx.t("scanners.force"), false));
    Page::new(&cx, title)
        .back(LIST, cx.t("scanners.tab"))
        .with(Card::plain().with(form))
        .reply()
}

async fn save(cx: Cx) -> Reply {
    let defaults = Scanner::new(chosen(&cx, "protocol")?);
    let connections = cx
        .number("connections")?
        .map(|it| u32::try_from(it).unwrap_or(u32::MAX));
    let scanner = Scanner {
        name: cx.required("name")?,
        protocol: defaults.protocol,
        address: cx.required("address")?,
        direction: chosen(&cx, "direction")?,
        timeout_seconds: cx.number("timeout")?.unwrap_or(defaults.timeout_seconds),
        on_failure: chosen(&cx, "on_failure")?,
        connections: connections.unwrap_or(defaults.connections),
        max_size_bytes: cx.size("max_size")?,
        return_address: cx.optional("return_address"),
    };
    let request = NewScanner {
        scanner,
        replace: cx.checked("replace"),
        force: cx.checked("force"),
    };
    let tested = cx.versioned()?.send(endpoints::ADD_SCANNER, &request).await?;
    if tested.in_use {
        return cx.done(LIST, "common.saved");
    }
    let details = Vec::from_iter(tested.nodes.iter().map(|it| format!("{}: {}", it.node, it.detail)));
    Err(Error::field(
        "address",
        cx.tf("scanners.not_saved", &[("error", &details.join("; "))]),
    ))
}

async fn test(cx: Cx) -> Reply {
    let ScannerTested { scanner, nodes, .. } = cx.call(endpoints::TEST_SCANNER.at(&cx.required("name")?)).await?;
    let mut table = Table::new(
        &cx,
        &[cx.t("messages.node"), cx.t("common.state"), cx.t("common.details")],
    );
    for node in nodes {
        let badge = match node.result {
            TestResult::Ok => ui::badge(Tone::Good, cx.t("scanners.works")),
            TestResult::Failed => ui::badge(Tone::Bad, cx.t("scanners.fails")),
            TestResult::Untested => ui::badge(Tone::Neutral, cx.t("common.unknown")),
        };
        table.push(row![node.node, badge, node.detail]);
    }
    Page::new(&cx, scanner.name)
        .back(LIST, cx.t("scanners.tab"))
        .with(Card::plain().with(table))
        .reply()
}

async fn remove(cx: Cx) -> Reply {
    let name = cx.required("name")?;
    let client = stale::pin(&cx, ObjectKind::Scanner, &name).await?;
    stale::check_row(&cx, endpoints::SCANNERS).await?;
    client.call(endpoints::REMOVE_SCANNER.at(&name)).await?;
    cx.done(LIST, "common.removed")
}

const LIST: &str = "/filter/scanners";
const EDIT: &str = "/filter/scanners/edit";
const PRODUCTS: [(Protocol, &str); 6] = [
    (Protocol::Clamd, "ClamAV"),
    (Protocol::Rspamd, "Rspamd"),
    (Protocol::Spamd, "SpamAssassin"),
    (Protocol::Milter, "Milter"),
    (Protocol::Smtp, "Amavis (SMTP)"),
    (Protocol::Lmtp, "Amavis (LMTP)"),
];
