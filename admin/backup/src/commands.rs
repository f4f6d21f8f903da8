//! Creates, lists, verifies, restores and prunes backups, and rotates their key, for `everpost backup` and for jobs.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin_api::backup::{BackupEvent, KEY_FILE, TARGET, target_name};
use admin_api::backup_destination::{OTHER_MACHINE, target_mistake};
use admin_api::values::{clean_address, format_time, trim};
use admin_api::{Setting, endpoints};
use admin_client::output::{self, octets};
use admin_client::{Client, Consent, Exit, Failure, Location, Pending, SOCKET};
use core_types::{Address, Domain};

use crate::access::Access;
use crate::catalog::Snapshot;
use crate::create::{self, Created, DAMAGED, Options};
use crate::prune::{self, Pruned, Retention};
use crate::repository::{Repository, Rotation, now};
use crate::schedule::{Settings, ago, event_of, report};
use crate::{disks, verify};

/// A target of backups. What is missing comes from the `backup.*` settings.
pub struct Target {
    /// A folder, or `s3://BUCKET/PREFIX`.
    pub address: Option<String>,
    /// The file with the key of encrypted backups.
    pub key_file: Option<PathBuf>,
}

/// What a backup holds.
#[derive(Default)]
pub struct CreateOptions {
    /// Only this domain.
    pub domain: Option<String>,
    /// Only this account.
    pub account: Option<String>,
    /// Patterns of folders to leave out.
    pub exclude_folder: Vec<String>,
    /// Patterns of accounts to leave out.
    pub exclude_account: Vec<String>,
    /// The age from which messages are left out.
    pub exclude_older_than: Option<Duration>,
    /// Write every file again.
    pub full: bool,
}

/// Which backups to remove.
pub struct PruneOptions {
    /// Keep those that are younger.
    pub keep: Option<Duration>,
    /// Keep this many of the newest.
    pub keep_last: Option<usize>,
    /// The ids of backups to remove in any case.
    pub remove: Vec<String>,
    /// Whether to proceed.
    pub consent: Consent,
}

/// The target as the cluster remembers it, and the settings if it comes from them.
async fn resolve(node: &Location, target: Option<String>, flag: &str) -> Result<(String, Settings), Failure> {
    if let Some(target) = target {
        // Backups that are in a folder of such a name stay readable.
        if flag == "--to" || !Path::new(&target).is_dir() {
            check_spelling(&target, flag)?;
        }
        objects::Store::check(&target).map_err(|error| Failure::new(Exit::Usage, error.0))?;
        let target = match (target.split_once("://"), std::path::absolute(&target)) {
            (Some((_, rest)), _) => format!("s3://{rest}"),
            (None, Ok(path)) => path.to_string_lossy().into_owned(),
            (None, Err(error)) => return Err(Failure::new(Exit::Usage, format!("{target}: {error}"))),
        };
        return Ok((target, Settings::default()));
    }
    let client = node.client().await?;
    let settings = Settings::read(&client).await?;
    let Some(target) = settings.text(&TARGET).map(String::from) else {
        let text = format!("give the target with {flag}, or set `{}`", TARGET.name);
        return Err(Failure::new(Exit::Usage, text));
    };
    if client.is_remote() && !target.contains("://") {
        let text = format!("{target} is a folder of the node: with --url, name a target of this machine with {flag}");
        return Err(Failure::new(Exit::Usage, text));
    }
    Ok((target, settings))
}

/// Refuses a target that would become a local folder by mistake.
fn check_spelling(target: &str, flag: &str) -> Result<(), Failure> {
    // `//HOST/SHARE` is how SMB names a share, but a script may also have doubled the slash of a local path.
    let host = target.strip_prefix("//").and_then(|rest| rest.split('/').next());
    let is_share = host.is_some_and(|host| !Path::new("/").join(host).exists());
    let Some(mistake) = target_mistake(target).or_else(|| is_share.then_some(OTHER_MACHINE)) else {
        return Ok(());
    };

    let mut text = format!("invalid {flag}: {mistake}");
    if !is_share && !target.contains("://") {
        text += "; for a local folder of this name, put ./ in front";
    }
    Err(Failure::new(Exit::Usage, text))
}

/// Warns of a folder that is lost together with the mail.
async fn warn_of_medium(node: &Location, target: &str) {
    if let Location::Dir(data_dir) = node
        && target.starts_with('/')
        && let Ok(medium) = disks::medium(Path::new(target), data_dir).await
        && let Some(warning) = medium.warning(target)
    {
        output::note(&format!("warning: {warning}"));
    }
}

