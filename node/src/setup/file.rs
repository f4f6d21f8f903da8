//! The configuration file that `setup` writes, or finds.

use std::fs;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use admin_api::values::trim;
use admin_client::{Exit, Failure};
use cluster::environment::Network as _;
use config::Config;
use core_types::Domain;
use ctl::cli::{NewUplink, SetupFile};
use directory::Networks;

use super::uplinks::Draft;
use super::{CONFIG, DATA_DIR, cannot_write, output_of};
use crate::commands;
use crate::system::SystemNetwork;

pub(super) struct ConfigFile {
    pub(super) path: PathBuf,
    pub(super) config: Config,
    /// `None` if the file exists.
    text: Option<String>,
}

impl ConfigFile {
    /// An existing file is never changed, and options that contradict it are an error.
    pub(super) fn plan(path: Option<PathBuf>, options: &SetupFile, domain: Option<&Domain>) -> Result<Self, Failure> {
        let path = absolute(path.as_deref(), CONFIG)?;
        if !path.exists() {
            let mut text = render(options, domain)?;
            if has_packaged_sendmail(&path) {
                text = text.replacen("[listen]\n", &format!("[listen]\n{SENDMAIL}"), 1);
            }
            let config = Config::parse(&text, &path, commands::environment());
            let config = config.map_err(|error| Failure::new(Exit::Configuration, error.to_string()))?;
            return Ok(Self {
                path,
                config,
                text: Some(text),
            });
        }
        if *options != SetupFile::default() && !agrees(&fs::read_to_string(&path).unwrap_or_default(), options, domain)?
        {
            let text = format!(
                "{} exists with other values: edit it and leave out the options that go into it, or delete it",
                path.display()
            );
            return Err(Failure::new(Exit::Exists, text));
        }
        let config = commands::load_config(&path)?;
        Ok(Self {
            path,
            config,
            text: None,
        })
    }

    /// Adds the lines of `--uplink` to a new file. An existing file must have them already.
    pub(super) async fn add_uplinks(&mut self, uplinks: &[NewUplink]) -> Result<(), Failure> {
        if uplinks.is_empty() {
            return Ok(());
        }
        let mut draft = match &self.text {
            Some(text) => Draft::parse(&self.path, text.clone())?,
            None => Draft::read(&self.path)?,
        };
        super::uplinks::add_all(&mut draft, uplinks).await?;
        if self.text.is_some() {
            (self.config, self.text) = (draft.config, Some(draft.text));
        } else if draft.config != self.config {
            let text = format!(
                "{} exists without these uplinks: use `everpost uplink add`",
                self.path.display()
            );
            return Err(Failure::new(Exit::Exists, text));
        }
        Ok(())
    }

    /// Opens the console to these networks in a new file. An existing file must admit them already.
    pub(super) fn open_console(&mut self, networks: Option<Networks>) -> Result<(), Failure> {
        let Some(networks) = networks.filter(|it| *it != self.config.listen.admin_networks) else {
            return Ok(());
        };
        let lines = super::console::listen_lines(&self.config, &networks);
        let Some(text) = &self.text else {
            let path = self.path.display();
            let text = format!("{path} exists: put these lines below [listen], and restart the node:\n\n{lines}");
            return Err(Failure::new(Exit::Exists, text));
        };
        let text = without_console(text).replacen("[listen]\n", &format!("[listen]\n{lines}"), 1);
        let draft = Draft::parse(&self.path, text)?;
        (self.config, self.text) = (draft.config, Some(draft.text));
        Ok(())
    }

    /// Names a key file in a new file. An existing file must name it already.
    pub(super) fn encrypt_with(&mut self, key_file: &Path) -> Result<(), Failure> {
        if self.config.encryption_key_file.as_deref() == Some(key_file) {
            return Ok(());
        }
        let Some(text) = &self.text else {
            let text = format!(
                "{} exists without this key file: leave out --encrypt, or delete the file if its node has never run. \
                 To encrypt a node that has run, replace it with a new one",
                self.path.display()
            );
            return Err(Failure::new(Exit::Exists, text));
        };

        let value = toml::Value::String(key_file.to_string_lossy().into_owned());
        let draft = Draft::parse(&self.path, format!("{KEY_LINE}{value}\n{text}"))?;
        (self.config, self.text) = (draft.config, Some(draft.text));
        Ok(())
    }

    /// Removes the file if this run has written it.
    pub(super) fn withdraw(&self) {
        if self.is_new() {
            let _ = fs::remove_file(&self.path);
        }
    }

    pub(super) fn is_new(&self) -> bool {
        self.text.is_some()
    }

    pub(super) fn plan_text(&self) -> String {
        match &self.text {
            Some(text) => format!("\n{} would be written:\n\n{text}", self.path.display()),
            None => format!("\n{} would be used as it is.", self.path.display()),
        }
    }

