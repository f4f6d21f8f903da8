//! The routes of the reminders that ring, and of the default reminder.

use axum::extract::State;
use axum::routing::{get, post};
use axum::{Json, Router};
use reminders::{Locale, Ringing};
use serde::Deserialize;
use serde_json::json;
use vobject::Zone;

use crate::Context;
use crate::api::{Answer, Input, Problem, User};

pub(crate) fn routes() -> Router<Context> {
    Router::new()
        .route("/reminders", get(list).post(change))
        .route("/reminders/defaults", get(defaults))
        .route("/reminders/default", post(set_default))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Change {
    Dismiss {
        object: String,
        minutes: Option<u16>,
    },
    /// The browser's time zone. The language is that of the request.
    Zone(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewDefault {
    all_day: bool,
    minutes: Option<i32>,
}

async fn list(State(context): State<Context>, user: User) -> Answer<Ringing> {
    Ok(Json(context.reminders.ringing(&user.account).await?))
}

async fn change(State(context): State<Context>, user: User, Input(change): Input<Change>) -> Answer {
    match change {
        Change::Dismiss { object, minutes } => {
            let seconds = minutes.map(|minutes| u32::from(minutes) * 60);
            context.reminders.dismiss(&user.account, &object, seconds).await?;
        }
        Change::Zone(mut zone) => {
            if zone.len() > ZONE_BYTES_MAX || Zone::named(&zone).is_none() {
                zone.clear();
            }
            let language = user.cx.language().to_owned();
            context
                .reminders
                .set_locale(&user.account, Locale { language, zone })
                .await?;
        }
    }
    Ok(Json(json!({})))
}

async fn defaults(State(context): State<Context>, user: User) -> Answer {
    context.store.account(&user.account).sync().await?;
    let found = context
        .groupware
        .default_alarms(&user.account, groupware::DEFAULT)
        .await?;
    Ok(Json(
        json!({"timed": found.minutes_before(false), "allDay": found.minutes_before(true)}),
    ))
}

async fn set_default(State(context): State<Context>, user: User, Input(new): Input<NewDefault>) -> Answer {
    if new.minutes.is_some_and(|minutes| minutes.unsigned_abs() > MINUTES_MAX) {
        return Err(Problem::invalid("a reminder is at most a year from its event"));
    }
    let home = context.groupware.home(&user.account, &user.account).await?;
    home.set_default_alarm(new.all_day, new.minutes).await?;
    Ok(Json(json!({})))
}

const ZONE_BYTES_MAX: usize = 100;
const MINUTES_MAX: u32 = 366 * 24 * 60;
