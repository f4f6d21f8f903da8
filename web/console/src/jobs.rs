//! Jobs: their list, their progress, and the forms of other pages that start one.
//!
//! A destructive form starts a dry run. That job's page shows the plan, and offers to carry it out.

use std::time::Duration;

use admin_api::endpoints;
use admin_api::jobs::{Job, JobKind, JobState, NewJob, parse_kind};
use axum::Router;
use tokio::time::{sleep, timeout};
use ui::{Button, Card, Cx, Error, Facts, Field, Form, Html, Page, Reply, Table, Tone, row};

use crate::routing::{get, post};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/jobs", get(list))
        .route("/jobs/show", get(show))
        .route("/jobs/start", post(start))
        .route("/jobs/confirm", post(confirm))
        .route("/jobs/cancel", post(cancel))
}

/// A form that starts a job, or shows its plan. Its fields are named like those of [`NewJob`] and its location.
pub(crate) fn form(cx: &Cx, kind: JobKind) -> Form {
    let label = match kind.needs_plan() {
        true => cx.t("jobs.show_plan"),
        false => cx.t(&format!("jobs.start_{}", kind.as_str())),
    };
    Form::new(cx, "/jobs/start", label).hidden("job", kind.as_str())
}

/// The field for an account or domain. Only the cluster's owner may leave it empty.
pub(crate) fn scope_field(cx: &Cx) -> Field {
    let field = Field::text("scope", cx.t("jobs.scope"));
    match crate::may(cx, &endpoints::SET_TARGET) {
        true => field.hint(cx.t("jobs.scope_hint")),
        false => field.required(),
    }
}

async fn list(cx: Cx) -> Reply {
    let all = cx.call(endpoints::JOBS).await?;
    let headings = ["jobs.job", "jobs.started", "jobs.started_by", "common.state"].map(|key| cx.t(key));
    let mut table = Table::new(&cx, &headings).empty(cx.t("jobs.none")).paged();
    for job in &all.jobs {
        let name = ui::link(url(job), title(&cx, job));
        table.push(row![
            name,
            ui::time(job.started),
            &job.started_by,
            badge(&cx, job.state)
        ]);
    }
    let is_running = all.jobs.iter().any(|job| job.state == JobState::Running);
    let missing = (!all.complete).then(|| ui::notice(Tone::Warning, cx.t("jobs.incomplete")));
    let content = row![missing, Card::plain().with(table)];
    Page::new(&cx, cx.t("nav.jobs"))
        .intro(cx.t("jobs.intro"))
        .with(ui::poll(&cx, "jobs", if is_running { 3 } else { 0 }, content))
        .reply()
}

async fn show(cx: Cx) -> Reply {
    let job = cx.call(endpoints::JOB.at(&cx.required("id")?)).await?;
    let is_running = job.state == JobState::Running;
    let mut facts = Facts::new()
        .fact(cx.t("common.state"), badge(&cx, job.state))
        .fact(cx.t("jobs.started"), ui::time(job.started))
        .fact(cx.t("jobs.started_by"), &job.started_by);
    if let Some(target) = &job.request.target {
        facts = facts.fact(cx.t("targets.target"), target);
    }
    if let Some(ended) = job.ended {
        facts = facts.fact(
            cx.t("jobs.duration"),
            cx.duration(ended.saturating_sub(job.started).div_ceil(1000)),
        );
    }
    let cancel = Button::new(&cx, "/jobs/cancel", cx.t("jobs.cancel"))
        .hidden("id", &job.id)
        .when(is_running);
    let output = Card::new(cx.t(if job.request.dry_run {
        "jobs.plan"
    } else {
        "jobs.output"
    }))
    .with(ui::pre(job.output.join("\n")))
    .with(is_plan(&job).then(|| confirmation(&cx, &job)))
    .when(!job.output.is_empty());
    let content = row![Card::plain().with(facts).with(cancel), output];
    Page::new(&cx, title(&cx, &job))
        .back("/jobs", cx.t("nav.jobs"))
        .with(ui::poll(&cx, "job", if is_running { 2 } else { 0 }, content))
        .reply()
}

