//! `everpost edge setup` and `everpost edge run`: an edge's file, sockets and service.

use std::fmt::Display;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use admin_api::edges::DEFAULT_PORT;
use admin_client::{Exit, Failure, output};
use cluster::environment::Network;
use cluster::files;
use ctl::cli::LocalEdge;
use edge::{SERVICES, Server, Sockets, State};
use listener::Stopper;
use platform::{LockError, RealDisk, SystemEntropy};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

use crate::owner::{self, Owner};
use crate::system::SystemNetwork;
use crate::{commands, notify, setup};

/// The contents of [`FILE`].
#[derive(Serialize, Deserialize)]
struct Stored {
    listen: Option<SocketAddr>,
    state: State,
}

/// The state directory, if the process was started as an edge in the way of its unit or of `edge setup`.
///
/// Such a process skips the parser of the whole command line, whose code and data would stay resident for its lifetime.
pub(super) fn directory_to_serve() -> Option<PathBuf> {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    let words = arguments.iter().map(|argument| argument.to_str());
    let has_variable = PARSER_VARIABLES.iter().any(|name| std::env::var_os(name).is_some());
    match words.collect::<Option<Vec<_>>>()?.as_slice() {
        _ if has_variable => None,
        ["edge", "run"] => Some(DEFAULT_DIR.into()),
        ["edge", "run", "--dir", dir] if dir.starts_with('/') => Some(dir.into()),
        _ => None,
    }
}

/// The environment variables that change where a command acts.
const PARSER_VARIABLES: [&str; 2] = ["EVERPOST_DIR", "EVERPOST_URL"];

pub(super) async fn run(command: LocalEdge, dir: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let dir = dir.unwrap_or_else(|| DEFAULT_DIR.into());
    match command {
        LocalEdge::Setup { listen, no_start } => set_up(&dir, listen, no_start, json).await,
        LocalEdge::Run => serve(&dir).await,
    }
}

async fn set_up(dir: &Path, listen: Option<SocketAddr>, no_start: bool, json: bool) -> Result<(), Failure> {
    if dir.join(files::IDENTITY).exists() {
        let text = format!("{} belongs to a node: set an edge up on another machine", dir.display());
        return Err(Failure::new(Exit::NotAllowed, text));
    }
    if listen.is_some_and(|it| it.port() == 0 || SERVICES.iter().any(|(_, port)| *port == it.port())) {
        let text = format!("--listen needs a port of its own for nodes, such as {DEFAULT_PORT}");
        return Err(Failure::new(Exit::Usage, text));
    }
    let owner = Owner::of_existing(dir, FILE);
    let (opened, old) = (RealDisk::open(dir), read(dir)?);
    let is_running = matches!(opened, Err(LockError::InUse(_)));
    let stored = match old {
        Some(old) if listen.is_none() || listen == old.listen => {
            drop(opened);
            old
        }
        _ if is_running => {
            return Err(Failure::new(
                Exit::NotAllowed,
                "stop the edge before you change its setup",
            ));
        }
        old => {
            let state = old.map_or_else(|| State::generate(&SystemEntropy), |old| old.state);
            let stored = Stored { listen, state };
            write(&opened.map_err(failed)?, &stored).map_err(failed)?;
            stored
        }
    };
    if let Some(owner) = owner {
        owner.hand_over();
    }
    let pid = match is_running || no_start {
        true => None,
        false => start(dir, stored.listen).await?,
    };
    let code = stored.state.code().map(|code| code.to_string());
    if json {
        return output::json(&serde_json::json!({ "code": code, "pid": pid }));
    }
    let Some(code) = code else {
        let file = dir.join(FILE);
        let text = "This edge is paired. To pair it again without its cluster's `edge remove`, stop it and delete";
        output::line(&format!("{text} {}", file.display()));
        return Ok(());
    };
    let port = stored
        .listen
        .map(|it| format!(" --port {}", it.port()))
        .unwrap_or_default();
    output::line("To pair this edge, run this on any node, with this machine's public address and DNS name:\n");
    output::line(&format!(
        "    everpost edge add NAME ADDRESS --hostname HOSTNAME{port} --code {code}"
    ));
    Ok(())
}

