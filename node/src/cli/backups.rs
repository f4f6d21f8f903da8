//! `everpost backup`: passes its arguments to the crate `backup`.

use admin_client::{Failure, Location};
use backup::commands::{self, CreateOptions, PruneOptions, Target};
use backup::restore::{self, RestoreOptions};
use ctl::cli::{Backup, BackupSource};

pub(super) async fn run(node: &Location, command: Backup, json: bool) -> Result<(), Failure> {
    let target = |address, key_file| Target { address, key_file };
    let source_of = |source: BackupSource| target(source.from, source.key_file);
    match command {
        Backup::Create(args) => {
            let options = CreateOptions {
                domain: args.domain,
                account: args.account,
                exclude_folder: args.exclude_folder,
                exclude_account: args.exclude_account,
                exclude_older_than: args.exclude_older_than,
                full: args.full,
            };
            commands::create(node, target(args.to, args.key_file), options, json).await
        }
        Backup::List(source) => commands::list(node, source_of(source), json).await,
        Backup::Verify { source, id } => commands::verify(node, source_of(source), id, json).await,
        Backup::Prune(args) => {
            let options = PruneOptions {
                keep: args.keep,
                keep_last: args.keep_last,
                remove: args.remove,
                consent: args.consent.into(),
            };
            commands::prune(node, source_of(args.source), options, json).await
        }
        Backup::RotateKey {
            source,
            new_key_file,
            consent,
        } => commands::rotate_key(node, source_of(source), &new_key_file, consent.into(), json).await,
        Backup::RecoveryFile { file } => backup::recovery_file::write(node, &file, json).await,
        Backup::Restore(args) => {
            let options = RestoreOptions {
                domain: args.domain,
                account: args.account,
                mailbox: args.mailbox,
                into: args.into,
                folder: args.folder,
                overwrite: args.overwrite,
                at: args.at,
                id: args.id,
                skip_corrupt: args.skip_corrupt,
                same_person: args.same_person,
                only_mail: false,
                consent: args.consent.into(),
            };
            restore::run(node, target(args.from, args.key_file), options, json).await
        }
    }
}
