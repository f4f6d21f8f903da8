//! `everpost setup --restore`: the first node of a new cluster, filled from the backups that a recovery file opens.
//!
//! The cluster defers mail from its founding on. The backup has the domains, administrators and settings, so nothing
//! is asked.

use std::path::{Path, PathBuf};

use admin_api::endpoints;
use admin_client::{Client, Exit, Failure, output};
use backup::recovery_file;
use backup::restore::recovery::{self, Options};
use cluster::files::IDENTITY;
use ctl::cli::Setup;

use super::file::ConfigFile;
use super::key::KeyFile;
use super::service::Service;
use super::{Report, check_name, checks, conclude, console, parse_domain, wait_for_leaders};
use crate::commands;

pub(super) async fn run(setup: &Setup, source: &Path, path: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    check_name("--name", &setup.name)?;
    check_name("--site", &setup.site)?;
    let domain = setup.domain.as_deref().map(|text| parse_domain("--domain", text));
    let domain = domain.transpose()?;
    let recovery_file = recovery_file::read(source)?;
    let mut options = Options {
        at: setup.recovery.at.clone(),
        id: setup.recovery.id.clone(),
        skip_corrupt: setup.recovery.skip_corrupt,
        skip_disk_check: setup.recovery.skip_disk_check,
        is_previewed: false,
        is_trial: setup.recovery.trial,
        is_quiet: json,
    };

    let mut file = ConfigFile::plan(path, &setup.file, domain.as_ref())?;
    file.add_uplinks(&setup.uplink).await?;
    file.open_console(console::from_option(setup.console_from.as_deref(), &file.config)?)?;
    let client = Client::of_node(&file.config.data_dir);
    let is_running = client.call(endpoints::STATUS).await.is_ok();
    let is_new = !file.config.data_dir.join(IDENTITY).exists();

    let mut encrypt = setup.encrypt.as_deref();
    if is_new || setup.dry_run {
        let must_encrypt = recovery::preview(&recovery_file, &options, &file.config.data_dir).await?;
        options.is_previewed = true;
        if must_encrypt && encrypt.is_none() {
            // The default key file.
            encrypt = Some("");
        }
    }
    let key = encrypt
        .map(|option| KeyFile::plan(&mut file, option, true))
        .transpose()?;

    let config = &file.config;
    let service = Service::choose(&file.path, config);
    let mut checks = checks::all(config, domain.as_ref(), is_running).await;
    checks.push(service.check());
    checks::report(&checks)?;
    let mut report = Report {
        checks,
        config: file.path.clone(),
        data_dir: config.data_dir.clone(),
        key_file: config.encryption_key_file.clone(),
        ..Report::default()
    };
    if setup.dry_run {
        output::note(&file.plan_text());
        return if json { output::json(&report) } else { Ok(()) };
    }

    file.write()?;
    if !is_running {
        if let Some(key) = &key {
            key.provide(&service)?;
        }
        if is_new {
            let mut founder = config.clone();
            founder.bootstrap.restore_file = Some(source.to_owned());
            commands::cluster_init(&founder, &setup.name, &setup.site, setup.mailbox_groups)?;
        }
        report.pid = service.start(&client).await?;
    }
    let status = wait_for_leaders(&client).await?;

    let outcome = recovery::run(&client, &recovery_file, &options).await?;
    report.restore = Some(outcome.report);
    conclude(&client, &status, report, domain.as_ref(), false, json).await?;
    match outcome.is_complete {
        true => Ok(()),
        false => Err(Failure::new(Exit::Failed, "")),
    }
}
