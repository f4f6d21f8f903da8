//! Tests whether the path to a mail server carries full-size packets. A connection alone takes only small ones.

use std::io;
use std::time::Duration;

use listener::{BoxStream, TlsError};
use outbound::tls::Certificate;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::time::timeout;

use crate::ClientTls;
use crate::servers::{Security, Server};

/// Sends a long NOOP. Whatever the server makes of it, it has arrived.
///
/// # Errors
/// The server stays silent.
pub(crate) async fn run(tls: &ClientTls, server: &Server, stream: BoxStream) -> Result<(), String> {
    match timeout(TIMEOUT, talk(tls, server, stream)).await {
        Ok(Err(error)) if matches!(error.kind(), io::ErrorKind::NetworkDown | io::ErrorKind::TimedOut) => {
            Err(error.to_string())
        }
        Ok(_) => Ok(()),
        Err(_) => Err(format!(
            "it takes the connection, but does not answer within {TIMEOUT:?}"
        )),
    }
}

async fn talk(tls: &ClientTls, server: &Server, mut stream: BoxStream) -> io::Result<()> {
    if server.security == Security::Implicit {
        stream = match tls.connect(stream, &server.host, Certificate::Any).await {
            Ok(secured) => secured.stream,
            Err(TlsError::Handshake(error)) => return Err(error),
            Err(error) => return Err(io::Error::other(error)),
        };
    }

    let mut stream = BufReader::new(stream);
    for command in [format!("NOOP {}\r\n", "x".repeat(PADDING_BYTES)), "QUIT\r\n".to_owned()] {
        read_reply(&mut stream).await?;
        stream.write_all(command.as_bytes()).await?;
        stream.flush().await?;
    }
    Ok(())
}

/// Reads up to the last line of a reply. A command before that would mark us as a spammer.
async fn read_reply(stream: &mut BufReader<BoxStream>) -> io::Result<()> {
    let mut reply = stream.take(REPLY_BYTES_MAX);
    loop {
        let mut line = Vec::new();
        if reply.read_until(b'\n', &mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if line.get(3) != Some(&b'-') {
            return Ok(());
        }
    }
}

/// More than a packet of 1,500 bytes holds, and less than the line that Postfix takes.
const PADDING_BYTES: usize = 1600;
const REPLY_BYTES_MAX: u64 = 16 * 1024;
const TIMEOUT: Duration = Duration::from_secs(20);
