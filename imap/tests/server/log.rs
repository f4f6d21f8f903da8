//! The log lines that fail2ban filters and audits match on.

use crate::client::Server;

#[tokio::test(start_paused = true)]
async fn logins_and_deletions_are_logged_with_stable_fields() {
    let log = fixtures::CapturedLog::start();
    let server = Server::new().await;
    let mut client = server.connect().await;
    client.fails("LOGIN {13+}\r\nx\"\r\nclient=:: wrong", "NO").await;
    client.ok("LOGIN user1@example.test secret").await;
    client.append("Junk", b"x").await;
    client.ok("DELETE Junk").await;
    client.fails("DELETE INBOX", "NO").await;
    let log = log.text();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("protocol=")).collect();
    let fields = r#"protocol="imap" client=127.0.0.1 outcome="#;
    let expected = [
        format!(r#" INFO login failed {fields}"bad_credentials" user="x\"\r\nclient=::""#),
        format!(r#" INFO login {fields}"ok" user="user1@example.test""#),
        format!(r#" INFO mailbox deleted {fields}"ok" user="user1@example.test" mailbox="Junk" messages=1"#),
    ];
    assert_eq!(lines, expected);
}