pub(crate) async fn open(node: &Location, source: Target) -> Result<(Repository, String), Failure> {
    let (target, settings) = resolve(node, source.address, "--from").await?;
    let key_file = source.key_file.or_else(|| settings.key_file());
    let access = Access::for_reading(node, &target, key_file.as_deref()).await;
    Ok((Repository::open(&target, &access).await?, target))
}

/// Makes a backup.
pub fn create(node: &Location, to: Target, args: CreateOptions, json: bool) -> Pending<'_, ()> {
    Box::pin(async move {
        let (target, settings) = resolve(node, to.address, "--to").await?;
        let key_file: Option<PathBuf> = to.key_file.or_else(|| settings.key_file());
        let scope = match (args.domain, args.account) {
            (Some(text), _) => {
                Some(Domain::parse(clean_address(&text).trim_start_matches('@')).map(|it| it.to_string()))
            }
            (_, Some(text)) => Some(Address::parse(&clean_address(&text)).map(|it| it.folded().to_string())),
            (None, None) => None,
        };
        let invalid = |error| Failure::new(Exit::Usage, format!("invalid --domain or --account: {error}"));
        let mut options = Options {
            scope: scope.transpose().map_err(invalid)?,
            exclusions: settings.exclusions(),
            full: args.full,
            shows_progress: !json,
            retry_since: None,
        };
        let exclusions = &mut options.exclusions;
        exclusions
            .folders
            .extend(args.exclude_folder.iter().map(|text| trim(text).to_owned()));
        exclusions
            .accounts
            .extend(args.exclude_account.iter().map(|text| clean_address(text)));
        exclusions.before = args.exclude_older_than.map_or(exclusions.before, ago);

        let client = node.client().await?;
        check_user(node, &client, &target, "backup").await?;
        let source = create::read_scope(&client, options.scope.as_deref()).await?;
        let access = Access::find(&client, &target, key_file.as_deref()).await?;
        let result = match Repository::open_or_create(&target, &access).await {
            Ok(repository) => create::create(&client, &repository, source, &options).await,
            Err(failure) => Err(failure),
        };
        match &result {
            Ok(created) => {
                let schedule = Settings::read(&client).await.unwrap_or_default();
                let event = match schedule.expects_more(&target, &created.snapshot) {
                    true => BackupEvent::CreatedPart,
                    false => event_of(created),
                };
                record(&client, &target, event).await;
            }
            Err(failure) if options.scope.is_none() => {
                record(&client, &target, BackupEvent::Failed(failure.message.clone())).await;
            }
            Err(_) => {}
        }
        let created = result?;
        warn_of_medium(node, &target).await;
        if !access.has_key() {
            output::note(
                "warning: the backup is not encrypted, and it holds all mail, password hashes and private keys; \
             --key-file encrypts it",
            );
        }
        print_created(&created, json)?;
        conclude(&created.snapshot.problems, "the backup is incomplete", json)
    })
}

/// Files that root writes to the schedule's folder would be closed to the node, and stop its backups.
async fn check_user(node: &Location, client: &Client, target: &str, job: &str) -> Result<(), Failure> {
    let Location::Dir(dir) = node else { return Ok(()) };
    let node_user = std::fs::metadata(dir.join(SOCKET)).map_or(0, |socket| socket.uid());
    if node_user == 0 || !rustix::process::geteuid().is_root() || !target.starts_with('/') {
        return Ok(());
    }
    let settings = Settings::read(client).await?;
    if settings.text(&TARGET).map(target_name) != Some(target_name(target)) {
        return Ok(());
    }
    let text = format!(
        "the node makes scheduled backups in {target}, and could not read root's files there: have the node do \
         it with `everpost job start {job}`, or run the command as its user, with `sudo -u '#{node_user}'`"
    );
    Err(Failure::new(Exit::NotAllowed, text))
}

fn print_created(created: &Created, json: bool) -> Result<(), Failure> {
    for address in &created.busy_accounts {
        output::note(&format!(
            "warning: {address} kept changing: a message that was moved just then may be missing until the next backup"
        ));
    }
    if created.target_was_damaged {
        output::note(&format!(
            "warning: {DAMAGED}; check the earlier backups with `everpost backup verify`"
        ));
    }
    for note in &created.snapshot.notes {
        output::note(&output::visible(note));
    }
    if json {
        return output::json(created);
    }
    let snapshot = &created.snapshot;
    output::line(&format!(
        "backup {}: accounts: {}, messages: {} ({}), new messages: {}, written: {}",
        snapshot.id,
        snapshot.accounts,
        snapshot.messages,
        octets(snapshot.bytes),
        created.new_messages,
        octets(created.new_bytes)
    ));
    Ok(())
}

