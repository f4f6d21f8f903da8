//! `everpost uplink add` and `uplink remove`: they edit the configuration file and restart the node.

mod detect;
mod draft;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin_api::restart::Restart;
use admin_api::{Status, endpoints};
use admin_client::{Client, Exit, Failure, output};
use ctl::cli::{Consent, LocalUplink};
use tokio::time::{Instant, sleep};

pub(super) use self::detect::add_all;
pub(super) use self::draft::Draft;
use super::service::Service;
use super::{CONFIG, POLL_INTERVAL, TIMEOUT, cannot_write, file};

pub(crate) async fn run(
    command: LocalUplink,
    dir: Option<PathBuf>,
    config: Option<PathBuf>,
    json: bool,
) -> Result<(), Failure> {
    let path = file::absolute(config.as_deref(), CONFIG)?;
    let no_file = || {
        Failure::new(
            Exit::Usage,
            "this command needs the node's configuration file: add --config FILE",
        )
    };
    if config.is_none() && matches!(path.try_exists(), Ok(false)) {
        return Err(no_file());
    }
    let mut draft = Draft::read(&path)?;
    if config.is_none()
        && dir.is_some_and(|dir| fs::canonicalize(dir).ok() != fs::canonicalize(&draft.config.data_dir).ok())
    {
        return Err(no_file());
    }
    let before = draft.config.uplinks.clone();
    let (dry_run, options) = match command {
        LocalUplink::Add {
            uplink,
            dry_run,
            restart,
        } => {
            if before.is_empty() && uplink.advertised.is_none() && !restart.force {
                check_sites_stay_connected(&Client::of_node(&draft.config.data_dir)).await?;
            }
            add_all(&mut draft, &[*uplink]).await?;
            (dry_run, restart)
        }
        LocalUplink::Remove { name, consent, restart } => {
            remove(&mut draft, &path, &name, consent)?;
            (consent.dry_run, restart)
        }
    };
    let uplinks = &draft.config.uplinks;
    let is_changed = *uplinks != before;
    let mut is_restarted = false;
    if !dry_run {
        if is_changed {
            file::write(&path, &draft.text).map_err(|error| cannot_write(&path, &error))?;
        }
        let mut service = Service::choose(&path, &draft.config);
        service.update_unit()?;
        let client = Client::of_node(&draft.config.data_dir);
        if !options.no_restart
            && let Ok(status) = client.call(endpoints::STATUS).await
            && (is_changed || options.force || !is_in_effect(&client, status.node, uplinks).await)
        {
            restart(&mut service, &client, &status, options.force)
                .await
                .map_err(|failure| {
                    let text = format!(
                        "{} is saved, and takes effect when you restart the node: {failure}",
                        path.display()
                    );
                    Failure::new(failure.exit, text)
                })?;
            is_restarted = true;
        }
    }
    if json {
        return output::json(
            &serde_json::json!({ "config": path.to_string_lossy(), "uplinks": uplinks, "restarted": is_restarted }),
        );
    }
    for uplink in uplinks.iter().filter(|uplink| !before.contains(uplink)) {
        output::line(&format!("\n{}", draft::render(uplink)));
    }
    let outcome = match (is_changed, dry_run, is_restarted) {
        (false, _, false) => "already has this uplink.",
        (_, true, _) => "was not changed: this is a dry run.",
        (_, _, true) => "is saved and in effect. `everpost uplink list` shows the state of each line.",
        (_, _, false) => "is saved, and takes effect at the node's next start.",
    };
    output::line(&format!("{} {outcome}", path.display()));
    Ok(())
}

/// A site with uplinks is no longer reached at its nodes' cluster addresses, such as those of a VPN.
async fn check_sites_stay_connected(client: &Client) -> Result<(), Failure> {
    let nodes = client.call(endpoints::UPLINKS).await.unwrap_or_default();
    let has_sites = nodes
        .first()
        .is_some_and(|first| nodes.iter().any(|node| node.site != first.site));
    if !has_sites || nodes.iter().any(|node| !node.uplinks.is_empty()) {
        return Ok(());
    }
    let text = "other sites reach a site that has uplinks only through those, so this could cut it off: first add a \
        line with --advertised HOST:PORT, or use --force if this site can dial the others over the Internet";
    Err(Failure::new(Exit::NotAllowed, text))
}

