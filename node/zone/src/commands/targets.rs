//! The requests that set a domain's update server or DNS provider.

use admin_api::dns as api;
use admin_api::values::trim;
use admin_error::{AdminError, Kind};
use core_types::{Domain, GroupId, feature_level};
use state::records::Scope;

use super::{local, usage};
use crate::addresses::View;
use crate::plan::plan;
use crate::provider::{Provider, UpdateError};
use crate::record::{parse_name, plain};
use crate::stored::{LocalDomain, Snapshot, ZoneSettings};
use crate::tsig::UpdateServer;
use crate::update::{self, Target};
use crate::{Zones, dyndns};

impl Zones {
    pub(super) async fn use_server(
        &self,
        domain: &Domain,
        request: api::UpdateServer,
    ) -> Result<api::UpdatePlan, AdminError> {
        let (snapshot, view) = self.before_updates(domain).await?;
        let zone = zone_of(local(&snapshot, domain)?, request.zone.as_deref())?;
        let target = Target::Server(UpdateServer::parse(&request.server, zone, &request.key).map_err(usage)?);
        let changes = self.preview(&snapshot, &view, domain, &target).await?;
        if !request.dry_run {
            self.save_target(domain, Some(target)).await?;
        }
        Ok(changes)
    }

    pub(super) async fn use_provider(
        &self,
        domain: &Domain,
        request: api::DnsProvider,
    ) -> Result<api::UpdatePlan, AdminError> {
        self.check_level(feature_level::DNS_PROVIDERS).await?;
        if !request.dry_run {
            // Dynamic DNS is updated before the login is stored.
            self.directory().confirm().await?;
        }
        let (snapshot, view) = self.before_updates(domain).await?;
        let local = local(&snapshot, domain)?;
        let mut provider = Provider::parse(&request, zone_of(local, request.zone.as_deref())?).map_err(usage)?;
        if provider.has_query() {
            self.check_level(feature_level::DNS_PLAN).await?;
        }
        provider.revision = local
            .settings
            .provider_revision
            .saturating_add(1)
            .max(self.cluster.clock.now().seconds());
        if provider.is_dyndns() && provider.hosts.is_empty() {
            provider
                .hosts
                .extend(snapshot.names.iter().map(|names| names.client.to_string()));
        }
        for (other, local) in snapshot.domains.iter().filter(|(other, _)| *other != domain) {
            if let Some(host) = local
                .settings
                .dyndns_hosts()
                .find(|host| provider.hosts.iter().any(|own| own == host))
            {
                let text = format!("{host} is already updated for {other}, which serves all domains");
                return Err(AdminError::new(Kind::Exists, text));
            }
        }
        let target = Target::Provider(provider);
        let changes = self.preview(&snapshot, &view, domain, &target).await?;
        if request.dry_run {
            return Ok(changes);
        }
        if let Some(provider) = target.dyndns() {
            let status = dyndns::start(self, provider, &view)
                .await
                .map_err(|why| unusable(domain, &target, &why))?;
            self.shared().note_dyndns(domain.as_str(), &status);
        }
        self.save_target(domain, Some(target)).await?;
        Ok(changes)
    }

    async fn check_level(&self, level: u32) -> Result<(), AdminError> {
        let checked = self.cluster.store.groups().check_level(GroupId::DIRECTORY, level).await;
        match checked.map_err(|error| AdminError::new(Kind::TryAgain, error.to_string()))? {
            Some(refusal) => Err(refusal.into()),
            None => Ok(()),
        }
    }

    /// The directory as it will be once the domain has a target.
    async fn before_updates(&self, domain: &Domain) -> Result<(Snapshot, View), AdminError> {
        let (mut snapshot, view) = self.current(domain).await?;
        if let Some(local) = snapshot.domains.get_mut(domain) {
            local.settings.begin_updates(snapshot.has_one_plan);
        }
        Ok((snapshot, view))
    }

    /// Returns whether the domain had a target before.
    pub(super) async fn save_target(&self, domain: &Domain, target: Option<Target>) -> Result<bool, AdminError> {
        let (_, mut stored) = self.load::<ZoneSettings>(domain).await?;
        let (had_target, settings) = (stored.value.target().is_some(), &mut stored.value);
        if target.is_some() {
            let level = self
                .directory()
                .query(|reader| reader.has_level(feature_level::DNS_PLAN));
            settings.begin_updates(level.await?);
        }
        (settings.update, settings.provider) = match target {
            Some(Target::Server(server)) => (Some(server), None),
            Some(Target::Provider(provider)) => {
                settings.provider_revision = provider.revision;
                (None, Some(provider))
            }
            None => (None, None),
        };
        self.directory().save(&Scope::Domain(domain.clone()), stored).await?;
        Ok(had_target)
    }

    async fn preview(
        &self,
        snapshot: &Snapshot,
        view: &View,
        domain: &Domain,
        target: &Target,
    ) -> Result<api::UpdatePlan, AdminError> {
        target.check_addresses(domain, view).map_err(|why| {
            let causes = self.address_problems(snapshot);
            AdminError::new(Kind::NotAllowed, [vec![why], causes].concat().join(". "))
        })?;
        let local = local(snapshot, domain)?;
        let mut changes = if let Some(provider) = target.dyndns() {
            dyndns::preview(self, provider, view).await
        } else {
            let entries = plan(snapshot, view).remove(domain).unwrap_or_default();
            let preview = update::preview(self, target, (domain, local), &entries).await;
            preview.map_err(|why| unusable(domain, target, &why))?
        };
        if target.dyndns().is_some() && snapshot.address_lookup.is_none() {
            changes
                .notes
                .push("Set `dns.address_lookup`, so that the nodes notice a new address.".to_owned());
        }
        if let Some(before) = local
            .settings
            .target()
            .filter(|before| before.label() != target.label())
        {
            changes.notes.push(format!("The updates at {} end.", before.label()));
        }
        Ok(changes)
    }
}

fn zone_of(local: &LocalDomain, zone: Option<&str>) -> Result<String, AdminError> {
    let zone = zone
        .map_or_else(|| Ok(local.name.clone()), |zone| parse_name(trim(zone)))
        .map_err(usage)?;
    match zone.zone_of(&local.name) || local.name.zone_of(&zone) {
        true => Ok(plain(&zone)),
        false => Err(usage(format!(
            "the zone {} has no records of {}",
            plain(&zone),
            plain(&local.name)
        ))),
    }
}

fn unusable(domain: &Domain, target: &Target, why: &UpdateError) -> AdminError {
    let zone = target.zone().map_or_else(|_| domain.to_string(), |zone| plain(&zone));
    let kind = if matches!(why, UpdateError::Throttled(_)) {
        Kind::TryAgain
    } else {
        Kind::Unusable
    };
    AdminError::new(kind, format!("cannot update {zone} at {}: {why}", target.label()))
}