fn confirmation(cx: &Cx, plan: &Job) -> Html {
    let mut form = Form::new(cx, "/jobs/confirm", cx.t("jobs.carry_out"))
        .hidden("id", &plan.id)
        .with(ui::notice(Tone::Info, cx.t("jobs.unchanged")))
        .confirm(cx.t("jobs.confirm"));
    if let Some(name) = name_to_type(plan) {
        form = form.field(Field::text("name", cx.tf("jobs.type_name", &[("name", name)])).required());
    }
    form.into()
}

async fn start(cx: Cx) -> Reply {
    let kind: JobKind = parse_kind(cx.value("job")).map_err(Error::new)?;
    let request = NewJob {
        kind,
        target: cx.optional("target"),
        location: cx
            .optional("address")
            .map(|_| crate::targets::location(&cx))
            .transpose()?,
        scope: cx.optional("scope"),
        at: cx.optional("at"),
        mailbox: cx.optional("mailbox"),
        into: cx.optional("into"),
        folder: cx.optional("folder"),
        overwrite: cx.checked("overwrite"),
        user: cx.optional("user"),
        password: Some(cx.raw("password").to_owned()).filter(|text| !text.is_empty()),
        new_key_file: cx.optional("new_key_file"),
        update: cx.checked("update"),
        timeout_seconds: crate::setting_form::seconds(&cx, "timeout")?,
        force: cx.checked("force"),
        dry_run: kind.needs_plan() || cx.checked("dry_run"),
    };
    ui::redirect(&url(&cx.send(endpoints::START_JOB, &request).await?))
}

async fn confirm(cx: Cx) -> Reply {
    let plan = cx.call(endpoints::JOB.at(&cx.required("id")?)).await?;
    if !is_plan(&plan) {
        return Err(Error::new(cx.t("common.bad_request")));
    }
    if let Some(name) = name_to_type(&plan).filter(|name| *name != cx.value("name")) {
        return Err(Error::field("name", cx.tf("jobs.type_name", &[("name", name)])));
    }
    let request = NewJob {
        dry_run: false,
        ..plan.request
    };
    let job = cx.send(endpoints::START_JOB, &request).await?;
    if request.kind == JobKind::FailOver {
        // While a failover recovers the directory, no session can be checked, so the job's page would fail.
        let _ = timeout(FAIL_OVER_WAIT, until_ended(&cx, &job.id)).await;
    }
    ui::redirect(&url(&job))
}

async fn until_ended(cx: &Cx, id: &str) {
    let has_ended = |job: Job| job.state != JobState::Running;
    while !cx.call(endpoints::JOB.at(id)).await.is_ok_and(has_ended) {
        sleep(Duration::from_millis(250)).await;
    }
}

async fn cancel(cx: Cx) -> Reply {
    cx.call(endpoints::CANCEL_JOB.at(&cx.required("id")?)).await?;
    cx.back("common.done")
}

fn is_plan(job: &Job) -> bool {
    job.request.dry_run && job.state == JobState::Done && job.request.kind.needs_plan()
}

/// What cannot be undone is confirmed by typing the name of its object.
fn name_to_type(plan: &Job) -> Option<&str> {
    let is_final = matches!(
        plan.request.kind,
        JobKind::RemoveNode | JobKind::RemoveSite | JobKind::FailOver
    );
    plan.request.scope.as_deref().filter(|_| is_final)
}

fn url(job: &Job) -> String {
    ui::url("/jobs/show", &[("id", &job.id)])
}

fn title(cx: &Cx, job: &Job) -> String {
    let mut title = cx.t(&format!("job_kind.{}", job.request.kind.as_str()));
    if job.request.update {
        title = cx.t("nodes.update");
    }
    if let Some(scope) = &job.request.scope {
        title = format!("{title}: {scope}");
    }
    match job.request.dry_run {
        true => cx.tf("jobs.plan_of", &[("job", &title)]),
        false => title,
    }
}

fn badge(cx: &Cx, state: JobState) -> Html {
    let tone = match state {
        JobState::Running => Tone::Info,
        JobState::Done => Tone::Good,
        JobState::Failed => Tone::Bad,
        JobState::Cancelled | JobState::Interrupted => Tone::Warning,
    };
    ui::badge(tone, cx.t(&format!("job_state.{}", state.as_str())))
}

/// Recovering the directory comes first, and takes a few seconds.
const FAIL_OVER_WAIT: Duration = Duration::from_secs(20);
