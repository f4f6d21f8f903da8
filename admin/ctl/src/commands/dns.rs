//! The `everpost domain` commands about DNS.

use std::io::Read;
use std::path::Path;

use admin_api::dns::{self as api, FindingState};
use admin_api::endpoints;
use admin_api::values::{clean_address, decode_text};
use admin_client::output::{self, visible};
use admin_client::{Exit, Failure};

use super::Session;
use crate::cli::{Consent, DomainDns, Record};

/// Bytes of a key file that are read at most.
const KEY_FILE_BYTES_MAX: u64 = 16 * 1024;

/// Where a domain's updates are to go.
enum Target {
    Server(api::UpdateServer),
    Provider(api::DnsProvider),
}

impl Session {
    pub(super) async fn domain_dns(&self, command: DomainDns) -> Result<(), Failure> {
        match command {
            DomainDns::Dns { domain } if self.json => output::json(
                &self
                    .client
                    .call(endpoints::DNS_RECORDS.at(&clean_address(&domain)))
                    .await?,
            ),
            DomainDns::Dns { domain } => {
                let file = self
                    .client
                    .call(endpoints::ZONE_FILE.at(&clean_address(&domain)))
                    .await?;
                output::line(file.text.trim_end());
                Ok(())
            }
            DomainDns::Check { domain } => self.check_dns(&clean_address(&domain)).await,
            DomainDns::Ds { domain } => self.delegation(&clean_address(&domain)).await,
            DomainDns::Record(command) => self.own_records(command).await,
            DomainDns::Delegate { domain, zone } => {
                let domain = clean_address(&domain);
                let done = format!("the cluster serves {zone}; `everpost domain ds {domain}` prints its delegation");
                self.change(endpoints::SET_SUB_ZONE.at(&domain), &api::SubZone { zone }, &done)
                    .await
            }
            DomainDns::Nsupdate {
                domain,
                server: Some(server),
                key_file: Some(path),
                zone,
                consent,
                ..
            } => {
                let request = api::UpdateServer {
                    server,
                    zone,
                    key: read_key(&path)?,
                    dry_run: true,
                };
                self.start_updates(&clean_address(&domain), Target::Server(request), consent)
                    .await
            }
            DomainDns::Provider {
                domain,
                name: Some(name),
                key_file: Some(path),
                zone,
                endpoint,
                hosts,
                consent,
                ..
            } => {
                let request = api::DnsProvider {
                    name: name.to_ascii_lowercase(),
                    key: read_key(&path)?,
                    zone,
                    endpoint,
                    hosts,
                    dry_run: true,
                };
                self.start_updates(&clean_address(&domain), Target::Provider(request), consent)
                    .await
            }
            // The grammar asks for a server and a key, or for `--stop`.
            DomainDns::Nsupdate { domain, .. } | DomainDns::Provider { domain, .. } => {
                let domain = clean_address(&domain);
                let done = format!("the records of {domain} are no longer sent");
                self.change(endpoints::STOP_UPDATES.at(&domain), &(), &done).await
            }
        }
    }

    async fn set_target(&self, domain: &str, target: &mut Target, dry_run: bool) -> Result<api::UpdatePlan, Failure> {
        match target {
            Target::Server(request) => {
                request.dry_run = dry_run;
                self.client.send(endpoints::SET_UPDATE_SERVER.at(domain), request).await
            }
            Target::Provider(request) => {
                request.dry_run = dry_run;
                self.client.send(endpoints::SET_DNS_PROVIDER.at(domain), request).await
            }
        }
    }

