//! The log lines that fail2ban filters and audits match on.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::client::Server;

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, octets: &[u8]) -> std::io::Result<usize> {
        self.0.lock().extend_from_slice(octets);
        Ok(octets.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn logins_and_deletions_are_logged_with_stable_fields() {
    let log = Log::default();
    let subscriber = || {
        let writer = log.clone();
        let lines = tracing_subscriber::fmt()
            .with_ansi(false)
            .without_time()
            .with_target(false);
        tracing::Dispatch::new(lines.with_writer(move || writer.clone()).finish())
    };
    // With a single subscriber, a test in another thread that reaches a log line first would disable it.
    let (_second, subscriber) = (subscriber(), subscriber());
    let _guard = tracing::dispatcher::set_default(&subscriber);
    let server = Server::new().await;
    let mut client = server.connect().await;
    client.fails("LOGIN {13+}\r\nx\"\r\nclient=:: wrong", "NO").await;
    client.ok("LOGIN user1@example.test secret").await;
    client.append("Junk", b"x").await;
    client.ok("DELETE Junk").await;
    client.fails("DELETE INBOX", "NO").await;
    let log = String::from_utf8(log.0.lock().clone()).unwrap();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("protocol=")).collect();
    let fields = r#"protocol="imap" client=127.0.0.1 outcome="#;
    let expected = [
        format!(r#" INFO login failed {fields}"bad_credentials" user="x\"\r\nclient=::""#),
        format!(r#" INFO login {fields}"ok" user="user1@example.test""#),
        format!(r#" INFO mailbox deleted {fields}"ok" user="user1@example.test" mailbox="Junk" messages=1"#),
    ];
    assert_eq!(lines, expected);
}
