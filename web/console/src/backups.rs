//! Backups: their state and schedule, making one now, and restoring.

pub(crate) mod destination;

use admin_api::jobs::{BackupSearch, JobKind};
use admin_api::values::format_time;
use admin_api::{backup, endpoints};
use axum::Router;
use ui::{Button, Card, Cx, Error, Field, Html, Page, Reply, Table, Tone, row};

pub(crate) use self::destination::form;
use crate::routing::{get, get_post};
use crate::{jobs, may, setting_form, targets};

pub(crate) fn routes() -> Router {
    destination::routes()
        .route("/backups", get(overview))
        .route("/backups/contents", get(contents))
        .route("/backups/key", get(rotate_key))
        .route("/backups/restore", get(restore))
        .route("/backups/schedule", get_post(schedule, save_schedule))
        .route("/backups/targets", get(edit_targets))
}

fn page(cx: &Cx) -> Page {
    let page = Page::new(cx, cx.t("nav.backups"));
    match may(cx, &endpoints::SET_TARGET) {
        true => page
            .tab("/backups", cx.t("nav.overview"))
            .tab(destination::PATH, cx.t("backup_setup.title"))
            .tab("/backups/schedule", cx.t("backups.schedule"))
            .tab("/backups/targets", cx.t("targets.title")),
        false => page,
    }
}

async fn overview(cx: Cx) -> Reply {
    let (mut page, mut names) = (page(&cx), Vec::new());
    if may(&cx, &endpoints::BACKUPS) {
        let settings = cx.call(endpoints::SETTINGS).await?;
        if settings.iter().any(|setting| setting.name == backup::TARGET.name) {
            names.push(String::new());
        } else {
            page = page.with(ui::notice(
                Tone::Warning,
                ui::link(destination::PATH, cx.t("backups.unscheduled")),
            ));
        }
        page = page
            .with(crate::setup::recovery::card(&cx, &settings))
            .with(destination::key_card(&cx, &settings))
            .with(recent(&cx).await?);
        if !may(&cx, &endpoints::TARGETS) {
            return page.reply();
        }
    }
    names.extend(
        targets::usable(&cx, JobKind::Backup)
            .await?
            .into_iter()
            .map(|target| target.name),
    );
    if names.is_empty() {
        let advice = ui::notice(Tone::Info, cx.t("targets.ask_owner"));
        return page.with((!may(&cx, &endpoints::SET_TARGET)).then_some(advice)).reply();
    }
    let mut choice = Field::select("target", cx.t("targets.target"));
    let mut table = Table::new(&cx, &[cx.t("targets.target"), cx.t("common.actions")]);
    for name in &names {
        choice = choice.option(name, label(&cx, name));
        let open = ui::link_button(
            ui::url("/backups/contents", &[("target", name)]),
            cx.t("backups.choose"),
        );
        let verify = Button::new(&cx, "/jobs/start", cx.t("jobs.start_verify"))
            .hidden("job", JobKind::Verify.as_str())
            .hidden("target", name)
            .when(may(&cx, &endpoints::SET_TARGET));
        let rotate = may(&cx, &endpoints::SET_TARGET)
            .then(|| ui::link_button(ui::url("/backups/key", &[("target", name)]), cx.t("backups.rotate")));
        table.push(row![label(&cx, name), ui::inline(row![open, verify, rotate])]);
    }
    let form = jobs::form(&cx, JobKind::Backup)
        .field(choice)
        .field(jobs::scope_field(&cx))
        .field(Field::checkbox("force", cx.t("backups.full"), false));
    page.with(Card::new(cx.t("job_kind.restore")).with(table))
        .with(Card::new(cx.t("jobs.start_backup")).with(form))
        .reply()
}

async fn recent(cx: &Cx) -> Result<Card, Error> {
    let headings = [
        "targets.target",
        "backups.last",
        "backups.behind",
        "backups.verified",
        "common.state",
    ];
    let mut table = Table::new(cx, &headings.map(|key| cx.t(key))).empty(cx.t("backups.none"));
    let time = |time: Option<u64>| time.map_or_else(|| ui::muted(cx.t("common.never")), ui::time);
    for status in cx.call(endpoints::BACKUPS).await? {
        let behind = match status.behind_seconds {
            None => cx.t("common.off"),
            Some(0) => cx.t("backups.up_to_date"),
            Some(seconds) => cx.duration(seconds),
        };
        let obstacle = status.following.and_then(|following| following.obstacle);
        let state = match status.failure.or(status.corruption).or(obstacle) {
            Some(problem) => ui::lines(row![ui::badge(Tone::Bad, cx.t("job_state.failed")), problem]),
            None => ui::badge(Tone::Good, cx.t("job_state.done")),
        };
        table.push(row![
            ui::code(status.target),
            time(status.last),
            behind,
            time(status.verified),
            state
        ]);
    }
    Ok(Card::new(cx.t("backups.recent")).with(table))
}