    async fn start_updates(&self, domain: &str, mut target: Target, consent: Consent) -> Result<(), Failure> {
        let changes = self.set_target(domain, &mut target, true).await?;
        let (server, is_dyndns) = match &target {
            Target::Server(request) => (visible(&request.server), false),
            Target::Provider(api::DnsProvider {
                name,
                endpoint: Some(url),
                ..
            }) if name == api::DYNDNS2 => (visible(url), true),
            Target::Provider(request) => (visible(&request.name), false),
        };
        let heading = match is_dyndns {
            true => format!("The cluster will send its address to {server}, now and whenever it changes."),
            false => {
                format!("{server} accepts the key. The cluster will keep the records of {domain} there up to date.")
            }
        };
        let plan = update_plan(domain, heading, &changes);
        if consent.dry_run && self.json {
            let api::UpdatePlan { delete, add, notes } = changes;
            return output::json(&serde_json::json!({ "delete": delete, "add": add, "notes": notes, "plan": plan }));
        }
        for line in plan.lines() {
            output::note(line);
        }
        if consent.dry_run {
            return Ok(());
        }
        output::confirm(consent.yes, domain, "nothing was changed")?;
        let changes = self.set_target(domain, &mut target, false).await?;
        if self.json {
            return output::json(&changes);
        }
        let what = if is_dyndns { "addresses" } else { "records" };
        output::line(&format!(
            "the {what} of {domain} are sent to {server}; see `everpost domain check {domain}`"
        ));
        Ok(())
    }

    async fn check_dns(&self, domain: &str) -> Result<(), Failure> {
        let check = self.client.call(endpoints::CHECK_DNS.at(domain)).await?;
        if self.json {
            output::json(&check)?;
        } else {
            for line in check_lines(&check) {
                output::line(&visible(&line));
            }
        }
        let (exit, message) = match check.findings.iter().filter(|finding| finding.required).count() {
            0 if check.ok => return Ok(()),
            0 => (
                Exit::TryAgain,
                format!("DNS did not answer for {domain}: check this node's network and resolver (`relay.dns`)"),
            ),
            count => {
                let records = output::count(count as u64, "required record");
                (Exit::Failed, format!("{domain} has {records} missing or wrong"))
            }
        };
        // An error object after the findings would make the output two JSON documents.
        Err(Failure::new(exit, if self.json { "" } else { &message }))
    }

    /// Everything but the DS record is a comment, so that the output is also a trust anchor file.
    async fn delegation(&self, domain: &str) -> Result<(), Failure> {
        let delegation = self.client.send(endpoints::DELEGATION.at(domain), &()).await?;
        if self.json {
            return output::json(&delegation);
        }
        let api::Delegation { zone, ds, dnskey, .. } = &delegation;
        output::line("; First enter these name servers, with any glue, at the registrar or in the parent zone:");
        for record in &delegation.name_servers {
            output::line(&format!(";   {}. IN {} {}", record.name, record.kind, record.value));
        }
        output::line("; Once the old ones have left all caches, add this: key tag, algorithm, digest type, digest.");
        output::line(&format!("{zone}. IN DS {ds}"));
        output::line(&format!(
            "; Some registrars ask for the key instead:\n;   {zone}. IN DNSKEY {dnskey}"
        ));
        Ok(())
    }

    async fn own_records(&self, command: Record) -> Result<(), Failure> {
        match command {
            Record::Add {
                domain,
                name,
                kind,
                value,
                ttl,
            } => {
                let record = api::OwnRecord {
                    name,
                    kind,
                    value: value.join(" "),
                    ttl: ttl.map(|ttl| u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX)),
                };
                let added = self
                    .client
                    .send(endpoints::ADD_OWN_RECORD.at(&clean_address(&domain)), &record)
                    .await?;
                if self.json {
                    return output::json(&added);
                }
                self.tell(&format!("{} added", shown(&added)))
            }
            Record::List { domain } => {
                let records = self
                    .client
                    .call(endpoints::OWN_RECORDS.at(&clean_address(&domain)))
                    .await?;
                if self.json {
                    return output::json(&records);
                }
                let row =
                    |one: api::OwnRecord| vec![one.name, one.ttl.unwrap_or_default().to_string(), one.kind, one.value];
                let rows: Vec<_> = records.into_iter().map(row).collect();
                let empty = "no records were added; `everpost domain dns` prints the generated ones";
                output::table(&["NAME", "TTL", "TYPE", "VALUE"], &rows, empty);
                Ok(())
            }
            Record::Remove {
                domain,
                name,
                kind,
                value,
                consent,
            } => {
                let removal = api::RecordRemoval {
                    name,
                    kind,
                    value: (!value.is_empty()).then(|| value.join(" ")),
                    dry_run: true,
                };
                self.remove_records(&clean_address(&domain), removal, consent).await
            }
        }
    }

    async fn remove_records(
        &self,
        domain: &str,
        mut removal: api::RecordRemoval,
        consent: Consent,
    ) -> Result<(), Failure> {
        let records = self
            .client
            .send(endpoints::REMOVE_OWN_RECORDS.at(domain), &removal)
            .await?;
        let plan = Vec::from_iter(
            records
                .iter()
                .map(|record| format!("{} will be removed", shown(record))),
        )
        .join("\n");
        if consent.dry_run && self.json {
            return output::json(&serde_json::json!({ "would_remove": records, "plan": plan }));
        }
        output::note(&plan);
        if consent.dry_run {
            return Ok(());
        }
        let name = records.first().map_or(domain, |record| &record.name);
        output::confirm(consent.yes, name, "nothing was removed")?;
        removal.dry_run = false;
        let removed = self
            .client
            .send(endpoints::REMOVE_OWN_RECORDS.at(domain), &removal)
            .await?;
        if self.json {
            return output::json(&removed);
        }
        output::line(&format!("{} removed", output::count(removed.len() as u64, "record")));
        Ok(())
    }
}

