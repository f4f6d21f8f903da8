//! Starts a node's components in order, and stops them in reverse.

mod account_cleanup;
mod acme;
mod auditing;
mod backups;
mod collectors;
mod filter;
mod floating;
mod following;
mod hold;
mod jmap;
mod ldap;
mod masquerade;
mod migration;
mod pages;
mod purge;
mod reporting;
mod resources;
pub(crate) mod restart;
mod scanners;
mod screening;
mod search;
mod sharing;
mod sieve;
mod storage;
mod time_zones;
mod training;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use cluster::environment::Environment;
use cluster::{Cluster, ShutdownGuard, StartError, leads, maintenance};
use config::{Config, Role};
use core_types::{BlockingPool, BoxFuture};
use egress::Egress;
use mailstore::MailStore;
use management::Backend;
use raft::Groups;
use raft::survivor::GroupRouter;
use tokio::task::JoinSet;
use trace::Recorder;
use transport::ServiceId;

use crate::certificate::{self, Certificate};
use crate::{admin_listeners, listen, system, tls};

/// A running node. Dropping it without [`Node::stop`] acts like killing its process.
pub struct Node {
    cluster: Arc<Cluster>,
    backend: Arc<Backend>,
    pub(crate) certificate: Arc<Certificate>,
    floating: Arc<vip::Trouble>,
    routing: Arc<routing::Problems>,
    masquerade: Arc<masquerade::Detector>,
    pool: Arc<dyn BlockingPool>,
    groupware: groupware::Groupware,
    files: files::Files,
    /// The certificates of the listeners for clients, once those are open.
    tls: Option<Arc<listener::ServerTls>>,
    /// The users' web sessions. A simulated node has none, and serves neither pages nor JMAP.
    login: Option<login::Login>,
    guard: ShutdownGuard,
    listeners: JoinSet<()>,
    /// The queue's worker and the tunnels, which end by themselves.
    queue: JoinSet<()>,
    /// They end first, since a listener that closes is no failure.
    probes: JoinSet<()>,
    tasks: JoinSet<()>,
}