/// Lists the backups in a target.
pub fn list(node: &Location, source: Target, json: bool) -> Pending<'_, ()> {
    Box::pin(async move {
        let (repository, _) = open(node, source).await?;
        let (snapshots, problems) = repository.snapshots().await?;
        let row = |snapshot: &Snapshot| {
            vec![
                snapshot.id.clone(),
                format_time(snapshot.time),
                snapshot.cluster.chars().take(8).collect(),
                match (&snapshot.scope, snapshot.exclusions.describe()) {
                    (Some(scope), _) => scope.clone(),
                    (None, Some(_)) => "partial".to_owned(),
                    (None, None) if snapshot.point => "everything (point)".to_owned(),
                    (None, None) => "everything".to_owned(),
                },
                snapshot.accounts.to_string(),
                snapshot.messages.to_string(),
                octets(snapshot.bytes),
                if snapshot.problems.is_empty() { "yes" } else { "no" }.to_owned(),
                snapshot.exclusions.describe().unwrap_or_default(),
            ]
        };
        if json {
            output::json(&snapshots)?;
        } else {
            let headings = [
                "ID", "TIME", "CLUSTER", "SCOPE", "ACCOUNTS", "MESSAGES", "SIZE", "COMPLETE", "EXCLUDES",
            ];
            output::table(&headings, &snapshots.iter().map(row).collect::<Vec<_>>(), "no backups");
        }
        conclude(&problems, "some backups cannot be read", json)
    })
}

/// Checks the files of all backups in a target, or of one.
pub fn verify(node: &Location, source: Target, id: Option<String>, json: bool) -> Pending<'_, ()> {
    Box::pin(async move {
        let (repository, target) = open(node, source).await?;
        let verified = verify::verify(&repository, id.as_deref()).await?;
        // It works without a node too.
        if id.is_none()
            && let Ok(client) = node.client().await
            && let Ok(status) = client.call(endpoints::STATUS).await
            && (verified.clusters.contains(&status.cluster) || !verified.problems.is_empty())
        {
            record(
                &client,
                &target,
                BackupEvent::Verified(verified.problems.first().cloned()),
            )
            .await;
        }
        if json {
            output::json(&verified)?;
        } else if verified.problems.is_empty() {
            let (backups, messages) = (verified.backups, verified.messages);
            output::line(&format!(
                "no problems found; backups: {backups}, different messages: {messages}"
            ));
        }
        let advice = "the verification failed; the next backup replaces what the cluster still has";
        conclude(&verified.problems, advice, json)
    })
}

/// Removes backups, and the files that no other backup needs.
pub fn prune(node: &Location, source: Target, args: PruneOptions, json: bool) -> Pending<'_, ()> {
    Box::pin(async move {
        let (repository, _) = open(node, source).await?;
        let mut ids = args.remove;
        let all = repository.snapshot_ids().await?;
        if let Some(id) = ids.iter().find(|id| !all.contains(id)) {
            let text = format!(
                "{} has no backup {id:?}: see `everpost backup list`",
                repository.location()
            );
            return Err(Failure::new(Exit::NoSuchObject, text));
        }
        if args.keep.is_some() || args.keep_last.is_some() {
            let retention = Retention {
                within: args.keep.unwrap_or_default(),
                last: args.keep_last.unwrap_or_default(),
            };
            let mut others = repository.snapshots().await?.0;
            others.retain(|snapshot| !ids.contains(&snapshot.id));
            ids.extend(retention.expired(&others, now()));
        }
        if args.consent.dry_run || !args.consent.yes {
            let plan = prune::prune(&repository, &ids, true).await?;
            if args.consent.dry_run || (plan.files == 0 && plan.removed.is_empty()) {
                return print_pruned(&plan, json);
            }
            output::note(&describe(&plan));
            if !output::confirmed("Type yes to continue: ", "yes")? {
                return Err(Failure::new(Exit::Failed, "nothing was removed"));
            }
        }
        print_pruned(&prune::prune_briefly(&repository, &ids).await?, json)
    })
}

