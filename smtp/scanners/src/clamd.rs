//! The client of ClamAV's daemon: `INSTREAM` and `PING` of clamd(8).

use futures_util::TryStreamExt;
use tokio::io::AsyncWriteExt;

use crate::Verdict;
use crate::wire::{Body, Connection, Failure, ignore_close, printable, read_line, send};

const CHUNK_BYTES: usize = 64 * 1024;

pub(crate) async fn ping(connection: &mut Connection) -> Result<(), Failure> {
    send(connection, b"zPING\0").await?;
    match read_line(connection, 0).await? {
        line if line == "PONG" => Ok(()),
        line => Err(Failure::unexpected(line)),
    }
}

pub(crate) async fn scan(connection: &mut Connection, body: Body) -> Result<Verdict, Failure> {
    let sent = stream(connection, body).await;
    let is_complete = sent.is_ok();
    ignore_close(sent)?;
    let line = read_line(connection, 0).await?;
    let result = line.strip_prefix("stream: ");
    if result == Some("OK") && is_complete {
        Ok(Verdict::Clean)
    } else if let Some(name) = result.and_then(|result| result.strip_suffix(" FOUND")) {
        Ok(Verdict::Virus(printable(name)))
    } else if line.starts_with("INSTREAM size limit exceeded") {
        Err(Failure::TooLarge)
    } else if line.ends_with("ERROR") {
        Err(Failure::Reported(printable(line)))
    } else {
        Err(Failure::unexpected(line))
    }
}

async fn stream(connection: &mut Connection, mut body: Body) -> Result<(), Failure> {
    connection.write_all(b"zINSTREAM\0").await?;
    while let Some(piece) = body.try_next().await? {
        for chunk in piece.chunks(CHUNK_BYTES) {
            connection.write_u32(chunk.len() as u32).await?;
            connection.write_all(chunk).await?;
        }
    }
    send(connection, &[0; 4]).await
}
