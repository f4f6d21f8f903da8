//! The form that switches daily backups on: a disk, a folder or a bucket, and the key. The node tests it first.

use admin_api::backup::{KEY, KEY_FILE, TARGET};
use admin_api::backup_destination::{BackupDestination, FOLDER_NAME, S3Credentials};
use admin_api::{Setting, endpoints};
use axum::Router;
use ui::{Button, Card, Cx, Error, Field, Form, Reply};

use crate::may;
use crate::routing::{get_post, post};

pub(super) fn routes() -> Router {
    Router::new()
        .route(PATH, get_post(show, save))
        .route(KEY_PATH, post(download_key))
}

/// The form. It leads on to `next`, unless that is empty.
pub(crate) async fn form(cx: &Cx, next: &str) -> Result<Form, Error> {
    let settings = cx.call(endpoints::SETTINGS).await?;
    let target = value(&settings, TARGET.name).unwrap_or_default();
    let is_allowed = may(cx, &endpoints::SET_BACKUP_DESTINATION);
    let disks = match is_allowed {
        true => cx.call(endpoints::BACKUP_DISKS).await?,
        false => Vec::new(),
    };
    let mut place = Field::radios("place", cx.t("backup_setup.place"));
    let folders = Vec::from_iter(disks.iter().map(|disk| format!("{disk}/{FOLDER_NAME}")));
    for (disk, folder) in disks.iter().zip(&folders) {
        place = place.option(folder, cx.tf("backup_setup.disk", &[("name", disk)]));
    }
    let chosen = match target {
        "" => folders.first().map_or(BUCKET, String::as_str),
        _ if folders.iter().any(|folder| folder == target) => target,
        _ if target.starts_with('/') => FOLDER,
        _ => BUCKET,
    };
    let place = place
        .option(BUCKET, cx.t("backup_setup.cloud"))
        .option(FOLDER, cx.t("backup_setup.other_folder"))
        .value(chosen)
        .hint(cx.t("backup_setup.place_hint"));
    let folder = Field::text(FOLDER, cx.t("shares.folder"))
        .value(if chosen == FOLDER { target } else { "" })
        .hint(cx.t("backup_setup.folder_hint"));
    let form = Form::new(cx, PATH, cx.t("backup_setup.submit"))
        .hidden("next", next)
        .enabled(is_allowed)
        .field(place)
        .fields("for-folder", vec![folder])
        .fields("for-bucket", bucket_fields(cx, target));
    if [KEY, KEY_FILE].iter().any(|key| value(&settings, key.name).is_some()) {
        return Ok(form);
    }
    // A target that has backups without a key cannot take any with one.
    let encrypt = Field::checkbox("encrypt", cx.t("backup_setup.encrypt"), target.is_empty());
    Ok(form.field(encrypt.hint(cx.t("backup_setup.encrypt_hint"))))
}

/// The reminder to keep the key elsewhere, if the cluster stores one.
pub(super) fn key_card(cx: &Cx, settings: &[Setting]) -> Card {
    let is_used = value(settings, KEY.name).is_some() && value(settings, KEY_FILE.name).is_none();
    Card::new(cx.t("setting_label.backup_key"))
        .intro(cx.t("backup_setup.key_intro"))
        .action(Button::new(cx, KEY_PATH, cx.t("backup_setup.download_key")).primary())
        .when(is_used && may(cx, &endpoints::BACKUP_SECRETS))
}

fn value<'a>(settings: &'a [Setting], name: &str) -> Option<&'a str> {
    settings.iter().find(|it| it.name == name)?.value.as_deref()
}

/// The bucket with its prefix, and the options, of a target. Both are empty for a folder.
fn split(target: &str) -> (&str, impl Iterator<Item = (&str, &str)>) {
    let rest = target.strip_prefix("s3://").unwrap_or_default();
    let (bucket, query) = rest.split_once('?').unwrap_or((rest, ""));
    (bucket, query.split('&').filter_map(|option| option.split_once('=')))
}

