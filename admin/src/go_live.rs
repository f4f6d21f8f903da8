//! The go-live check: it proves that a domain's mail leaves and arrives, and that somebody hears when it does not.
//!
//! A step passes only on evidence. No stranger's server is contacted: the administrator names an outside address. The
//! results of tests are records, so every node knows them. Without a quorum the check still runs, and is not saved.

pub(crate) mod alerts;
mod backup;
mod certificate;
mod inbound;
mod outbound;
mod steps;

use std::collections::BTreeSet;
use std::time::Duration;

use admin_api::go_live::{GoLive, GoLiveMessage, GoLiveRequest, Step, StepState};
use admin_error::{AdminError, Kind};
use axum::Json;
use axum::extract::{Path, State};
use core_types::{Address, Domain, feature_level};
use directory::{Recipient, RecordType, Typed};
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use self::outbound::{Tested, Way};
use crate::request::context::Context;
use crate::request::json::{Answer, Body};
use crate::request::names::{parse_address, parse_domain};

/// What the tests of a domain have found.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tests {
    /// The sender and the recipient of the last test message.
    addresses: Option<(String, String)>,
    /// What became of it.
    message: Option<Tested>,
    /// The last connection to the recipient's server.
    connection: Option<Tested>,
    /// Each node that has been greeted at one of the cluster's public addresses, with that address.
    greeted: BTreeSet<(u64, String)>,
    /// The steps of the last check, and its time.
    steps: Vec<Step>,
    checked: Option<u64>,
    was_ready: bool,
}

impl RecordType for Tests {
    const KIND: &'static str = "go-live";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Tests {
    fn addresses(&self) -> Option<(Address, Address)> {
        let (from, to) = self.addresses.as_ref()?;
        Address::parse(from).ok().zip(Address::parse(to).ok())
    }
}

pub(crate) async fn last(State(context): State<Context>, Path(domain): Path<String>) -> Answer<GoLive> {
    let (domain, Typed { value: mut tests, .. }) = load(&context, &domain).await?;
    let directory = context.store.directory();
    if !directory
        .query(|reader| reader.has_level(feature_level::GO_LIVE))
        .await?
    {
        crate::settings::check_level(&context, feature_level::GO_LIVE).await?;
    }
    let now = context.store.clock().now().0;
    if tests.checked.is_some_and(|time| now.abs_diff(time) > RESULT_MILLIS) {
        tests.steps.clear();
    }
    result(&context, &domain, tests).await.map(Json)
}

pub(crate) async fn check(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(request): Body<GoLiveRequest>,
) -> Answer<GoLive> {
    let (context, (domain, mut stored)) = (&context, load(&context, &domain).await?);
    let (dns, directory) = (crate::domains::dns::dns(context)?, context.store.directory());
    let (status, way) = (context.node.status().await?, Way::read(context, &domain).await?);
    let tests = &stored.value;
    let public = async {
        let public = dns.public_addresses(&domain).await?;
        let (port, listing) = tokio::join!(
            inbound::try_port(context, status.node, &public.inbound, tests),
            outbound::listing(context, &way, &public),
        );
        Ok::<_, AdminError>((public, port, listing))
    };
    let (records, public, connection, arrivals) = tokio::join!(
        dns.check(&domain),
        public,
        outbound::connection(context, &way, tests, request.reuse_connection_test),
        inbound::arrivals(context, &domain, tests),
    );
    let (public, port, listing) = public?;
    let now = context.store.clock().now();
    let mut tests = tests.clone();
    tests.connection = connection?;
    tests.greeted.clone_from(&port.greeted);
    let (hostname, web) = host_names(context).await?;
    tests.steps = vec![
        steps::dns(&records?, &public),
        steps::reverse_dns(&public, way.has_relay),
        outbound::step(&status, &way, &tests, listing),
        certificate::step(context, &acme::list(directory, now).await?, (&hostname, &web), now),
        inbound::step(&status, &port, arrivals?),
        backup::step(context, &status).await,
        alerts::step(context, &status).await?,
    ];
    tests.was_ready |= is_ready(&tests.steps);
    let is_news = tests != stored.value || !request.reuse_connection_test;
    tests.checked = Some(now.0);
    if is_news {
        stored.value = tests.clone();
        try_save(context, &Scope::Domain(domain.clone()), stored).await;
    }
    result(context, &domain, tests).await.map(Json)
}