/// Starts the unit, or else a background process, whose id it returns.
async fn start(dir: &Path, listen: Option<SocketAddr>) -> Result<Option<u32>, Failure> {
    // A port that is in use is reported here, and not only in the log.
    drop(bind(listen).await?);
    let is_standard = dir == Path::new(DEFAULT_DIR) && rustix::process::geteuid().is_root();
    let unit = || setup::output_of("systemctl", &["show", "--value", "--property", "LoadState", UNIT]);
    let has_user = is_standard && setup::output_of("chown", &["-Rh", "everpost:", DEFAULT_DIR]).is_some();
    if is_standard && unit().as_deref() == Some("loaded") {
        if !has_user {
            return Err(failed(
                "the unit's user is missing: run `useradd --system --user-group everpost`",
            ));
        }
        let started = setup::output_of("systemctl", &["enable", "--now", UNIT]).map(|_| None);
        return started.ok_or_else(|| failed(format!("the edge failed to start: see `journalctl -u {UNIT}`")));
    }
    let (program, path) = (
        std::env::current_exe().map_err(failed)?,
        dir.with_added_extension("log"),
    );
    let log = fs::File::create(&path).map_err(|error| failed(format!("cannot write {}: {error}", path.display())))?;
    let mut command = Command::new(&program);
    if has_user {
        command = Command::new("setpriv");
        command.args([
            "--reuid=everpost",
            "--regid=everpost",
            "--init-groups",
            "--no-new-privs",
        ]);
        command.args(["--inh-caps=-all,+net_bind_service", "--ambient-caps=+net_bind_service"]);
        command.arg(&program);
    }
    command.args(["edge", "run", "--dir"]).arg(dir).process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    let mut child = command.spawn().map_err(failed)?;
    tokio::time::sleep(START_TIME).await;
    let (pid, path) = (child.id(), path.display());
    if !matches!(child.try_wait(), Ok(None)) {
        return Err(failed(format!("the edge failed to start: see {path}")));
    }
    output::note(&format!(
        "no systemd unit: the edge runs in the background (pid {pid}) until a reboot; log: {path}"
    ));
    Ok(Some(pid))
}

pub(super) async fn serve(dir: &Path) -> Result<(), Failure> {
    let Some(Stored { listen, state }) = read(dir)? else {
        let text = format!("{} holds no edge: run `everpost edge setup`", dir.display());
        return Err(Failure::new(Exit::Configuration, text));
    };
    owner::switch(dir, FILE, &[owner::NET_BIND_SERVICE])?;
    let disk = RealDisk::open(dir).map_err(failed)?;
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    commands::raise_open_files();
    let sockets = bind(listen).await?;
    let outbound = match listen.map(|it| it.ip()).filter(|ip| !ip.is_unspecified()) {
        Some(source) => SystemNetwork.uplink_outbound(source, None),
        None => SystemNetwork.outbound(),
    };
    let is_paired = state.code().is_none();
    let store = move |state: &State| {
        write(
            &disk,
            &Stored {
                listen,
                state: state.clone(),
            },
        )
    };
    let server = Server::open(state, Box::new(store), outbound, Arc::new(SystemEntropy)).map_err(failed)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    let (stopper, shutdown) = Stopper::new();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
        stopper.stop();
    });
    tracing::info!(is_paired, "serving as an edge");
    notify::notify("READY=1");
    server.run(sockets, shutdown).await.map_err(failed)
}

async fn bind(listen: Option<SocketAddr>) -> Result<Sockets, Failure> {
    let address = listen.unwrap_or_else(|| match UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)) {
        Ok(_) => (Ipv6Addr::UNSPECIFIED, DEFAULT_PORT).into(),
        Err(_) => (Ipv4Addr::UNSPECIFIED, DEFAULT_PORT).into(),
    });
    let unbound = |address: SocketAddr, error: io::Error| {
        let remedy = match error.kind() {
            io::ErrorKind::AddrInUse => "stop the program that uses the port (`ss -ltunp`)",
            io::ErrorKind::PermissionDenied => "run as root, or grant CAP_NET_BIND_SERVICE",
            _ => "choose an address of this machine with `everpost edge setup --listen`",
        };
        failed(format!("cannot listen on {address}: {error}; {remedy}"))
    };
    let mut services = Vec::new();
    for (_, port) in SERVICES {
        let address = SocketAddr::new(address.ip(), port);
        let listener = SystemNetwork.listen(address).await;
        services.push((port, listener.map_err(|error| unbound(address, error))?));
    }
    let tcp = SystemNetwork.listen(address).await;
    Ok(Sockets {
        udp: UdpSocket::bind(address).map_err(|error| unbound(address, error))?,
        tcp: tcp.map_err(|error| unbound(address, error))?,
        services,
    })
}

fn read(dir: &Path) -> Result<Option<Stored>, Failure> {
    let path = dir.join(FILE);
    let problem = match fs::read(&path).map(|bytes| serde_json::from_slice(&bytes)) {
        Ok(Ok(stored)) => return Ok(Some(stored)),
        Ok(Err(error)) => format!("{error}; delete the file, and set up and pair the edge again"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => error.to_string(),
    };
    Err(Failure::new(
        Exit::Configuration,
        format!("cannot read {}: {problem}", path.display()),
    ))
}

fn write(disk: &RealDisk, stored: &Stored) -> io::Result<()> {
    files::write(disk, FILE, &serde_json::to_vec(stored)?).map_err(io::Error::other)
}

fn failed(error: impl Display) -> Failure {
    Failure::new(Exit::Failed, error.to_string())
}

const DEFAULT_DIR: &str = "/var/lib/everpost-edge";
const FILE: &str = "edge.json";
const UNIT: &str = "everpost-edge.service";
const START_TIME: Duration = Duration::from_secs(1);
