//! Restarts the node by executing the binary on disk in place of the process, so no service manager is needed.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use admin_client::{Exit, Failure};
use async_trait::async_trait;
use cluster::restart::{Installed, Restarter};

use super::Node;

/// The paths that this process was started with.
pub(crate) struct Program {
    path: PathBuf,
    config: PathBuf,
}

impl Program {
    /// Call it early: once an update has replaced the file, the system no longer tells its path.
    pub(crate) fn find(config: &Path) -> Arc<Self> {
        let (path, config) = (called_path(), config.to_owned());
        Arc::new(Self { path, config })
    }

    /// Replaces the process, which keeps its id, arguments and environment. Returns only if that fails.
    pub(crate) fn exec(&self) -> Failure {
        let arguments = std::env::args_os().skip(1);
        let error = std::process::Command::new(&self.path).args(arguments).exec();
        Failure::new(Exit::Failed, format!("cannot restart {}: {error}", self.path.display()))
    }
}

/// The path of this program.
pub(crate) fn called_path() -> PathBuf {
    let called = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    // A path is kept as it was given, since an update may change a symbolic link in it.
    let is_path = called.components().count() > 1 && called.is_file();
    match std::env::current_exe() {
        Ok(running) if !is_path => running,
        _ => called,
    }
}

#[async_trait]
impl Installed for Program {
    async fn preflight(&self) -> Result<String, String> {
        let path = self.path.display().to_string();
        let mut command = tokio::process::Command::new(&self.path);
        command.args(["preflight", "--config"]).arg(&self.config);
        command.stdin(std::process::Stdio::null()).kill_on_drop(true);
        let output = tokio::time::timeout(PREFLIGHT_TIMEOUT, command.output()).await;
        let output = output.map_err(|_| format!("`{path} preflight` timed out"))?;
        let output = output.map_err(|error| format!("cannot execute {path}: {error}"))?;
        let (stdout, stderr) = (
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr),
        );
        let version = stdout
            .lines()
            .find_map(|line| line.strip_prefix("everpost ")?.split(' ').next());
        match (output.status.code(), version) {
            (Some(0), Some(version)) => Ok(version.to_owned()),
            (Some(2), _) => Err(format!("{path} is too old and cannot read this node's data")),
            _ => {
                let words: Vec<&str> = stderr.split_whitespace().take(200).collect();
                Err(format!(
                    "`{path} preflight` failed ({}): {}",
                    output.status,
                    words.join(" ")
                ))
            }
        }
    }
}

impl Node {
    /// Lets administrators restart this node, on any member.
    pub(crate) fn offer_restart(&self, program: Arc<Program>) -> Arc<Restarter> {
        let register = || Restarter::register(&self.cluster, program);
        Arc::clone(self.backend.restarter.get_or_init(register))
    }
}

const PREFLIGHT_TIMEOUT: Duration = Duration::from_secs(30);