    pub(super) fn write(&self) -> Result<(), Failure> {
        let Some(text) = &self.text else { return Ok(()) };
        write(&self.path, text).map_err(|error| cannot_write(&self.path, &error))
    }
}

/// Writes a file atomically. One that exists keeps its owner and mode, and a symbolic link to it stays a link.
///
/// A new file holds no secret, and the node's user must be able to read it under any umask.
pub(super) fn write(path: &Path, text: &str) -> std::io::Result<()> {
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    if let Some(parent) = path.parent().filter(|parent| !parent.exists()) {
        fs::create_dir_all(parent)?;
        fs::set_permissions(parent, fs::Permissions::from_mode(0o755))?;
    }
    let temporary = path.with_extension(format!("new-{}", std::process::id()));
    let mut file = fs::File::create_new(&temporary)?;
    let mut replace = || {
        let old = fs::metadata(&path).ok();
        if let Some(old) = &old {
            fchown(&file, Some(old.uid()), Some(old.gid()))?;
        }
        file.set_permissions(fs::Permissions::from_mode(old.map_or(0o644, |old| old.mode())))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)
    };
    replace().inspect_err(|_| drop(fs::remove_file(&temporary)))
}

/// Whether `setup` has written this text for these options. Without `--index-engine`, either engine agrees.
fn agrees(text: &str, options: &SetupFile, domain: Option<&Domain>) -> Result<bool, Failure> {
    let wanted = without_console(&render(options, domain)?);
    let lines = text.split_inclusive('\n');
    let text: String = lines.filter(|line| !line.starts_with(KEY_LINE)).collect();
    let text = without_console(text.split("\n[[uplink]]").next().unwrap_or_default());
    let text = text.replacen(SENDMAIL, "", 1);
    Ok(text == wanted || (options.index_engine.is_none() && text == wanted.replace(REDB, "")))
}

/// Whether the machine's `sendmail` is this program, and systemd creates the folder of its socket for this node.
fn has_packaged_sendmail(config: &Path) -> bool {
    let (Ok(sendmail), Ok(program)) = (fs::canonicalize("/usr/sbin/sendmail"), std::env::current_exe()) else {
        return false;
    };
    let has_unit =
        Path::new("/run/systemd/system").is_dir() && Path::new("/usr/lib/systemd/system/everpost.service").exists();
    sendmail == program && has_unit && config == Path::new(CONFIG)
}

fn without_console(text: &str) -> String {
    let is_other = |line: &&str| !line.starts_with("admin = ") && !line.starts_with("admin_networks = ");
    text.split_inclusive('\n').filter(is_other).collect()
}

pub(super) fn absolute(path: Option<&Path>, default: &str) -> Result<PathBuf, Failure> {
    let path = path.unwrap_or_else(|| Path::new(default));
    std::path::absolute(path).map_err(|error| Failure::new(Exit::Usage, format!("{path:?}: {error}")))
}