fn update_plan(domain: &str, heading: String, changes: &api::UpdatePlan) -> String {
    let mut lines = vec![heading];
    for (verb, records) in [("delete", &changes.delete), ("add", &changes.add)] {
        let line = |one: &api::DnsRecord| visible(&format!("  {verb:<6} {} {} {}", one.name, one.kind, one.value));
        lines.extend(records.iter().map(line));
    }
    lines.extend(changes.notes.iter().map(|note| visible(note)));
    if changes
        .delete
        .iter()
        .chain(&changes.add)
        .any(|record| record.kind == "MX")
    {
        lines.push(format!(
            "The MX records change: mail for {domain} goes to this cluster at once."
        ));
    }
    lines.join("\n")
}

/// The notes come last, where they are still on the screen.
fn check_lines(check: &api::DnsCheck) -> Vec<String> {
    let is_silent = check.findings.iter().all(|one| one.state == FindingState::Unknown);
    let mut lines = match check.findings.first() {
        Some(first) if is_silent => {
            let cause = first.why.find("DNS does not answer").and_then(|at| first.why.get(at..));
            vec![format!("No record could be checked. {}", cause.unwrap_or(&first.why))]
        }
        _ => check.findings.iter().flat_map(finding_lines).collect(),
    };
    for note in &check.notes {
        lines.push(String::new());
        lines.extend(
            note.split_inclusive(". ")
                .map(|sentence| sentence.trim_end().to_owned()),
        );
    }
    if !check.recommendations.is_empty() {
        lines.extend([String::new(), "Recommended against spam:".to_owned()]);
        lines.extend(check.recommendations.iter().map(|advice| format!("  {advice}")));
    }
    lines
}

fn finding_lines(finding: &api::DnsFinding) -> Vec<String> {
    let (state, note) = match (finding.state, finding.required) {
        (FindingState::Ok, _) => return vec![format!("ok       {} {}", finding.name, finding.kind)],
        (FindingState::Unknown, _) => ("unknown", ""),
        (FindingState::Missing, true) => ("MISSING", ""),
        (FindingState::Wrong, true) => ("WRONG", ""),
        (FindingState::Missing, false) => ("missing", " (optional)"),
        (FindingState::Wrong, false) => ("differs", " (optional)"),
    };
    let mut lines = vec![format!("{state:<8} {} {}{note}", finding.name, finding.kind)];
    if finding.state == FindingState::Missing {
        lines.push("         found:  nothing".to_owned());
    }
    lines.extend(finding.found.iter().map(|value| format!("         found:  {value}")));
    lines.extend(finding.wanted.iter().map(|value| format!("         wanted: {value}")));
    lines.push(format!("         why:    {}", finding.why));
    lines
}

fn shown(record: &api::OwnRecord) -> String {
    visible(&format!("{} {} {}", record.name, record.kind, record.value))
}

fn read_key(path: &Path) -> Result<String, Failure> {
    let unusable = |why: String| {
        Failure::new(
            Exit::Usage,
            format!("cannot read the key from {}: {why}", path.display()),
        )
    };
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| unusable(error.to_string()))?;
    decode_text(&bytes).map_err(unusable)
}
