//! Mirrors, and failing a site over to them and back.

use std::collections::BTreeSet;

use admin_api::jobs::JobKind;
use admin_api::{HealthCode, Mirror, MirrorChange, MirrorState, endpoints};
use axum::Router;
use ui::{Button, Card, Cx, Error, Field, Form, Page, Reply, Table, Tone, row};

use crate::routing::{get, post};
use crate::{jobs, may, sites, stale};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/mirrors", get(list))
        .route("/mirrors/set", post(set))
        .route("/mirrors/plan", post(plan_removal))
        .route("/mirrors/remove", post(remove))
        .route("/mirrors/fail-back", post(fail_back))
}

async fn list(cx: Cx) -> Reply {
    let (mirrors, sites) = tokio::try_join!(cx.call(endpoints::MIRRORS), cx.call(endpoints::SITES))?;
    let mut page = Page::new(&cx, cx.t("nav.mirrors")).intro(cx.t("mirrors.intro"));
    if sites.len() < 2 {
        return page
            .with(ui::notice(Tone::Info, ui::link("/sites", cx.t("mirrors.needs_site"))))
            .reply();
    }
    if mirrors.iter().any(|mirror| mirror.fail_over_seconds.is_some()) {
        let checks = cx.call(endpoints::STATUS).await?.checks;
        if sites.len() < 3
            || checks
                .iter()
                .any(|check| check.code == HealthCode::WitnessMissing.entry().code)
        {
            page = page.with(ui::notice(Tone::Warning, cx.t("mirrors.needs_witness")));
        }
    }
    page = page.with(ui::poll(
        &cx,
        "mirrors",
        10,
        Card::plain().with(table(&cx, &mirrors).paged()),
    ));
    if !may(&cx, &endpoints::CHANGE_MIRRORS) {
        return page.reply();
    }
    let homes: BTreeSet<&String> = mirrors
        .iter()
        .filter(|mirror| mirror.failed_over)
        .map(|mirror| &mirror.at)
        .collect();
    for home in homes {
        let label = cx.tf("mirrors.fail_back", &[("site", home)]);
        page = page.with(
            Button::new(&cx, "/mirrors/fail-back", label)
                .hidden("site", home)
                .primary(),
        );
    }
    let whose = || Field::text("whose", cx.t("mirrors.whose")).required();
    let set = Form::new(&cx, "/mirrors/set", cx.t("common.save"))
        .version(fingerprint(&mirrors))
        .field(whose())
        .field(sites::choice("at", cx.t("mirrors.at"), &sites))
        .field(Field::text("after", cx.t("mirrors.after")).hint(cx.t("mirrors.after_hint")));
    let remove = Form::new(&cx, "/mirrors/plan", cx.t("jobs.show_plan"))
        .field(whose())
        .field(Field::checkbox("force", cx.t("nodes.force_removal"), false));
    let fail_over = jobs::form(&cx, JobKind::FailOver).field(sites::choice("scope", cx.t("mirrors.lost_site"), &sites));
    let fail_over = Card::new(cx.t("job_kind.fail-over"))
        .intro(cx.t("mirrors.fail_over_intro"))
        .with(fail_over);
    page.with(Card::new(cx.t("mirrors.set")).with(set))
        .with(fail_over.when(!mirrors.is_empty()))
        .with(Card::new(cx.t("mirrors.remove")).with(remove).when(!mirrors.is_empty()))
        .reply()
}

fn table(cx: &Cx, mirrors: &[Mirror]) -> Table {
    let headings = [
        "nodes.group",
        "sites.site",
        "mirrors.at",
        "nav.accounts",
        "common.state",
        "mirrors.lag",
        "mirrors.after",
    ];
    let mut table = Table::new(cx, &headings.map(|key| cx.t(key))).empty(cx.t("mirrors.none"));
    for mirror in mirrors {
        let tone = match mirror.state {
            MirrorState::Current => Tone::Good,
            MirrorState::Copying | MirrorState::Switching => Tone::Info,
            MirrorState::Behind | MirrorState::Unknown => Tone::Warning,
            MirrorState::Silent => Tone::Bad,
        };
        table.push(row![
            u64::from(mirror.group),
            &mirror.site,
            &mirror.at,
            mirror.accounts,
            ui::badge(tone, cx.t(&format!("mirror_state.{}", mirror.state))),
            mirror.lag_seconds.map(|lag| cx.duration(lag)).unwrap_or_default(),
            mirror
                .fail_over_seconds
                .map_or_else(|| cx.t("mirrors.by_hand"), |after| cx.duration(after)),
        ]);
    }
    table
}

async fn set(cx: Cx) -> Reply {
    check_current(&cx).await?;
    let mut change = change_of(&cx).await?;
    change.fail_over_seconds = crate::setting_form::seconds(&cx, "after")?;
    change.at = Some(cx.required("at")?);
    cx.send(endpoints::CHANGE_MIRRORS, &change).await?;
    cx.done("/mirrors", "common.saved")
}

async fn plan_removal(cx: Cx) -> Reply {
    let change = MirrorChange {
        remove: true,
        dry_run: true,
        ..change_of(&cx).await?
    };
    let groups = cx.send(endpoints::CHANGE_MIRRORS, &change).await?;
    let mut mirrors = cx.call(endpoints::MIRRORS).await?;
    let version = fingerprint(&mirrors);
    mirrors.retain(|mirror| groups.contains(&mirror.group));
    if mirrors.is_empty() {
        return Err(Error::field("whose", cx.t("mirrors.none")));
    }
    let button = Button::new(&cx, "/mirrors/remove", cx.t("jobs.carry_out"))
        .version(version)
        .hidden("whose", cx.value("whose"))
        .hidden("force", cx.value("force"))
        .confirm(cx.t("jobs.confirm"));
    Page::new(&cx, cx.t("mirrors.remove"))
        .back("/mirrors", cx.t("nav.mirrors"))
        .with(
            Card::new(cx.t("jobs.plan"))
                .intro(cx.t("mirrors.remove_plan"))
                .with(table(&cx, &mirrors))
                .with(button),
        )
        .reply()
}

async fn remove(cx: Cx) -> Reply {
    check_current(&cx).await?;
    let change = MirrorChange {
        remove: true,
        ..change_of(&cx).await?
    };
    cx.send(endpoints::CHANGE_MIRRORS, &change).await?;
    cx.done("/mirrors", "common.removed")
}

async fn fail_back(cx: Cx) -> Reply {
    cx.call(endpoints::FAIL_BACK.at(&cx.required("site")?)).await?;
    cx.done("/mirrors", "mirrors.failing_back")
}

/// Covers what administrators choose, and not the mirrors' progress.
fn fingerprint(mirrors: &[Mirror]) -> String {
    let choices = mirrors.iter().map(|it| (it.group, &it.at, it.fail_over_seconds));
    stale::fingerprint(&Vec::from_iter(choices))
}

async fn check_current(cx: &Cx) -> Result<(), Error> {
    stale::check(cx, &[fingerprint(&cx.call(endpoints::MIRRORS).await?)])
}

/// A change for the site, domain or account that the form names.
async fn change_of(cx: &Cx) -> Result<MirrorChange, Error> {
    let (name, sites) = (cx.required("whose")?, cx.call(endpoints::SITES).await?);
    let mut change = MirrorChange {
        force: !cx.value("force").is_empty(),
        ..MirrorChange::default()
    };
    if name.contains('@') {
        change.account = Some(name);
    } else if name.contains('.') && sites.iter().all(|site| site.name != name) {
        change.domain = Some(name);
    } else {
        change.site = Some(name);
    }
    Ok(change)
}