async fn contents(cx: Cx) -> Reply {
    let (target, search) = (
        cx.value("target"),
        BackupSearch {
            target: cx.optional("target"),
        },
    );
    let backups = cx.send(endpoints::SEARCH_BACKUPS, &search).await?;
    let headings = [
        "common.time",
        "backups.contents",
        "backups.messages",
        "common.size",
        "common.state",
        "common.actions",
    ];
    let mut table = Table::new(&cx, &headings.map(|key| cx.t(key)))
        .empty(cx.t("backups.none"))
        .paged();
    for backup in backups {
        let state = match (backup.time, backup.complete) {
            (None, _) => ui::badge(Tone::Bad, cx.t("backups.unreadable")),
            (_, false) => ui::badge(Tone::Warning, cx.t("backups.incomplete")),
            _ if backup.exclusions.is_some() => ui::badge(Tone::Info, cx.t("backups.exclusions")),
            (_, true) => ui::badge(Tone::Good, cx.t("backups.complete")),
        };
        let restore = backup.time.map(|time| {
            let (at, scope) = (format_time(time), backup.scope.as_deref().unwrap_or_default());
            let url = ui::url("/backups/restore", &[("target", target), ("at", &at), ("scope", scope)]);
            ui::link_button(url, cx.t("backups.restore"))
        });
        let whole = match backup.point {
            true => cx.t("backups.point"),
            false => cx.t("backups.everything"),
        };
        table.push(row![
            backup.time.map_or_else(|| ui::code(&backup.id), ui::time),
            backup.scope.unwrap_or(whole),
            backup.messages.map(Html::from),
            backup.bytes.map(|bytes| cx.format_size(bytes)).unwrap_or_default(),
            ui::lines(row![state, backup.exclusions.map(ui::muted)]),
            restore,
        ]);
    }
    Page::new(&cx, label(&cx, target))
        .back("/backups", cx.t("nav.backups"))
        .with(Card::plain().with(table))
        .reply()
}

async fn restore(cx: Cx) -> Reply {
    let target = cx.value("target");
    let form = jobs::form(&cx, JobKind::Restore)
        .hidden("target", target)
        .field(Field::text("at", cx.t("backups.at")).value(cx.value("at")).required())
        .field(jobs::scope_field(&cx).value(cx.value("scope")))
        .field(Field::text("mailbox", cx.t("backups.mailbox")))
        .field(Field::text("into", cx.t("backups.into")).hint(cx.t("backups.into_hint")))
        .field(Field::text("folder", cx.t("backups.folder")).hint(cx.t("backups.folder_hint")))
        .field(Field::checkbox("overwrite", cx.t("backups.overwrite"), false).hint(cx.t("backups.overwrite_hint")))
        .field(Field::checkbox("force", cx.t("backups.skip_corrupt"), false));
    Page::new(&cx, cx.t("job_kind.restore"))
        .back(ui::url("/backups/contents", &[("target", target)]), label(&cx, target))
        .intro(cx.t("backups.restore_intro"))
        .with(Card::plain().with(form))
        .reply()
}

async fn rotate_key(cx: Cx) -> Reply {
    let target = cx.value("target");
    let form = jobs::form(&cx, JobKind::RotateKey)
        .hidden("target", target)
        .field(Field::text("new_key_file", cx.t("backups.new_key_file")).required());
    Page::new(&cx, cx.t("job_kind.rotate-key"))
        .back("/backups", cx.t("nav.backups"))
        .intro(cx.t("backups.rotate_intro"))
        .with(Card::new(label(&cx, target)).with(form))
        .reply()
}

async fn schedule(cx: Cx) -> Reply {
    let form = setting_form::form(&cx, "/backups/schedule", SCHEDULE).await?;
    page(&cx).with(Card::plain().with(form)).reply()
}

async fn save_schedule(cx: Cx) -> Reply {
    setting_form::save(&cx, SCHEDULE).await?;
    match targets::test(&cx, None).await {
        Some(warning) => warning.back("/backups/schedule", cx.t("backups.schedule")).reply(),
        // The form shows the warning.
        None if setting_form::has_warning(&cx, SCHEDULE) => cx.done("/backups/schedule", "common.saved"),
        None => cx.done("/backups", "common.saved"),
    }
}

async fn edit_targets(cx: Cx) -> Reply {
    let editor = targets::editor(&cx, JobKind::Backup).await?;
    page(&cx).with(editor).reply()
}

/// The empty name stands for the target of the schedule.
fn label(cx: &Cx, target: &str) -> String {
    match target {
        "" => cx.t("backups.scheduled"),
        name => name.to_owned(),
    }
}

const SCHEDULE: &[setting_form::Entry] = &[
    (backup::TARGET, "targets.folder_or_bucket", "backups.target_hint"),
    (backup::KEY_FILE, "targets.key_file", ""),
    (backup::NODE, "nodes.node", "backups.node_hint"),
    (backup::TIME, "backups.time", "backups.time_hint"),
    (backup::INTERVAL, "backups.interval", ""),
    (backup::VERIFY_INTERVAL, "backups.verify_interval", ""),
    (backup::KEEP, "setting_label.backup_keep", "backups.keep_hint"),
];