fn render(options: &SetupFile, domain: Option<&Domain>) -> Result<String, Failure> {
    let usage = |text: String| Failure::new(Exit::Usage, text);
    let quoted = |text: &str| toml::Value::String(text.to_owned()).to_string();
    let is_known = |name: &&String| SERVICES.iter().any(|(service, _)| *service == trim(name));
    if let Some(name) = options.without.iter().find(|name| !is_known(name)) {
        let known = SERVICES.map(|(service, _)| service).join(", ");
        return Err(usage(format!("--without {name:?}: expected one of {known}")));
    }
    let hostname = options.hostname.clone().or_else(|| own_hostname(domain));
    let hostname =
        hostname.ok_or_else(|| usage("this machine's host name has no domain: add --hostname".to_owned()))?;
    let hostname = Domain::parse(trim(&hostname)).map_err(|_| {
        usage(format!(
            "--hostname {hostname:?}: expected a name such as mx1.example.org"
        ))
    })?;
    let listen = options.listen.filter(|address| !address.is_unspecified());
    let advertised = options.advertise.or(listen).or_else(first_address);
    let advertised =
        advertised.ok_or_else(|| usage("this machine has no network address: add --advertise".to_owned()))?;
    let offset = options.port_offset.unwrap_or(0);
    let socket = |host: IpAddr, port: u16| quoted(&SocketAddr::new(host, port + offset).to_string());
    let everywhere = match advertised {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    let engine = if options.index_engine.as_deref() == Some("sled") {
        ""
    } else {
        REDB
    };
    let mut placement = String::new();
    if options.front_only {
        placement += "roles = [\"front\"]\n";
    } else if options.store_only {
        placement += "roles = [\"store\"]\n";
    }
    if let Some(label) = &options.failure_domain {
        placement += &format!("failure_domain = {}\n", quoted(label));
    }
    let mut text = format!(
        "data_dir = {}\nhostname = {}\n{engine}{placement}\n[listen]\ncluster = {}\ncluster_advertised = {}\n",
        quoted(&absolute(options.data_dir.as_deref(), DATA_DIR)?.to_string_lossy()),
        quoted(hostname.as_str()),
        socket(listen.unwrap_or(everywhere), CLUSTER_PORT),
        socket(advertised, CLUSTER_PORT),
    );
    for (service, port) in SERVICES {
        let is_served = !options.store_only || service == "metrics";
        if is_served && options.without.iter().all(|name| trim(name) != service) {
            // Metrics have no login; a port alone means loopback for them.
            let host = listen.filter(|host| service != "metrics" || host.is_loopback());
            let value = host.map_or_else(|| (port + offset).to_string(), |host| socket(host, port));
            text += &format!("{service} = {value}\n");
        }
    }
    let admin = config::ADMIN_DEFAULT;
    let admin_host = listen.filter(IpAddr::is_loopback).unwrap_or_else(|| admin.ip());
    if admin_host != admin.ip() || offset != 0 {
        text += &format!("admin = {}\n", socket(admin_host, admin.port()));
    }
    if let Some(resolver) = &options.resolver {
        text += &format!("\n[relay]\ndns = [{}]\n", quoted(trim(resolver)));
    }
    Ok(text)
}

/// The machine's fully qualified name, or else its short name in the mail domain.
fn own_hostname(domain: Option<&Domain>) -> Option<String> {
    let short = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let short = short.trim();
    let is_full = |name: &String| name.contains('.') && !name.ends_with(".localdomain");
    let full = Some(short.to_owned()).filter(is_full);
    full.or_else(|| output_of("hostname", &["--fqdn"]).filter(is_full))
        .or_else(|| Some(format!("{}.{}", short.split('.').next()?, domain?)))
}

/// The first address that is not loopback, by preference IPv4.
fn first_address() -> Option<IpAddr> {
    let addresses = SystemNetwork.local_addresses().into_iter();
    addresses
        .filter(|address| !address.is_loopback())
        .min_by_key(IpAddr::is_ipv6)
}

const KEY_LINE: &str = "encryption_key_file = ";
const REDB: &str = "index_engine = \"redb\"\n";
const SENDMAIL: &str = "sendmail = \"/run/everpost/sendmail\"\n";
const CLUSTER_PORT: u16 = 7433;
const SERVICES: [(&str, u16); 9] = [
    ("smtp", 25),
    ("submission", 587),
    ("submissions", 465),
    ("imaps", 993),
    ("pop3s", 995),
    ("managesieve", 4190),
    ("https", 443),
    ("http", 80),
    ("metrics", 9080),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setup_writes_a_valid_file_that_keeps_metrics_private() {
        let mut options = SetupFile {
            hostname: Some(" MX1.example.org. ".to_owned()),
            data_dir: Some("/srv/\"mail\"".into()),
            advertise: "2001:db8::1".parse().ok(),
            without: vec!["http".to_owned()],
            ..SetupFile::default()
        };
        let parse = |options: &SetupFile| {
            Config::parse(&render(options, None).unwrap(), Path::new("c"), std::iter::empty()).unwrap()
        };
        let config = parse(&options);
        assert_eq!(config.review(), []);
        assert_eq!(config.hostname, "mx1.example.org");
        assert_eq!(config.data_dir, Path::new("/srv/\"mail\""));
        assert_eq!(config.listen.cluster, "[::]:7433".parse().ok());
        assert_eq!(config.listen.smtp, "0.0.0.0:25".parse().ok());
        assert!(config.listen.http.is_empty() && !config.listen.https.is_empty());
        options.listen = "192.0.2.1".parse().ok();
        (options.front_only, options.failure_domain) = (true, Some("rack-2".to_owned()));
        let config = parse(&options);
        assert!(config.is_front_only() && config.failure_domain == options.failure_domain);
        assert_eq!(config.listen.smtp, "192.0.2.1:25".parse().ok());
        assert_eq!(config.listen.metrics, "127.0.0.1:9080".parse().ok());
        (options.front_only, options.store_only) = (false, true);
        let config = parse(&options);
        assert_eq!(config.roles, [config::Role::Store]);
        assert_eq!(config.listen.clients().count(), 0);
        assert_eq!(config.index_engine, config::IndexEngine::Redb);
        options.index_engine = Some("sled".to_owned());
        assert_eq!(parse(&options).index_engine, config::IndexEngine::Sled);
        let sled = render(&options, None).unwrap();
        for (engine, expected) in [(None, true), (Some("redb"), false)] {
            options.index_engine = engine.map(str::to_owned);
            assert_eq!(agrees(&sled, &options, None).unwrap(), expected);
        }
    }
}
