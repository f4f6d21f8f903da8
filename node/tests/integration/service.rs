//! The binary under a service manager: notifications, signals and file modes.

use std::fs;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::{Pid, Signal, kill_process};

struct Service {
    process: Child,
    manager: UnixDatagram,
}

impl Service {
    /// Runs the first node of a new cluster in `directory/data`.
    fn start(directory: &Path, manager: UnixDatagram, socket: &str, prepare: impl FnOnce(&Path)) -> Self {
        let (data, path) = (directory.join("data"), directory.join("everpost.toml"));
        let config = format!("data_dir = {data:?}\nroles = [\"store\"]\n[listen]\ncluster = \"127.0.0.1:0\"\n");
        fs::write(&path, config).unwrap();
        let config = node::commands::load_config(&path).unwrap();
        node::commands::cluster_init(&config, "node-1", "site-1", 1).unwrap();
        prepare(&data);
        manager.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_everpost"));
        command.args(["run", "--config"]).arg(path).env("NOTIFY_SOCKET", socket);
        let process = command.spawn().unwrap();
        Self { process, manager }
    }

    fn expect(&self, prefix: &str) {
        let mut buffer = [0; 256];
        let length = self.manager.recv(&mut buffer).unwrap();
        let state = String::from_utf8_lossy(&buffer[..length]);
        assert!(state.starts_with(prefix), "{state}");
    }

    fn stop(mut self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
        self.expect("STOPPING=1\n");
        assert_eq!(self.process.wait().unwrap().code(), Some(0));
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn a_ready_node_answers_and_its_data_directory_is_private() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("notify");
    let manager = UnixDatagram::bind(&socket).unwrap();
    let service = Service::start(directory.path(), manager, socket.to_str().unwrap(), |data| {
        fs::set_permissions(data, fs::Permissions::from_mode(0o755)).unwrap();
    });
    service.expect("STATUS=Starting");
    service.expect("READY=1\n");
    let data = directory.path().join("data");
    assert!(data.join("admin.sock").exists());
    assert_eq!(fs::metadata(data).unwrap().permissions().mode() & 0o777, 0o700);
    service.stop();
}

#[test]
fn sigterm_ends_a_start_that_waits() {
    let directory = tempfile::tempdir().unwrap();
    let name = directory.path().to_str().unwrap();
    let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name).unwrap()).unwrap();
    let service = Service::start(directory.path(), manager, &format!("@{name}"), |data| {
        // Opening the index waits for a writer to this pipe.
        fs::create_dir(data.join("index")).unwrap();
        mknodat(CWD, data.join("index/conf"), FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
    });
    service.expect("STATUS=Starting");
    service.stop();
}
