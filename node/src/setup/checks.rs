//! The checks of `setup`. Only what keeps the node from working is an error: DNS usually comes later.

use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::time::Duration;

use admin_api::Health;
use admin_client::{Exit, Failure, output};
use cluster::files::IDENTITY;
use config::Config;
use core_types::{Clock as _, Domain, UnixMillis};
use dns::{Dns, DnsError};
use platform::SystemClock;
use serde::Serialize;

use super::output_of;

#[derive(Serialize)]
pub(super) struct Check {
    pub(super) name: String,
    pub(super) severity: Health,
    pub(super) message: String,
}

impl Check {
    pub(super) fn new(name: &str, severity: Health, message: impl Into<String>) -> Self {
        Self {
            name: name.to_owned(),
            severity,
            message: message.into(),
        }
    }
}

pub(super) async fn all(config: &Config, domain: Option<&Domain>, is_running: bool) -> Vec<Check> {
    let findings = config.review().into_iter().chain(config.review_uplink_ports());
    let mut checks: Vec<Check> = findings
        .map(|found| Check::new(&found.key, found.severity, found.message))
        .collect();
    if checks.iter().all(|check| check.name != "hostname") {
        checks.push(Check::new("hostname", Health::Ok, config.hostname.clone()));
    }
    checks.extend(data_dir(&config.data_dir));
    if !is_running {
        checks.extend(ports(config));
    }
    let found = match dns::Resolver::new(&config.relay.dns) {
        Ok(resolver) => tokio::time::timeout(
            DNS_TIMEOUT,
            records(&resolver, &config.hostname, config.listen.smtp.and(domain)),
        )
        .await
        .unwrap_or_else(|_| Err("timeout".to_owned())),
        Err(error) => Err(error.to_string()),
    };
    checks.extend(found.unwrap_or_else(|error| {
        let text = format!("the resolver does not answer ({error}); mail needs one: choose it with --resolver");
        vec![Check::new("dns", Health::Warning, text)]
    }));
    let synchronized = output_of("timedatectl", &["show", "--property=NTPSynchronized", "--value"]);
    checks.push(clock(SystemClock.now(), synchronized.as_deref()));
    checks
}

/// Prints the results, and fails if one is an error.
pub(super) fn report(checks: &[Check]) -> Result<(), Failure> {
    let line = |check: &Check| format!("{}: {}", check.name, check.message);
    for check in checks.iter().filter(|check| check.severity != Health::Error) {
        let severity = if check.severity == Health::Ok { "ok" } else { "warning" };
        output::note(&format!("{severity:8} {}", line(check)));
    }
    let errors = checks.iter().filter(|check| check.severity == Health::Error);
    let errors: String = errors.map(|check| format!("\n  {}", line(check))).collect();
    match errors.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(
            Exit::Configuration,
            format!("nothing was changed:{errors}"),
        )),
    }
}

/// The directory is handed to the node's user, so it must hold nothing else.
fn data_dir(path: &Path) -> Option<Check> {
    let problem = match std::fs::read_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        Err(error) => error.to_string(),
        // An attempt that failed leaves the lock file.
        Ok(_) if path.join(IDENTITY).exists() || path.join("lock").is_file() => return None,
        Ok(entries) => {
            let entry = entries.flatten().find(|entry| entry.file_name() != "lost+found")?;
            format!("it contains {:?}", entry.file_name())
        }
    };
    let text = format!(
        "{}: {problem}; choose an empty directory with --data-dir",
        path.display()
    );
    Some(Check::new("data_dir", Health::Error, text))
}

fn ports(config: &Config) -> Vec<Check> {
    let listen = &config.listen;
    let web = ["https", "http", "proxied", "admin"].into_iter();
    let web = web.flat_map(|service| listen.addresses(service).map(move |address| (service, address)));
    let own = [("metrics", listen.metrics), ("cluster", listen.cluster)].into_iter();
    let own = own.filter_map(|(service, address)| Some((service, address?)));
    let mut checks: Vec<Check> = Vec::new();
    let mut reported = Vec::new();
    for (service, address) in listen.mail().chain(web).chain(own) {
        let bound = match service {
            "cluster" => UdpSocket::bind(address).map(drop),
            _ => TcpListener::bind(address).map(drop),
        };
        let Err(error) = bound else { continue };
        let advice = match error.kind() {
            _ if reported.contains(&service) => continue,
            ErrorKind::AddrInUse if service == "cluster" => "if that is this node, it is still starting".to_owned(),
            ErrorKind::AddrInUse if service == "admin" => "stop the program that `ss -ltnp` shows".to_owned(),
            ErrorKind::AddrInUse => format!("stop the program that `ss -ltnp` shows, or use --without {service}"),
            ErrorKind::PermissionDenied => "run as root, or use --port-offset".to_owned(),
            // The machine has no IPv6.
            _ if address.is_ipv6() && address.ip().is_unspecified() => continue,
            _ => "choose an address of this machine with --listen".to_owned(),
        };
        reported.push(service);
        let mut text = format!("cannot listen on {address} ({service}): {error}; {advice}");
        let socket = if service == "cluster" { "cluster port" } else { service };
        if let Some(holder) = crate::listen::holder::describe(socket, address) {
            text = format!("{text}; {holder}");
        }
        checks.push(Check::new("ports", Health::Error, text));
    }
    if checks.is_empty() {
        let advertised = config.advertised().unwrap_or_default();
        let text = format!("all are free; other nodes must reach {advertised} by UDP");
        checks.push(Check::new("ports", Health::Ok, text));
    }
    checks
}

