//! The recovery file: its download, and the restore of a new cluster from it.

use admin_api::backup::TARGET;
use admin_api::recovery_file::{NewRecovery, RecoveryFile};
use admin_api::{Setting, endpoints};
use axum::Router;
use ui::{Button, Card, Cx, Error, Field, Form, Html, Page, Reply};

use crate::may;
use crate::routing::{get_post, post};

pub(super) fn routes() -> Router {
    Router::new()
        .route(RESTORE_PATH, get_post(show, restore))
        .route(DOWNLOAD_PATH, post(download))
}

/// The offer of the file, once backups are on.
pub(crate) fn card(cx: &Cx, settings: &[Setting]) -> Card {
    let is_scheduled = settings.iter().any(|setting| setting.name == TARGET.name);
    Card::new(cx.t("recovery_file.title"))
        .intro(cx.t("recovery_file.intro"))
        .action(Button::new(cx, DOWNLOAD_PATH, cx.t("recovery_file.download")).primary())
        .when(is_scheduled && may(cx, &endpoints::RECOVERY_FILE))
}

/// The link to the restore, for those who may start it.
pub(super) fn link(cx: &Cx) -> Html {
    match may(cx, &endpoints::START_RECOVERY) {
        true => ui::link_button(RESTORE_PATH, cx.t("recovery_file.restore")),
        false => Html::default(),
    }
}

async fn download(cx: Cx) -> Reply {
    let file = cx.call(endpoints::RECOVERY_FILE).await?;
    ui::download(RecoveryFile::NAME, "application/json", file.to_text().into_bytes())
}

async fn show(cx: Cx) -> Reply {
    let form = Form::new(&cx, RESTORE_PATH, cx.t("recovery_file.restore"))
        .field(Field::file("file", cx.t("recovery_file.title")).required())
        .field(Field::text("id", cx.t("recovery_file.backup_id")).hint(cx.t("recovery_file.backup_id_hint")))
        .field(Field::checkbox("skip_corrupt", cx.t("backups.skip_corrupt"), false))
        .field(Field::checkbox("trial", cx.t("recovery_file.trial"), false))
        .enabled(may(&cx, &endpoints::START_RECOVERY));
    Page::new(&cx, cx.t("recovery_file.restore"))
        .intro(cx.t("recovery_file.restore_intro"))
        .with(Card::plain().with(form))
        .reply()
}

async fn restore(cx: Cx) -> Reply {
    let file = RecoveryFile::parse(cx.file("file").unwrap_or_default());
    let file = file.map_err(|cause| Error::field("file", cx.tf("recovery_file.invalid", &[("cause", &cause)])))?;

    let request = NewRecovery {
        file,
        id: cx.optional("id"),
        skip_corrupt: cx.checked("skip_corrupt"),
        trial: cx.checked("trial"),
    };
    let job = cx.send(endpoints::START_RECOVERY, &request).await?;
    ui::redirect(&ui::url("/jobs/show", &[("id", &job.id)]))
}

const RESTORE_PATH: &str = "/setup/restore";
const DOWNLOAD_PATH: &str = "/backups/recovery-file";
