//! The meetings of an account that leaves or is removed. The work is done by the crate `scheduling`.

use admin_error::{AdminError, Kind};
use directory::Account;
use groupware::OwnershipTransfer;
use scheduling::{CalendarFor, Scheduling};

use crate::request::context::Context;
use crate::request::notes;

/// The number of meetings that the account organizes and that are still to come.
pub(crate) async fn count(context: &Context, organizer: &Account) -> Result<usize, AdminError> {
    match scheduling(context) {
        Ok(scheduling) => scheduling.count_meetings(organizer).await.map_err(failed),
        Err(_) => Ok(0),
    }
}

pub(crate) async fn hand_over(
    context: &Context,
    leaver: &Account,
    successor: &Account,
    calendar_for: CalendarFor<'_>,
) -> Result<usize, AdminError> {
    let scheduling = scheduling(context)?;
    let passed = scheduling.hand_over_meetings(leaver, successor, calendar_for).await;
    passed.map_err(failed)
}

pub(crate) async fn cancel(context: &Context, organizer: &Account) -> Result<usize, AdminError> {
    scheduling(context)?.cancel_meetings(organizer).await.map_err(failed)
}

/// For the meetings of others in calendars that have been copied to an heir.
pub(crate) async fn rehost(context: &Context, transfer: &OwnershipTransfer) -> Result<(), AdminError> {
    scheduling(context)?.rehost(transfer).await.map_err(failed)
}

/// Call it before the account is removed. A calendar that cannot be read does not prevent the removal.
pub(crate) async fn announce_removal(context: &Context, account: &Account) {
    let Ok(scheduling) = scheduling(context) else { return };
    let address = &account.address;
    notes::add_warning(match decline_bookings(&scheduling, account).await {
        Ok(warning) => warning,
        Err(error) => Some(format!(
            "not all who have booked {address} were told of its removal: {error}"
        )),
    });
    notes::add_warning(match scheduling.announce_removal(account).await {
        Ok(unreached) => unreached.first().map(|first| {
            let (count, first) = (unreached.len(), &first.address);
            format!("{count} calendars cannot be reached and keep the meetings of {address}, such as that of {first}")
        }),
        Err(error) => Some(format!(
            "the meetings of {address} stay in its colleagues' calendars: {error}"
        )),
    });
}

/// Frees the rooms of an account that was removed without its calendars being read. After a failure, their daily
/// review does.
pub(crate) async fn free_rooms(context: &Context, removed: &Account) {
    if let Ok(scheduling) = scheduling(context)
        && let Err(error) = scheduling.review_rooms_of(removed).await
    {
        tracing::warn!(account = removed.address.to_string(), %error, "cannot free the rooms of a removed account now");
    }
}

/// Returns what the administrator has to know, if the account is a room with bookings.
async fn decline_bookings(scheduling: &Scheduling, room: &Account) -> Result<Option<String>, scheduling::Error> {
    let Some(declined) = scheduling.decline_bookings(room).await? else {
        return Ok(None);
    };
    let address = &room.address;
    Ok(match scheduling.wait_for_replies(room).await? {
        0 if declined == 0 => None,
        0 => Some(format!("{address} has declined its future bookings, {declined} in all")),
        left => Some(format!(
            "not all who have booked {address} were told of its removal: {left} of its replies could not be sent"
        )),
    })
}

fn scheduling(context: &Context) -> Result<Scheduling, AdminError> {
    let starting = || AdminError::new(Kind::TryAgain, "the node is still starting");
    let outbox = context.node.outbox().ok_or_else(starting)?;
    Ok(Scheduling::new(context.groupware.clone(), outbox))
}

fn failed(error: scheduling::Error) -> AdminError {
    match error {
        scheduling::Error::Groupware(error) => error.into(),
        error @ scheduling::Error::Precondition(..) => AdminError::new(Kind::NotAllowed, error.to_string()),
    }
}