/// Encrypts all backups in a target with a new key.
pub fn rotate_key<'a>(
    node: &'a Location,
    source: Target,
    new_key: &'a Path,
    consent: Consent,
    json: bool,
) -> Pending<'a, ()> {
    Box::pin(async move {
        let (target, settings) = resolve(node, source.address, "--from").await?;
        let old_key = source.key_file.or_else(|| settings.key_file());
        let access = Access::for_reading(node, &target, old_key.as_deref()).await;
        let rotation = Rotation::open(&target, &access, new_key).await?;
        // It works without a node too. A remote one has other files.
        let client = match node.client().await {
            Ok(client) if !client.is_remote() && Settings::read(&client).await.is_ok() => Some(client),
            _ => None,
        };
        if let Some(client) = &client {
            check_user(node, client, &target, "rotate-key").await?;
        }
        if consent.dry_run || !consent.yes {
            let plan = rotation.plan().await?;
            let text = match plan.changed {
                true => format!(
                    "backups to encrypt again: {}; free space needed: {}; afterwards only {} opens them",
                    plan.backups,
                    octets(plan.bytes),
                    new_key.display()
                ),
                false => "the target has this key already; only unused files are to be deleted".to_owned(),
            };
            if consent.dry_run && json {
                return output::json(&plan);
            } else if consent.dry_run {
                output::line(&text);
                return Ok(());
            }
            output::note(&text);
            if !output::confirmed("Type yes to continue: ", "yes")? {
                return Err(Failure::new(Exit::Failed, "nothing was changed"));
            }
        }
        let rotated = rotation.run().await?;
        if let Some(warning) = &rotated.warning {
            output::note(&format!("warning: the old key still opens files, because {warning}"));
        }
        match &client {
            Some(client) => adopt_key(client, &target, new_key).await.map_err(|failure| {
                let text = format!(
                    "the target has the new key, but the cluster names the old file: {failure}; run this again"
                );
                Failure::new(failure.exit, text)
            })?,
            None => {
                output::note("If a cluster uses this target, name the new key in `backup.key_file` or `target set`.")
            }
        }
        output::note(
            "warning: a recovery file from before the rotation no longer opens this target. Keep a new recovery file: \
             `everpost backup recovery-file FILE`.",
        );

        if json {
            return output::json(&rotated);
        }
        let state = if rotated.changed {
            "the key is replaced"
        } else {
            "the target had this key already"
        };
        output::line(&format!(
            "{state}; backups: {}, written: {}",
            rotated.backups,
            octets(rotated.bytes)
        ));
        Ok(())
    })
}

/// Gives the new key file to the schedule and to the named targets that use this target.
async fn adopt_key(client: &Client, target: &str, key_file: &Path) -> Result<(), Failure> {
    let path = std::path::absolute(key_file).unwrap_or_else(|_| key_file.to_owned());
    let path = path.to_string_lossy().into_owned();
    let node = client.call(endpoints::STATUS).await?.node.to_string();
    let is_same = |other: &str| target_name(other) == target_name(target);
    for mut named in client.call(endpoints::TARGETS).await? {
        if !is_same(&named.location.address) {
            continue;
        }
        if named.location.node.as_ref().is_none_or(|other| *other == node) {
            named.location.key_file = Some(path.clone());
            client.send(endpoints::SET_TARGET, &named).await?;
        } else {
            let name = output::visible(&named.name);
            output::note(&format!(
                "warning: the target {name} is on another node: give it the new key with `target set`"
            ));
        }
    }
    if Settings::read(client).await?.text(&TARGET).is_some_and(is_same) {
        let (name, value) = (KEY_FILE.name.to_owned(), Some(path.clone()));
        client.send(endpoints::SET_SETTING, &Setting { name, value }).await?;
        output::note(&format!(
            "The schedule now uses {path}. Every node that makes backups must be able to read it."
        ));
    }
    Ok(())
}

fn print_pruned(pruned: &Pruned, json: bool) -> Result<(), Failure> {
    if json {
        return output::json(pruned);
    }
    output::line(&describe(pruned));
    if let Some(warning) = &pruned.warning {
        output::note(&format!("warning: {warning}"));
    }
    Ok(())
}

fn describe(pruned: &Pruned) -> String {
    let verb = if pruned.dry_run { "to remove" } else { "removed" };
    let backups = pruned
        .removed
        .iter()
        .map(|id| format!("{verb}: backup {}\n", output::visible(id)));
    let (files, size, kept) = (pruned.files, octets(pruned.bytes), pruned.kept.len());
    format!(
        "{}unused files {verb}: {files} ({size}); backups kept: {kept}",
        backups.collect::<String>()
    )
}

async fn record(client: &Client, target: &str, event: BackupEvent) {
    if let Err(failure) = report(client, target, event).await {
        output::note(&format!("warning: the cluster could not record the result: {failure}"));
    }
}

/// Prints the problems, and fails if there are any. A JSON result is not followed by a JSON error.
fn conclude(problems: &[String], summary: &str, json: bool) -> Result<(), Failure> {
    for problem in problems {
        output::note(&output::visible(problem));
    }
    match problems.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(Exit::Failed, if json { "" } else { summary })),
    }
}