impl Node {
    /// The control plane.
    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.cluster)
    }

    /// Sends the process's outbound connections through this node's uplinks.
    pub(crate) fn install_dialer(&self) {
        crate::dialer::install_for_node(&self.cluster);
    }

    /// Starts a node on this computer, with its admin socket and metrics, and returns when it takes connections. Needs a
    /// multi-threaded tokio runtime.
    ///
    /// # Errors
    /// [`StartError`]; nothing runs then.
    pub fn start(config: Config) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            tracing::info!(data_dir = %config.data_dir.display(), "starting");
            let environment = system::open(&config).await?;
            let mut node = Self::open(config, environment, search::open).await?;
            let (cluster, backend) = (Arc::clone(&node.cluster), Arc::clone(&node.backend));
            let routing = routing::start(&cluster.config, cluster.identity.node(), Arc::clone(&node.routing));
            node.tasks.spawn(routing);
            node.tasks.spawn(Arc::clone(&node.masquerade).run(Arc::clone(&cluster)));
            let api = admin::Api::new(cluster.store.clone(), Arc::<Backend>::clone(&backend));
            sharing::start(&mut node, &api);
            let api: Arc<dyn admin_api::local::Service> = Arc::new(api);
            auditing::start(&backend, &mut node.tasks);
            time_zones::start(&cluster, &mut node.tasks).await;
            let _ = backend.saml.set(saml::Saml::new(
                cluster.store.directory().clone(),
                acme::https_client(&cluster)?,
                Arc::clone(&cluster.clock),
                Arc::clone(&cluster.entropy),
            ));
            let _ = backend.oidc.set(oidc::Oidc::new(
                cluster.store.directory().clone(),
                acme::https_client(&cluster)?,
                Arc::clone(&cluster.clock),
                Arc::clone(&cluster.entropy),
            ));
            management::Alerts::start(&backend, acme::https_client(&cluster)?, &mut node.tasks).await;
            storage::start(&backend, &mut node.tasks)?;
            ldap::start(&backend, &api, &mut node.tasks);
            migration::start(&backend.cluster, &api, &mut node.tasks);
            node.login = pages::user_login(&backend, &api);
            // Before the cluster starts, which may wait for a site that is reached through an edge.
            node.tasks.spawn(Arc::clone(&backend.edges).run());
            let mut early = JoinSet::new();
            {
                let running = node.run();
                tokio::pin!(running);
                loop {
                    tokio::select! {
                        biased;
                        reason = maintenance::watch_syncs(&cluster) => return Err(StartError::Storage("disk", reason)),
                        started = &mut running => break started?,
                        // A directory that must be repaired first keeps the node from serving: `status` reports it meanwhile.
                        () = cluster.repairs.until_start_blocked(), if early.is_empty() => {
                            admin_listeners::bind_socket(&backend, &api, &mut early).await?;
                        }
                    }
                }
            }
            let measure = resources::measure(&cluster);
            let statistics = management::Operations::open(Arc::clone(&backend), Arc::clone(&api), measure).await;
            node.listeners.spawn(statistics);
            admin_listeners::bind_metrics(&backend, &mut node.listeners).await?;
            pages::start_console(&mut node, &api).await?;
            if early.is_empty() {
                admin_listeners::bind_socket(&backend, &api, &mut node.listeners).await?;
            } else {
                node.listeners
                    .spawn(async move { while early.join_next().await.is_some() {} });
            }
            hold::bind_list_socket(&backend, &mut node.listeners).await?;
            node.tasks.spawn(management::send_quota_warnings(Arc::clone(&cluster)));
            backups::start(&cluster, &mut node.tasks);
            following::start(&cluster, &api, &mut node.tasks);
            node.tasks
                .spawn(floating::inform_edges(Arc::clone(&cluster), Arc::clone(&backend.edges)));
            for address in cluster.config.floating_addresses() {
                node.tasks
                    .spawn(floating::run(Arc::clone(&cluster), address, Arc::clone(&node.floating)));
            }
            tracing::info!(node = %node.cluster.identity.node(), "serving");
            Ok(node)
        })
    }

    /// Starts a node on any machine, and returns when it takes connections of clients and other nodes. There is no
    /// admin socket: see [`Self::serve_admin`].
    ///
    /// # Errors
    /// [`StartError`]; nothing runs then.
    pub fn start_on(config: Config, environment: Environment) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let mut node = Self::open(config, environment, |_, _| ::search::Search::in_process()).await?;
            let cluster = Arc::clone(&node.cluster);
            // A start may wait for the other nodes for as long as it takes; a node whose disk failed waits for nothing.
            tokio::select! {
                biased;
                reason = maintenance::watch_syncs(&cluster) => return Err(StartError::Storage("disk", reason)),
                started = node.run() => started?,
            }
            Ok(node)
        })
    }

    /// Answers the admin API on an address of the machine's network. Whoever can connect is the administrator.
    ///
    /// # Errors
    /// [`StartError::Bind`].
    pub fn serve_admin(&mut self, address: SocketAddr) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(admin_listeners::bind_tcp(&self.backend, address, &mut self.listeners))
    }

    /// [`Self::start_on`] and then [`Self::serve_admin`]. Like the admin socket, the API answers while the start
    /// waits for a repair.
    ///
    /// # Errors
    /// [`StartError`]; nothing runs then.
    pub fn start_with_admin(
        config: Config,
        environment: Environment,
        address: SocketAddr,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let mut node = Self::open(config, environment, |_, _| ::search::Search::in_process()).await?;
            let cluster = Arc::clone(&node.cluster);
            let backend = Arc::clone(&node.backend);
            let mut early = JoinSet::new();
            {
                let running = node.run();
                tokio::pin!(running);
                loop {
                    tokio::select! {
                        biased;
                        reason = maintenance::watch_syncs(&cluster) => return Err(StartError::Storage("disk", reason)),
                        started = &mut running => break started?,
                        () = cluster.repairs.until_start_blocked(), if early.is_empty() => {
                            admin_listeners::bind_tcp(&backend, address, &mut early).await?;
                        }
                    }
                }
            }

            if early.is_empty() {
                node.serve_admin(address).await?;
            } else {
                node.listeners
                    .spawn(async move { while early.join_next().await.is_some() {} });
            }
            Ok(node)
        })
    }

    /// The mail store of this node.
    #[must_use]
    pub fn store(&self) -> MailStore {
        self.cluster.store.clone()
    }

    /// The replicas of this node.
    #[must_use]
    pub fn groups(&self) -> Groups {
        self.cluster.groups.clone()
    }

    /// Which of them go on without their majorities.
    #[must_use]
    pub fn survivors(&self) -> GroupRouter {
        self.cluster.survivors.clone()
    }

    /// Stops the node: no new connections, those under way end, to other domains too, leaders hand over, everything is synced.
    pub async fn stop(mut self) {
        tracing::info!("stopping");
        self.probes.shutdown().await;
        self.guard.stopper.stop();
        // What another server is taking just now would be sent again if its answer did not reach the group: the queue waits a
        // moment for it, and its groups are led from here until then.
        let queue = async { while self.queue.join_next().await.is_some() {} };
        let listeners = async { while self.listeners.join_next().await.is_some() {} };
        tokio::join!(queue, listeners);
        auditing::close(&self.backend).await;
        self.backend.reports.close().await;
        hold::close(&self.backend).await;
        self.backend.trace.close().await;
        self.cluster.stop(&mut self.tasks).await;
    }

    /// Returns, with the reason, when the node is no member of its cluster any more.
    pub async fn removed(&self) -> String {
        self.cluster.health.removal.wait().await
    }

    /// Returns, with the reason, when the node cannot go on: a sync failed.
    pub async fn failed(&self) -> String {
        maintenance::watch_syncs(&self.cluster).await
    }

    /// Opens the data directory and builds the components. Nothing runs yet.
    async fn open(
        config: Config,
        environment: Environment,
        open_search: fn(&Cluster, Arc<dyn BlockingPool>) -> ::search::Search,
    ) -> Result<Self, StartError> {
        let pool = Arc::clone(&environment.pool);
        let (cluster, guard) = Cluster::open(config, environment).await?;
        let keyring = crate::authentication::keyring(&cluster, Arc::clone(&pool))?;
        let (recorder, disk) = (Recorder::installed().unwrap_or_default(), Arc::clone(&cluster.disk));
        let trace = Arc::new(trace::Store::new(
            recorder,
            disk,
            Arc::clone(&pool),
            Arc::clone(&cluster.clock),
        ));
        cluster
            .transport
            .register(ServiceId::TRACE, Arc::<trace::Store>::clone(&trace));
        let (certificate, floating) = (Arc::<Certificate>::default(), Arc::<vip::Trouble>::default());
        let screening = screening::open(&cluster)?;
        let (routing, masquerade): (Arc<routing::Problems>, Arc<masquerade::Detector>) = Default::default();
        let host_checks = {
            let (screening, routing, masquerade) = (screening.clone(), Arc::clone(&routing), Arc::clone(&masquerade));
            let (certificate, floating) = (Arc::clone(&certificate), Arc::clone(&floating));
            move |now| {
                certificate
                    .checks(now)
                    .into_iter()
                    .chain(floating.checks())
                    .chain(routing.checks())
                    .chain(masquerade.checks())
                    .chain(screening.checks())
                    .collect()
            }
        };
        let egress = Arc::new(Egress::new(&cluster)?);
        let directory = cluster.store.directory();
        let published: Vec<Arc<dyn dns::RecordSource>> = vec![
            Arc::<mailauth::Keyring>::clone(&keyring),
            Arc::new(::acme::Records(directory.clone())),
            Arc::new(web::MtaStsRecord(directory.clone())),
        ];
        let backend = Arc::new(Backend {
            cluster: Arc::clone(&cluster),
            edges: management::Edges::new(&cluster),
            zones: zone::Zones::new(&cluster, published)?,
            reports: reporting::open(&cluster, &egress, Arc::clone(&pool)),
            hold: OnceLock::new(),
            ldap: OnceLock::new(),
            audit: OnceLock::new(),
            outbox: OnceLock::new(),
            operations: OnceLock::new(),
            alerts: OnceLock::new(),
            oidc: OnceLock::new(),
            saml: OnceLock::new(),
            editor_check: OnceLock::new(),
            console_url: OnceLock::new(),
            tier: OnceLock::new(),
            restarter: OnceLock::new(),
            scanners: scanners::open(&cluster),
            stops: ::filter::Stops::new(cluster.store.clone()),
            screening,
            classifier: training::open(&cluster, Arc::clone(&pool)),
            search: open_search(&cluster, Arc::clone(&pool)),
            egress,
            queue_counters: Arc::default(),
            goals: management::Monitor::default(),
            keyring,
            pool: Arc::clone(&pool),
            trace,
            listeners: OnceLock::new(),
            host_checks: Box::new(host_checks),
            tls: OnceLock::new(),
        });
        hold::open(&backend, Arc::clone(&pool));
        management::Monitor::register(&backend);
        let groupware = groupware::Groupware::new(cluster.store.clone(), Arc::clone(&pool));
        Ok(Self {
            files: files::Files::new(groupware.clone(), Some(scanners::for_files(&backend.scanners))),
            groupware,
            cluster,
            backend,
            certificate,
            floating,
            routing,
            masquerade,
            pool,
            tls: None,
            login: None,
            guard,
            listeners: JoinSet::new(),
            queue: JoinSet::new(),
            probes: JoinSet::new(),
            tasks: JoinSet::new(),
        })
    }

    fn start_filter(&mut self) -> ::filter::Filter {
        let parts = ::filter::Parts {
            screening: self.backend.screening.clone(),
            classifier: self.backend.classifier.clone(),
            scanners: self.backend.scanners.scanners(),
        };
        let pool = Arc::clone(&self.pool);
        filter::start(&self.cluster, pool, parts, &self.backend.stops, &mut self.tasks)
    }

    /// What submission needs, by SMTP or without a connection.
    fn submission(&self, filter: &::filter::Filter) -> smtp::Context {
        let (store, egress) = (self.store(), Arc::<Egress>::clone(&self.backend.egress));
        let hostname: Arc<str> = self.cluster.config.hostname.as_str().into();
        let verifier = queue::RecipientVerifier::new(store.clone(), egress, Arc::clone(&hostname));
        smtp::Context {
            store,
            hostname,
            role: smtp::Role::Submission,
            known_clients: smtp::KnownClients::default(),
            checks: None,
            filter: Some(filter.clone()),
            verifier: Some(Arc::new(verifier)),
            is_local: false,
        }
    }

    /// Starts the control plane, then outbound mail, then the listeners for clients.
    async fn run(&mut self) -> Result<(), StartError> {
        let filter = self.start_filter();
        let cluster = &self.cluster;
        sieve::start(cluster, &self.groupware, Arc::clone(&self.pool), &mut self.tasks);
        cluster.start(&mut self.tasks).await?;
        self.backend.edges.until_published().await;
        // The nodes of a simulation share one log, and record no trace.
        if Recorder::installed().is_some() {
            let worker = cluster.workers.register("trace");
            self.tasks.spawn(Arc::clone(&self.backend.trace).run(worker));
        }
        let keyring = Arc::clone(&self.backend.keyring);
        self.tasks
            .spawn(crate::authentication::maintain_keys(Arc::clone(cluster), keyring));
        screening::start(cluster, &self.backend.screening, &self.backend.zones, &mut self.tasks);
        egress::offer(&self.backend.egress, &mut self.tasks, &mut self.queue);
        let reports = Arc::clone(&self.backend.reports);
        self.tasks.spawn(reports.run(cluster.workers.register("reports")));
        hold::start(&self.backend, &mut self.tasks);
        purge::start(&self.backend, &mut self.tasks);
        scanners::start(cluster, &self.backend.scanners, &mut self.tasks);
        training::start(cluster, &self.backend.classifier, &mut self.tasks);
        search::start(cluster, &self.backend.search, &mut self.tasks);
        let groups = cluster.groups.clone();
        let worker = queue::Worker {
            store: cluster.store.clone(),
            node: cluster.identity.node(),
            hostname: cluster.config.hostname.as_str().into(),
            leads: Arc::new(move |group| leads(&groups, group)),
            relay: Arc::<Egress>::clone(&self.backend.egress),
            counters: Arc::clone(&self.backend.queue_counters),
            relay_time: cluster.intervals.relay_attempt,
        };
        self.queue.spawn(queue::run(worker, cluster.shutdown.clone()));
        let submission = self.submission(&filter);
        collectors::start(cluster, submission.clone(), &mut self.tasks);
        crate::sendmail::socket::bind(cluster, &submission, &mut self.listeners).await?;
        if cluster.config.has_role(Role::Front) {
            let tls = tls::server_tls(&self.backend).map_err(|error| StartError::Certificate(error.to_string()))?;
            self.backend.tls.get_or_init(|| Arc::clone(&tls));
            self.tls = Some(Arc::clone(&tls));
            acme::start(&self.backend, Some(&tls), &self.certificate, &mut self.tasks).await?;
            let observer = masquerade::Tap(Arc::clone(&self.masquerade), Arc::clone(&self.backend.egress.counters));
            let checks = crate::authentication::checks(cluster, Arc::new(observer))?;
            let pages = self.login.take().map(|login| pages::for_users(self, login, &filter));
            let cluster = &self.cluster;
            let smtp = smtp::Context {
                checks: Some(checks),
                ..submission
            };
            let limiters = listen::bind_all(&self.backend, &tls, smtp, pages, &mut self.listeners).await?;
            self.backend.listeners.get_or_init(|| limiters);
            if let Some(files) = cluster.config.tls.clone() {
                let worker = cluster.workers.register("certificate");
                self.tasks
                    .spawn(certificate::follow(Arc::clone(&self.certificate), files, tls, worker));
            }
        } else {
            acme::start(&self.backend, None, &self.certificate, &mut self.tasks).await?;
            // The workers for pushes, scheduled mail and uploads run where the groups are.
            if let Some(login) = self.login.take() {
                jmap::start_workers(self, login, &filter);
            }
        }
        management::Monitor::start(&self.backend, &mut self.probes);
        self.backend.zones.start(self.tls.clone(), &mut self.tasks).await
    }
}

#[cfg(test)]
mod tests;
