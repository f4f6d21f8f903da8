//! State notifications for a service manager, as in sd_notify(3).

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Sends newline-separated assignments such as `READY=1`. Does nothing unless `NOTIFY_SOCKET` is set.
pub(crate) fn notify(state: &str) {
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET")
        && let Err(error) = send(&socket, state)
    {
        tracing::warn!(%error, ?socket, "cannot notify the service manager");
    }
}

/// Feeds the service manager's watchdog, if it has one, for as long as the runtime runs tasks.
pub(crate) async fn feed_watchdog() {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let is_ours = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    let Some(timeout) = number("WATCHDOG_USEC").filter(|micros| is_ours && *micros > 0) else {
        return;
    };
    loop {
        notify("WATCHDOG=1");
        tokio::time::sleep(Duration::from_micros(timeout) / 4).await;
    }
}

fn send(name: &OsStr, state: &str) -> io::Result<()> {
    let address = match name.as_encoded_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(Duration::from_secs(5)))?;
    socket.send_to_addr(state.as_bytes(), &address).map(drop)
}
