//! The client of SpamAssassin's daemon: `CHECK` and `PING` of the spamc protocol 1.5.

use crate::Verdict;
use crate::wire::{Connection, Failure, Job, ignore_close, printable, read_field, read_line, scaled, send};

pub(crate) async fn ping(connection: &mut Connection) -> Result<(), Failure> {
    send(connection, b"PING SPAMC/1.5\r\n\r\n").await?;
    read_status(connection).await
}

pub(crate) async fn scan(connection: &mut Connection, job: Job<'_>) -> Result<Verdict, Failure> {
    let head = format!(
        "CHECK SPAMC/1.5\r\nContent-length: {}\r\n\r\n",
        job.request.message.size()
    );
    ignore_close(job.send(connection, &head).await)?;
    read_status(connection).await?;
    let result = read_field(connection, "Spam").await?;
    let result = result.ok_or_else(|| Failure::unexpected("it has no score"))?;
    parse_result(&result).ok_or_else(|| Failure::unexpected(&result))
}

/// `SPAMD/1.1 0 EX_OK`
async fn read_status(connection: &mut Connection) -> Result<(), Failure> {
    let line = read_line(connection, b'\n').await?;
    match line.strip_prefix("SPAMD/").and_then(|rest| rest.split(' ').nth(1)) {
        Some("0") => Ok(()),
        Some(_) => Err(Failure::Reported(printable(&line))),
        None => Err(Failure::unexpected(&line)),
    }
}

/// `True ; 15.0 / 5.0`
fn parse_result(result: &str) -> Option<Verdict> {
    let (decision, scores) = result.split_once(';')?;
    let (score, threshold) = scores.split_once('/')?;
    let is_spam = match decision.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" => true,
        "false" | "no" => false,
        _ => return None,
    };
    Some(scaled(
        score.trim().parse().ok()?,
        threshold.trim().parse().ok()?,
        is_spam,
    ))
}