fn bucket_fields(cx: &Cx, target: &str) -> Vec<Field> {
    let option = |name: &str| {
        let value = split(target).1.find(|option| option.0 == name).unwrap_or_default().1;
        Field::text(name, cx.t(&format!("backup_setup.{name}"))).value(value)
    };
    vec![
        option("endpoint").hint(cx.t("backup_setup.endpoint_hint")),
        option("region"),
        Field::text(BUCKET, cx.t("backup_setup.bucket"))
            .value(split(target).0)
            .hint(cx.t("backup_setup.bucket_hint")),
        Field::text("key_id", cx.t("backup_setup.key_id")),
        Field::password("secret", cx.t("backup_setup.secret")),
    ]
}

async fn show(cx: Cx) -> Reply {
    let form = form(&cx, "").await?;
    super::page(&cx)
        .intro(cx.t("backup_setup.intro"))
        .with(Card::plain().with(form))
        .reply()
}

async fn save(cx: Cx) -> Reply {
    let (target, credentials) = match cx.required("place")?.as_str() {
        BUCKET => (entered_bucket(&cx).await?, entered_credentials(&cx)?),
        FOLDER => (cx.required(FOLDER)?, None),
        disk => (disk.to_owned(), None),
    };
    let destination = BackupDestination {
        target,
        credentials,
        encrypt: cx.checked("encrypt"),
    };
    cx.send(endpoints::SET_BACKUP_DESTINATION, &destination).await?;
    let settings = cx.call(endpoints::SETTINGS).await?;
    match cx
        .next()
        .filter(|_| destination.encrypt || destination.credentials.is_some())
    {
        // The key must not be passed over: without it, the backups are lost with the server.
        Some(next) => super::page(&cx)
            .with(ui::notice(ui::Tone::Good, cx.t("backup_setup.saved")))
            .with(crate::setup::recovery::card(&cx, &settings))
            .with(key_card(&cx, &settings))
            .with(ui::primary_link(next, cx.t("common.next")))
            .reply(),
        None => cx.onward("/backups", "backup_setup.saved"),
    }
}

/// The form's bucket as a target. The same bucket keeps the options that the form does not have.
async fn entered_bucket(cx: &Cx) -> Result<String, Error> {
    let settings = cx.call(endpoints::SETTINGS).await?;
    let (old_bucket, old_options) = split(value(&settings, TARGET.name).unwrap_or_default());
    let bucket = cx.required(BUCKET)?;
    let bucket = bucket.trim_start_matches("s3://");
    let shown = ["endpoint", "region"];
    let entered = shown.iter().map(|name| (*name, cx.value(name)));
    let kept = old_options.filter(|option| bucket == old_bucket && !shown.contains(&option.0));
    let options = entered.chain(kept).filter(|option| !option.1.is_empty());
    let query = Vec::from_iter(options.map(|(name, value)| format!("{name}={value}"))).join("&");
    Ok(format!("s3://{bucket}?{query}").trim_end_matches('?').to_owned())
}

fn entered_credentials(cx: &Cx) -> Result<Option<S3Credentials>, Error> {
    if !cx.checked("key_id") && !cx.checked("secret") {
        return Ok(None);
    }
    Ok(Some(S3Credentials {
        key_id: cx.required("key_id")?,
        secret: cx.required("secret")?,
    }))
}

async fn download_key(cx: Cx) -> Reply {
    let key = cx.call(endpoints::BACKUP_SECRETS).await?.key;
    let key = key.ok_or_else(|| Error::new(cx.t("common.empty")))?;
    ui::download(
        "backup.key",
        "text/plain; charset=utf-8",
        format!("{key}\n").into_bytes(),
    )
}

pub(crate) const PATH: &str = "/backups/setup";
const KEY_PATH: &str = "/backups/key-file";
/// Values of the field `place`, and the names of the fields that belong to them.
const BUCKET: &str = "bucket";
const FOLDER: &str = "folder";