/// Sends the test message, and returns the step that it leaves.
pub(crate) async fn send_message(
    State(context): State<Context>,
    Path(domain): Path<String>,
    Body(request): Body<GoLiveMessage>,
) -> Answer<Step> {
    let (domain, _) = load(&context, &domain).await?;
    crate::settings::check_level(&context, feature_level::GO_LIVE).await?;
    let to = parse_address(&request.to)?;
    let from = parse_address(&request.from.unwrap_or_else(|| format!("postmaster@{domain}")))?;
    let directory = context.store.directory();
    directory.confirm().await?;
    if to.domain.is_literal() || directory.is_local(&to.domain).await? {
        let text = format!("{to} is not in another domain: name a mailbox of yours at another provider");
        return Err(AdminError::new(Kind::Usage, text));
    }
    if from.domain != domain || !matches!(directory.recipient(&from).await?, Recipient::Known { .. }) {
        let text = format!("{from} cannot get the answer: name an account in {domain} as the sender");
        return Err(AdminError::new(Kind::NoSuchObject, text));
    }
    let way = Way::read(&context, &domain).await?;
    if !way.leads_to(&to) {
        let text = format!(
            "{} has a route of its own: name an address at another provider",
            to.domain
        );
        return Err(AdminError::new(Kind::Usage, text));
    }
    let (connection, message) = outbound::send(&context, &way, (&from, &to)).await?;
    let step = message.as_ref().unwrap_or(&connection).step.clone();
    let note = |stored: &mut Typed<Tests>| {
        stored.value.addresses = Some((from.to_string(), to.to_string()));
        (stored.value.connection, stored.value.message) = (Some(connection.clone()), message.clone());
        // The answer now decides, also if the router has stopped forwarding from the inside.
        if message.as_ref().is_some_and(Tested::has_passed) {
            stored.value.greeted.clear();
        }
        Ok::<_, AdminError>(true)
    };
    directory.update(&Scope::Domain(domain), "", note).await?;
    Ok(Json(step))
}

async fn load(context: &Context, domain: &str) -> Result<(Domain, Typed<Tests>), AdminError> {
    let (domain, directory) = (parse_domain(domain)?, context.store.directory());
    if !directory.is_local(&domain).await? {
        directory.confirm().await?;
    }
    if !directory.is_local(&domain).await? {
        let text = format!("there is no domain {domain}: see `everpost domain list`");
        return Err(AdminError::new(Kind::NoSuchObject, text));
    }
    let tests = directory.load(&Scope::Domain(domain.clone()), "").await?;
    Ok((domain, tests))
}

/// Saves a result if the cluster can store it now. The caller's answer does not depend on that.
async fn try_save<T: RecordType>(context: &Context, scope: &Scope, record: Typed<T>) {
    let save = async {
        crate::settings::check_level(context, feature_level::GO_LIVE).await?;
        Ok::<_, AdminError>(context.store.directory().save(scope, record).await?)
    };
    match tokio::time::timeout(SAVE_TIMEOUT, save).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "the result of a go-live test is not saved"),
        Err(_) => tracing::debug!("the result of a go-live test is not saved: no quorum"),
    }
}

async fn result(context: &Context, domain: &Domain, tests: Tests) -> Result<GoLive, AdminError> {
    let (hostname, web) = host_names(context).await?;
    let (inside_address, outside_address) = tests.addresses.unzip();
    Ok(GoLive {
        domain: domain.to_string(),
        ready: is_ready(&tests.steps),
        was_ready: tests.was_ready,
        checked: tests.checked,
        hostname,
        login_url: context.node.https_port().map(|port| match port {
            443 => format!("https://{web}/"),
            port => format!("https://{web}:{port}/"),
        }),
        outside_address,
        inside_address,
        steps: tests.steps,
    })
}

/// The names for clients and for browsers.
async fn host_names(context: &Context) -> Result<(String, String), AdminError> {
    let names = context.store.directory().host_names().await?;
    Ok(match names.filter(|_| !context.node.is_localhost()) {
        Some(names) => (names.client.to_string(), names.of("https").to_string()),
        None => (context.node.hostname(), context.node.hostname()),
    })
}

fn is_ready(steps: &[Step]) -> bool {
    !steps.is_empty() && steps.iter().all(|step| step.state == StepState::Ok)
}

/// An older check says nothing about the present, so its steps are not shown.
const RESULT_MILLIS: u64 = 24 * 3600 * 1000;
const SAVE_TIMEOUT: Duration = Duration::from_secs(3);
