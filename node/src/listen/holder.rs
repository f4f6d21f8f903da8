//! Names the program that holds a port, as far as ss(8) shows it to this user.

use std::net::{IpAddr, SocketAddr};

use crate::admin_listeners::name_of_user;
use crate::setup::output_of;

/// What keeps `service` from binding `address`, such as `exim4 (pid 812) listens on 127.0.0.1:25`. Blocks.
pub(crate) fn describe(service: &str, address: SocketAddr) -> Option<String> {
    let options = match service {
        "cluster port" => "-Hlnpeu",
        "dns" => "-Hlnpetu",
        _ => "-Hlnpet",
    };
    let listing = output_of("ss", &[options, &format!("sport = :{}", address.port())])?;
    listing.lines().find_map(|line| describe_line(line, address))
}

/// `None` for a socket that does not stand in the way of `wanted`.
fn describe_line(line: &str, wanted: SocketAddr) -> Option<String> {
    let port = format!(":{}", wanted.port());
    let local = line.split_whitespace().find(|word| word.ends_with(&port))?;

    // As in `[::1]:25`, `127.0.0.53%lo:53` and `*:25`.
    let host = local.strip_suffix(&port)?.split('%').next()?.trim_matches(['[', ']']);
    if let Ok(held) = host.parse::<IpAddr>() {
        let is_any = held.is_unspecified() || wanted.ip().is_unspecified();
        let is_same_family = held.is_ipv4() == wanted.is_ipv4();
        if held != wanted.ip() && !(is_any && is_same_family) {
            return None;
        }
    }

    // Only root sees the processes of other users. Everybody sees a socket's control group, and its user unless root.
    let field = |name: &str| line.split_whitespace().find_map(|word| word.strip_prefix(name));
    let unit = field("cgroup:").and_then(|path| path.rsplit('/').next());
    let holder = match (process(line), unit.filter(|unit| unit.ends_with(".service"))) {
        (Some(process), _) => process,
        (None, Some(unit)) => unit.to_owned(),
        (None, None) => {
            let uid = field("uid:").and_then(|uid| uid.parse().ok()).unwrap_or(0);
            format!("a program of the user {}", name_of_user(uid))
        }
    };
    Some(format!("{holder} listens on {local}"))
}

/// The first process of `users:(("exim4",pid=812,fd=4))`.
fn process(line: &str) -> Option<String> {
    let (_, users) = line.split_once("users:((\"")?;
    let (name, rest) = users.split_once("\",pid=")?;
    let (pid, _) = rest.split_once(',')?;
    Some(format!("{} (pid {pid})", name.escape_debug()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holder_is_named_by_its_process_its_unit_or_its_user() {
        let said = |local: &str, rest: &str, wanted: &str| {
            let line = format!("LISTEN 0 20 {local} 0.0.0.0:* {rest} <->");
            describe_line(&line, wanted.parse().unwrap())
        };

        let process = said("127.0.0.1:25", r#"users:(("exim4",pid=812,fd=4)) ino:7"#, "0.0.0.0:25");
        assert_eq!(process.unwrap(), "exim4 (pid 812) listens on 127.0.0.1:25");
        let unit = said("[::1]:25", "ino:7 cgroup:/system.slice/exim4.service", "[::]:25");
        assert_eq!(unit.unwrap(), "exim4.service listens on [::1]:25");
        let user = said("*:25", "uid:54321 ino:7 cgroup:/", "192.0.2.1:25");
        assert_eq!(user.unwrap(), "a program of the user 54321 listens on *:25");

        assert_eq!(said("127.0.0.1:25", "ino:7", "192.0.2.1:25"), None);
        assert_eq!(said("[::1]:25", "ino:7", "0.0.0.0:25"), None);
    }
}