fn remove(draft: &mut Draft, path: &Path, name: &str, consent: Consent) -> Result<(), Failure> {
    let Some(index) = draft.config.uplinks.iter().position(|uplink| uplink.name == name) else {
        let text = format!(
            "{} has no uplink {name:?}: run this on the machine that has the line",
            path.display()
        );
        return Err(Failure::new(Exit::NoSuchObject, text));
    };
    draft.set(index, None)?;
    let rest = Vec::from_iter(draft.config.uplinks.iter().map(|uplink| uplink.name.as_str())).join(", ");
    let rest = if rest.is_empty() { "the default route" } else { &rest };
    output::note(&format!("Without uplink {name}, this node uses only {rest}."));
    output::confirm(consent.dry_run || consent.yes, name, "nothing was removed")
}

/// Whether the running node has these uplinks, so that a repeated command need not restart it.
async fn is_in_effect(client: &Client, node: u64, uplinks: &[config::Uplink]) -> bool {
    let all = client.call(endpoints::UPLINKS).await.unwrap_or_default();
    let own = all.iter().filter(|of| of.node == node).flat_map(|of| &of.uplinks);
    own.map(|uplink| &uplink.name)
        .eq(uplinks.iter().map(|uplink| &uplink.name))
}

/// Restarts the node, and returns when it serves again.
async fn restart(service: &mut Service, client: &Client, status: &Status, force: bool) -> Result<(), Failure> {
    let node = status.node;
    let process = super::retry(client, || endpoints::NODE_PROCESS.at(&node), &()).await?;
    if let Some(problem) = process.problem {
        return Err(Failure::new(Exit::Configuration, problem));
    }
    let request = Restart { boot: process.boot };
    let pid = service.process().await;
    let to_replace = pid.filter(|pid| force || service.lacks_capability(*pid));
    output::note("restarting the node");
    let begun = Instant::now();
    loop {
        let attempt = match to_replace {
            Some(_) if force => Ok(()),
            Some(_) => check_others(client, status).await,
            None => client.send(endpoints::RESTART_NODE.at(&node), &request).await.map(drop),
        };
        match attempt {
            Ok(()) => break,
            // It stopped before it answered.
            Err(failure) if failure.exit == Exit::Unreachable && to_replace.is_none() => break,
            Err(_) if begun.elapsed() < PEER_TIMEOUT => sleep(POLL_INTERVAL).await,
            Err(failure) => {
                let advice = if pid.is_some() {
                    "; `uplink add --force` does not wait for other nodes"
                } else {
                    ""
                };
                return Err(Failure::new(Exit::TryAgain, format!("{failure}{advice}")));
            }
        }
    }
    if let Some(pid) = to_replace {
        service.restart(pid, client).await?;
    }
    while begun.elapsed() < TIMEOUT {
        sleep(POLL_INTERVAL).await;
        let process = client.call(endpoints::NODE_PROCESS.at(&node)).await;
        if process.is_ok_and(|process| process.boot != request.boot) {
            return Ok(());
        }
    }
    Err(Failure::new(Exit::TryAgain, "it has not come back: see its log"))
}

/// Fails unless all other nodes are serving.
async fn check_others(client: &Client, status: &Status) -> Result<(), Failure> {
    let others = status.nodes.iter().filter(|other| other.node != status.node);
    let calls = others.map(|other| client.call(endpoints::NODE_PROCESS.at(&other.node)));
    futures_util::future::try_join_all(calls).await.map(drop)
}

/// How long to wait for another node that may be restarting.
const PEER_TIMEOUT: Duration = Duration::from_secs(20);
