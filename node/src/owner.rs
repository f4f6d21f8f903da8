//! The user who owns a data directory.
//!
//! A file that root creates there is closed to that user, and keeps the service from starting. So a command of root
//! continues as the owner, or hands its files over at its end.

use std::collections::VecDeque;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use admin_client::{Exit, Failure, output};
use cluster::files::{FORMAT, IDENTITY, PLACES, SEAL_KEYS, SEED};
use config::Config;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::geteuid;

use crate::admin_listeners::name_of_user;
use crate::setup::output_of;
use crate::start::restart::called_path;

/// A user other than root, to whom a directory belongs.
pub(crate) struct Owner {
    dir: PathBuf,
    uid: u32,
}

/// A capability of capabilities(7): its name for setpriv(1), and its number.
#[derive(Clone, Copy)]
pub(crate) struct Capability(&'static str, u32);

/// A file that this process may not read and write.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unusable {
    /// The file and the remedy.
    pub(crate) message: String,
    /// Whether the node needs the file. If not, somebody may just have left it there.
    pub(crate) is_needed: bool,
}

impl Owner {
    /// The owner of the file `marker` in `dir`, or else of `dir`. `None` if that is root, or the caller is not.
    ///
    /// The file decides because an image creates the directory for its own user, whoever runs the node in it later.
    pub(crate) fn of(dir: &Path, marker: &str) -> Option<Self> {
        if !geteuid().is_root() {
            return None;
        }

        let metadata = fs::metadata(dir.join(marker)).or_else(|_| fs::metadata(dir)).ok()?;
        let (dir, uid) = (dir.to_owned(), metadata.uid());
        (uid != 0).then_some(Self { dir, uid })
    }

    /// As [`Self::of`], but `None` without the file.
    pub(crate) fn of_existing(dir: &Path, marker: &str) -> Option<Self> {
        Self::of(dir, marker).filter(|_| dir.join(marker).exists())
    }

    /// Replaces the process with the same command as this user. Returns only if that fails.
    pub(crate) fn exec(&self, capabilities: &[Capability]) -> Failure {
        let (dir, name) = (self.dir.display(), name_of_user(self.uid));
        let refusal = |cause: &str| {
            let text = format!(
                "{dir} belongs to the user {name}, who could not use root's files there, and {cause}: run the command \
                 as {name}, or give the directory to root with `chown -R root {dir}`"
            );
            Failure::new(Exit::Configuration, text)
        };
        if !SETUID.is_held() || !SETGID.is_held() {
            return refusal("this process may not change its user");
        }

        let mut command = Command::new("setpriv");
        command.arg(format!("--reuid={}", self.uid));
        match self.group() {
            Some(gid) => command.arg(format!("--regid={gid}")).arg("--init-groups"),
            None => command.arg(format!("--regid={}", self.uid)).arg("--clear-groups"),
        };

        // Even root lacks some of them in a container.
        let held = capabilities.iter().filter(|capability| capability.is_held());
        let kept = String::from_iter(held.map(|capability| format!(",+{}", capability.0)));
        command.arg(format!("--inh-caps=-all{kept}"));
        command.arg(format!("--ambient-caps=-all{kept}"));
        command.args(["--no-new-privs", "--"]).arg(called_path());

        output::note(&format!("continuing as the user {name}, who owns {dir}"));
        let error = command.args(std::env::args_os().skip(1)).exec();
        refusal(&format!("setpriv cannot be run ({error})"))
    }

    /// Gives root's files in the directory to this user, after a command that needs root's rights elsewhere.
    pub(crate) fn hand_over(&self) {
        let owner = format!("{}:{}", self.uid, self.group().unwrap_or_else(|| self.uid.to_string()));

        // The final `.` follows a directory that is a symbolic link. No link inside it is followed.
        let mut command = Command::new("chown");
        command.args(["-Rh", "--from=0", &owner, "--"]).arg(self.dir.join("."));

        if !command.output().is_ok_and(|done| done.status.success()) {
            let (dir, name) = (self.dir.display(), name_of_user(self.uid));
            output::note(&format!(
                "warning: {dir} may have files of root now: run `chown -R {name} {dir}` before it is used again"
            ));
        }
    }

    /// The number of the user's primary group. `None` if the system does not know the user.
    fn group(&self) -> Option<String> {
        output_of("id", &["-g", &self.uid.to_string()])
    }
}

impl Capability {
    /// Whether this process has it, and can pass it on (proc(5)).
    fn is_held(self) -> bool {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        ["CapEff:", "CapBnd:"].into_iter().all(|set| {
            let text = status.lines().find_map(|line| line.strip_prefix(set));
            let bits = text.and_then(|text| u64::from_str_radix(text.trim(), 16).ok());
            bits.is_some_and(|bits| bits & (1 << self.1) != 0)
        })
    }
}

/// Continues a command of root as the owner of `dir`, which [`Owner::of`] finds. Returns if nothing has to change.
pub(crate) fn switch(dir: &Path, marker: &str, capabilities: &[Capability]) -> Result<(), Failure> {
    Owner::of(dir, marker).map_or(Ok(()), |owner| Err(owner.exec(capabilities)))
}

