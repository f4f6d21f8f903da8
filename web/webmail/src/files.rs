//! Attachments to and from the user's folder on an application's WebDAV server.
//!
//! A request names an application and a path below that folder, never a URL.

pub(crate) mod credentials;
mod listing;
mod webdav;

use admin_types::applications::Application;
use axum::extract::State;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use serde_json::json;

use self::credentials::Credentials;
use self::webdav::Client;
use crate::Context;
use crate::api::{self, Answer, Input, Problem, Upload, User};

pub(crate) fn routes() -> Router<Context> {
    Router::new()
        .route("/files/connect", post(connect))
        .route("/files/disconnect", post(disconnect))
        .route("/files/folder", get(list).post(create_folder))
        .route("/files/file", get(download).post(save))
}

/// Stores the credentials if the server accepts them.
async fn connect(State(context): State<Context>, user: User, Input(credentials): Input<Credentials>) -> Answer {
    let application = application(&context, &user).await?;
    if !Client::new(&context, &user, &application, &credentials)?
        .exists("")
        .await?
    {
        return Err(webdav::failure(&user.cx, "no_folder"));
    }
    credentials.store(&context, &user.account, &application).await?;
    Ok(Json(json!({})))
}

async fn disconnect(State(context): State<Context>, user: User) -> Answer {
    Credentials::forget(&context, &user.account, user.cx.raw("application")).await?;
    Ok(Json(json!({})))
}

async fn list(State(context): State<Context>, user: User) -> Answer<Vec<listing::Entry>> {
    let body = client(&context, &user).await?.list(user.cx.raw("path")).await?;
    let entries = context.groupware.blocking(move || listing::parse(&body)).await;
    entries.map(Json).ok_or_else(|| webdav::failure(&user.cx, "not_webdav"))
}

async fn create_folder(State(context): State<Context>, user: User) -> Answer {
    client(&context, &user)
        .await?
        .create_folder(user.cx.raw("path"))
        .await?;
    Ok(Json(json!({})))
}

async fn download(State(context): State<Context>, user: User) -> Result<Response, Problem> {
    let body = client(&context, &user).await?.get(user.cx.raw("path")).await?;
    Ok(api::download("file", "application/octet-stream", body))
}

async fn save(State(context): State<Context>, user: User, upload: Upload) -> Answer {
    let (path, replace) = (user.cx.raw("path"), user.cx.value("replace") == "true");
    client(&context, &user)
        .await?
        .put(path, upload.bytes.clone(), replace)
        .await?;
    Ok(Json(json!({})))
}

async fn application(context: &Context, user: &User) -> Result<Application, Problem> {
    let all = identity::applications::of_user(context.store.directory(), &user.account.address).await?;
    all.into_iter()
        .find(|application| application.name == user.cx.raw("application") && application.webdav_url.is_some())
        .ok_or_else(Problem::not_found)
}

async fn client(context: &Context, user: &User) -> Result<Client, Problem> {
    let application = application(context, user).await?;
    let credentials = Credentials::load(context, &user.account, &application).await?;
    let credentials = credentials.ok_or_else(|| webdav::failure(&user.cx, "not_connected"))?;
    Client::new(context, user, &application, &credentials)
}
