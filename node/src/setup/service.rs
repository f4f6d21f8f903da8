//! Starts the node for `setup`: by systemd if the unit is installed, otherwise as a background process.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use admin_api::{Health, endpoints};
use cluster::files::IDENTITY;
use ctl::client::Client;
use ctl::{Exit, Failure, output};
use tokio::time::Instant;

use super::checks::Check;
use super::{CONFIG, DATA_DIR, POLL_INTERVAL, TIMEOUT, cannot_write, output_of};

pub(super) struct Service {
    config: PathBuf,
    data_dir: PathBuf,
    is_root: bool,
    /// Whether the node runs as [`USER`], and not as the caller.
    has_user: bool,
    has_unit: bool,
}

impl Service {
    pub(super) fn choose(config: &Path, data_dir: &Path) -> Self {
        let is_root = rustix::process::geteuid().is_root();
        // The unit and its user belong to the node at the standard path.
        let is_standard = is_root && config == Path::new(CONFIG);
        Self {
            config: config.to_owned(),
            data_dir: data_dir.to_owned(),
            is_root,
            has_user: is_standard && output_of("id", &["-u", USER]).is_some(),
            has_unit: is_standard && unit_property("LoadState") == "loaded",
        }
    }

    pub(super) fn check(&self) -> Check {
        let data_dir = self.data_dir.display();
        let (severity, text) = if !self.has_unit {
            let user = if self.is_root && !self.has_user {
                ", as root"
            } else {
                ""
            };
            let log = self.log();
            let log = log.display();
            let text = format!("no systemd unit: the node runs in the background{user}, until a reboot; log: {log}");
            (Health::Warning, text)
        } else if !self.has_user {
            (
                Health::Error,
                format!("its user is missing: run `useradd --system --user-group {USER}`"),
            )
        } else if self.is_data_dir_protected() {
            let text =
                format!("the unit cannot write {data_dir}: add ReadWritePaths={data_dir} with `systemctl edit {UNIT}`");
            (Health::Error, text)
        } else {
            (Health::Ok, format!("systemd runs {UNIT} as user {USER}"))
        };
        Check::new("service", severity, text)
    }

    fn is_data_dir_protected(&self) -> bool {
        let writable = format!("{DATA_DIR} {}", unit_property("ReadWritePaths"));
        let covers = |path: &str| self.data_dir.starts_with(path.trim_start_matches(['-', '+']));
        unit_property("ProtectSystem") == "strict" && !writable.split_whitespace().any(covers)
    }

    /// Starts the node and waits until it answers. Returns the id of a background process.
    pub(super) async fn start(&self, client: &Client) -> Result<Option<u32>, Failure> {
        if self.has_user && fs::metadata(self.data_dir.join(IDENTITY)).is_ok_and(|file| file.uid() == 0) {
            // The final `.` follows a data directory that is a symbolic link. No link inside it is followed.
            run(Command::new("chown")
                .args(["-Rh", &format!("{USER}:")])
                .arg(self.data_dir.join(".")))?;
        }
        let mut child = if self.has_unit {
            run(Command::new("systemctl").args(["enable", "--now", "--no-block", UNIT]))?;
            None
        } else {
            Some(self.spawn()?)
        };
        let pid = child.as_ref().map(Child::id);
        let process = pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default();
        output::note(&format!("starting the node{process}"));
        let log = match child {
            Some(_) => self.log().display().to_string(),
            None => format!("`journalctl -u {UNIT}`"),
        };
        let begun = Instant::now();
        while client.call(endpoints::STATUS).await.is_err() {
            let has_exited = match &mut child {
                Some(child) => !matches!(child.try_wait(), Ok(None)),
                // At first the state may be that of an earlier attempt.
                None => {
                    begun.elapsed() > UNIT_RESTART_DELAY
                        && matches!(unit_property("SubState").as_str(), "auto-restart" | "failed")
                }
            };
            if has_exited {
                return Err(Failure::new(
                    Exit::Failed,
                    format!("the node failed to start: see {log}"),
                ));
            }
            if begun.elapsed() >= TIMEOUT {
                let text = format!("the node is still starting: allow UDP between the cluster ports, and see {log}");
                return Err(Failure::new(Exit::TryAgain, text));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(pid)
    }

    fn spawn(&self) -> Result<Child, Failure> {
        let failed = |error| Failure::new(Exit::Failed, format!("cannot start the node: {error}"));
        let (path, program) = (self.log(), std::env::current_exe().map_err(failed)?);
        let log = fs::OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
        let log = log.map_err(|error| cannot_write(&path, &error))?;
        let mut command = Command::new(&program);
        if self.has_user {
            // Like the unit: of root's privileges, only binding to ports below 1024 remains.
            command = Command::new("setpriv");
            command.args(["--reuid", USER, "--regid", USER, "--init-groups", "--no-new-privs"]);
            command.args(["--inh-caps=-all,+net_bind_service", "--ambient-caps=+net_bind_service"]);
            command.arg(&program);
        }
        command.args(["run", "--config"]).arg(&self.config);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        command.process_group(0).spawn().map_err(failed)
    }

    fn log(&self) -> PathBuf {
        match self.data_dir == Path::new(DATA_DIR) {
            true => PathBuf::from("/var/log/everpost.log"),
            false => self.data_dir.with_added_extension("log"),
        }
    }
}

/// Empty if systemd does not run.
fn unit_property(name: &str) -> String {
    output_of("systemctl", &["show", "--value", "--property", name, UNIT]).unwrap_or_default()
}

fn run(command: &mut Command) -> Result<(), Failure> {
    let error = match command.output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::new(Exit::Failed, format!("{command:?} failed: {error}")))
}

const USER: &str = "everpost";
const UNIT: &str = "everpost.service";
/// Longer than the unit's `RestartSec`.
const UNIT_RESTART_DELAY: Duration = Duration::from_secs(7);
