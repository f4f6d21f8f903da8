//! Starting and stopping a single node on a simulated disk.

mod damage;
mod health;

use std::time::Duration;

use blobstore::{Manifest, ManifestLine};
use cluster::environment::Tuning;
use cluster::maintenance::manifests::last_mark;
use config::{Listen, Log, PasswordHash, PlainLogin, Relay};
use core_types::{Disk, OpenMode};
use egress::relay_client;
use platform::{CallClass, Effect as Fault, FaultRule, FaultyDisk, InlinePool, SystemClock, SystemEntropy, TokioPool};
use state::MemoryEngine;
use state::manifest;
use tokio::time::timeout;

use super::*;
use crate::commands::JoiningNode;
use crate::system::SystemNetwork;

#[test]
fn authorities_that_cannot_be_used_are_named() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ca.pem");
    let text = format!("data_dir = \"/x\"\n[listen]\n[relay]\nca = \"{}\"\n", path.display());
    let config: Config = toml::from_str(&text).unwrap();
    let told = || match relay_client(&config, &SystemNetwork, Arc::new(SystemEntropy)) {
        Ok(_) => "fine".to_owned(),
        Err(error) => error.to_string(),
    };
    assert!(told().contains("relay.ca") && told().contains("ca.pem"), "{}", told());
    std::fs::write(&path, "no certificate").unwrap();
    assert!(told().contains("no certificate in the file"), "{}", told());
    let made = rcgen::generate_simple_self_signed(vec!["ca.example".to_owned()]).unwrap();
    std::fs::write(&path, made.cert.pem()).unwrap();
    assert_eq!(told(), "fine");
}

async fn open(disk: &FaultyDisk) -> Manifest {
    Manifest::open(Arc::new(disk.clone()), Arc::new(InlinePool))
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_stop_leaves_whole_manifests_that_the_next_start_goes_on_with() {
    let disk = FaultyDisk::new();
    let engine = Arc::new(MemoryEngine::default());
    let mut lines_before = Vec::new();
    for life in 0..2 {
        let environment = environment(&disk, &engine);
        let config = alone();
        if life == 0 {
            found(&disk);
        }
        let node = Node::start_on(config, environment).await.unwrap();
        let replicas = node.groups().list();
        assert_eq!(replicas.len(), 2);
        // A start returns before the first entries are applied.
        let has_begun = async {
            while !replicas.iter().all(|replica| replica.status().applied.is_some()) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(TIMEOUT, has_begun).await.unwrap();
        node.stop().await;
        let manifest = open(&disk).await;
        for replica in replicas {
            let (group, applied) = (replica.group(), replica.status().applied);
            assert!(applied.is_some());
            let marked = last_mark(&manifest, group, replica.incarnation()).await.unwrap();
            assert_eq!(marked, applied, "life {life}, group {group}");
            let lines = manifest.last_lines(group).await.unwrap();
            if life == 0 {
                lines_before.push(lines);
            } else {
                let new = lines.strip_prefix(lines_before.remove(0).as_slice()).unwrap();
                assert!(!new.contains(&ManifestLine::Good(manifest::resync())), "{new:?}");
            }
        }
    }
}

/// Not the log's, and not that of mail: whatever cannot be synced stops the node, also while it is still starting.
#[tokio::test(flavor = "multi_thread")]
async fn any_sync_that_fails_stops_the_node() {
    let disk = FaultyDisk::new();
    let engine = Arc::new(MemoryEngine::default());
    found(&disk);
    let node = Node::start_on(alone(), environment(&disk, &engine)).await.unwrap();
    disk.add_rule(
        FaultRule::always(Fault::Eio)
            .under("manifest")
            .on(&[CallClass::Sync])
            .times(1),
    );
    let reason = timeout(TIMEOUT, node.failed()).await.unwrap();
    assert!(
        reason.contains("manifest") && reason.contains("sync failed"),
        "{reason}"
    );
    drop(node);
    // A directory that waits to be repaired from nodes that are not there.
    let (disk, engine) = (FaultyDisk::new(), Arc::new(MemoryEngine::default()));
    found(&disk);
    Node::start_on(alone(), environment(&disk, &engine))
        .await
        .unwrap()
        .stop()
        .await;
    disk.create_dir_all("snapshots").unwrap();
    let mark = disk.open("snapshots/0-1.repair", OpenMode::CreateOrOpen).unwrap();
    mark.write_at(0, b"test").unwrap();
    disk.add_rule(
        FaultRule::always(Fault::Eio)
            .under("snapshots/")
            .on(&[CallClass::Sync])
            .times(1),
    );
    let started = timeout(TIMEOUT, Node::start_on(alone(), environment(&disk, &engine))).await;
    let error = started.unwrap().err().unwrap().to_string();
    assert!(error.contains("sync failed"), "{error}");
}

/// Guards against a hang.
const TIMEOUT: Duration = Duration::from_secs(60);

fn environment(disk: &FaultyDisk, engine: &Arc<MemoryEngine>) -> Environment {
    Environment {
        disk: Arc::new(disk.clone()),
        pool: Arc::new(TokioPool::new(tokio::runtime::Handle::current())),
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy),
        engine: Arc::clone(engine) as Arc<_>,
        network: Arc::new(SystemNetwork),
        tuning: Tuning::default(),
    }
}

fn found(disk: &FaultyDisk) {
    let newborn = JoiningNode {
        disk,
        clock: Arc::new(SystemClock),
        entropy: &SystemEntropy,
        address: "127.0.0.1:1".to_owned(),
    };
    newborn.bootstrap_cluster("node-1", "site-1", 1).unwrap();
}

/// A node without anybody to talk to.
fn alone() -> Config {
    Config {
        data_dir: "/nowhere".into(),
        hostname: "node-1.example.test".to_owned(),
        roles: vec![Role::Store],
        failure_domain: None,
        listen: Listen {
            cluster: Some(([127, 0, 0, 1], 0).into()),
            ..Listen::default()
        },
        tls: None,
        plain_login: PlainLogin::default(),
        log: Log::default(),
        cache_mib: config::CACHE_MIB_DEFAULT,
        request_memory_mib: None,
        index_cache_mib: Some(1),
        index_engine: config::IndexEngine::default(),
        search_index: true,
        encryption_key_file: None,
        bootstrap: config::Bootstrap::default(),
        password: PasswordHash {
            memory_kib: 8,
            passes: 1,
        },
        relay: Relay::default(),
        uplinks: Vec::new(),
    }
}