/// [`switch`] for a node, which keeps the capabilities that its configuration needs.
pub(crate) fn switch_for_node(config: &Config) -> Result<(), Failure> {
    let is_floating = !config.floating_addresses().is_empty();
    let mut capabilities = vec![NET_BIND_SERVICE];
    if is_floating || !config.uplinks.is_empty() {
        capabilities.push(NET_ADMIN);
    }
    if is_floating {
        capabilities.push(NET_RAW);
    }
    switch(&config.data_dir, IDENTITY, &capabilities)?;

    if let Some(owner) = Owner::of(&config.data_dir, ".") {
        let (dir, name) = (owner.dir.display(), name_of_user(owner.uid));
        output::note(&format!(
            "warning: {dir} belongs to the user {name}, but the node in it belongs to root: if the service runs as \
             {name}, run `chown -R {name} {dir}`"
        ));
    }
    Ok(())
}

/// Finds a file in a data directory that this process cannot use, by preference one that the node needs.
pub(crate) fn unusable_file(data_dir: &Path) -> Option<Unusable> {
    let is_denied = |path: &Path, rights: Access| access(path, rights) == Err(Errno::ACCESS);
    let (path, is_needed) = find_denied(data_dir, is_denied)?;

    let (path, dir) = (path.display(), data_dir.display());
    let name = name_of_user(geteuid().as_raw());
    let message = format!(
        "the user {name} cannot read and write {path}: as root, give the data directory to that user with \
         `chown -R {name} {dir}/`"
    );
    Some(Unusable { message, is_needed })
}

/// Adds the file and the remedy to the error of a start that was denied access.
pub(crate) fn explain(mut failure: Failure, data_dir: &Path) -> Failure {
    let lacks_remedy = failure.message.contains("Permission denied") && !failure.message.contains("chown");
    if lacks_remedy && let Some(unusable) = unusable_file(data_dir) {
        failure.message = format!("{}; {}", failure.message, unusable.message);
    }
    failure
}

/// The path, and whether the node needs it. Searches breadth first, so that the limit leaves out only message files.
fn find_denied(data_dir: &Path, is_denied: impl Fn(&Path, Access) -> bool) -> Option<(PathBuf, bool)> {
    let file_rights = Access::READ_OK | Access::WRITE_OK;
    let folder_rights = file_rights | Access::EXEC_OK;
    if is_denied(data_dir, folder_rights) {
        return Some((data_dir.to_owned(), true));
    }

    let mut folders = VecDeque::from([(data_dir.to_owned(), false)]);
    let (mut other, mut entries_left) = (None, ENTRIES_MAX);
    while let Some((folder, is_folder_needed)) = folders.pop_front() {
        let is_top = folder == data_dir;
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten().take(entries_left) {
            entries_left -= 1;
            let Ok(kind) = entry.file_type() else { continue };
            let (path, name) = (entry.path(), entry.file_name());
            if name == "lost+found" || !(kind.is_dir() || kind.is_file()) {
                continue;
            }

            let is_needed = is_folder_needed || (is_top && NEEDED.iter().any(|needed| name == *needed));
            let rights = if kind.is_dir() { folder_rights } else { file_rights };
            if is_denied(&path, rights) {
                if is_needed {
                    return Some((path, true));
                }
                other.get_or_insert((path, false));
            } else if kind.is_dir() {
                folders.push_back((path, is_needed));
            }
        }
    }
    other
}

/// For ports below 1024.
pub(crate) const NET_BIND_SERVICE: Capability = Capability("net_bind_service", 10);
const NET_ADMIN: Capability = Capability("net_admin", 12);
const NET_RAW: Capability = Capability("net_raw", 13);
const SETGID: Capability = Capability("setgid", 6);
const SETUID: Capability = Capability("setuid", 7);

/// The entries of a data directory without which a node does not start or store mail.
const NEEDED: [&str; 13] = [
    IDENTITY, FORMAT, SEED, PLACES, SEAL_KEYS, "lock", "log", "index", "blobs", "manifest", "tmp", "mail.pem",
    "mail.key",
];
/// How many entries a search looks at. A running node waits 30 seconds for `preflight`, whatever its disk.
const ENTRIES_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_needed_file_is_named_before_a_stray_one() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path();
        for folder in ["tmp/blobs", "lost+found", "old/log"] {
            fs::create_dir_all(dir.join(folder)).unwrap();
        }
        fs::write(dir.join("notes"), "").unwrap();
        let find = |denied: &[&str]| find_denied(dir, |path, _| denied.iter().any(|name| dir.join(name) == path));

        assert_eq!(find(&["lost+found"]), None);
        assert_eq!(find(&["notes"]), Some((dir.join("notes"), false)));
        assert_eq!(find(&["old/log"]), Some((dir.join("old/log"), false)));
        assert_eq!(find(&["notes", "tmp/blobs"]), Some((dir.join("tmp/blobs"), true)));
        assert_eq!(find(&[""]), Some((dir.to_owned(), true)));
    }
}