/// The host's addresses, their PTR records, and the domain's MX.
async fn records(dns: &dyn Dns, hostname: &str, domain: Option<&Domain>) -> Result<Vec<Check>, String> {
    let check = |severity, text: String| Check::new("dns", severity, text);
    let addresses: Vec<IpAddr> = or_empty(dns.published_addresses(hostname).await)?.known;
    let mut checks = Vec::new();
    if addresses.is_empty() {
        checks.push(check(
            Health::Warning,
            format!("{hostname} has no address yet: publish an A or AAAA record"),
        ));
    }
    for &address in &addresses {
        if address.is_loopback() {
            let text =
                format!("{hostname} is {address} here, probably by /etc/hosts, so its DNS records were not checked");
            checks.push(check(Health::Warning, text));
            continue;
        }
        let names = dns.published_names(address).await.unwrap_or_default();
        checks.push(match names.iter().any(|name| name.eq_ignore_ascii_case(hostname)) {
            true => check(
                Health::Ok,
                format!("{hostname} is {address}, and its PTR record matches"),
            ),
            false => check(
                Health::Warning,
                format!("{address} has no PTR record to {hostname}, so many servers will refuse its mail: ask the ISP"),
            ),
        });
    }
    if let Some(domain) = domain {
        let exchangers = or_empty(dns.mail_exchangers(domain).await)?;
        // The MX record usually names the whole cluster, and that name has the address of each node.
        let mut is_exchanger = exchangers.iter().any(|mx| mx.host.eq_ignore_ascii_case(hostname));
        for mx in &exchangers {
            let found = dns.published_addresses(&mx.host).await.unwrap_or_default();
            is_exchanger |= found.known.iter().any(|address| addresses.contains(address));
        }
        checks.push(match is_exchanger {
            true => check(Health::Ok, format!("an MX of {domain} leads to {hostname}")),
            false => check(
                Health::Warning,
                format!("no MX of {domain} leads to {hostname} yet: `everpost domain dns {domain}` prints the records"),
            ),
        });
    }
    Ok(checks)
}

fn or_empty<T: Default>(answer: Result<T, DnsError>) -> Result<T, String> {
    match answer {
        Ok(records) => Ok(records),
        Err(DnsError::NoSuchName) => Ok(T::default()),
        Err(DnsError::Unavailable(error)) => Err(error),
    }
}

/// `synchronized` is the answer of timedatectl(1).
fn clock(now: UnixMillis, synchronized: Option<&str>) -> Check {
    let (severity, text) = match synchronized {
        _ if now.0 < EARLIEST_MILLIS => (Health::Error, "it shows a date before 2025: set it, and enable NTP"),
        Some("yes") => (Health::Ok, "it is synchronized"),
        Some("no") => (
            Health::Warning,
            "it is not synchronized: run `timedatectl set-ntp true`",
        ),
        _ => (
            Health::Warning,
            "cannot tell whether it is synchronized: make sure that an NTP client runs",
        ),
    };
    Check::new("clock", severity, text)
}

const DNS_TIMEOUT: Duration = Duration::from_secs(15);
/// 1 January 2025. A clock that shows an earlier time was never set.
const EARLIEST_MILLIS: u64 = 1_735_689_600_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setup_refuses_a_clock_that_was_never_set() {
        let now = UnixMillis(EARLIEST_MILLIS);
        assert_eq!(clock(UnixMillis(86_400_000), Some("yes")).severity, Health::Error);
        assert_eq!(clock(now, Some("yes")).severity, Health::Ok);
        assert_eq!(clock(now, Some("no")).severity, Health::Warning);
        assert_eq!(clock(now, None).severity, Health::Warning);
    }
}
