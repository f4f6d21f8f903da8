//! The examples in the help of the common commands.

use clap::Command;

/// Each is shown in the help of its command and of that command's noun.
pub(super) const EXAMPLES: &[&str] = &[
    "quickstart --detach",
    "quickstart stop",
    "setup --domain example.org --hostname mx1.example.org",
    "setup --join TOKEN",
    "cluster restart --dry-run",
    "config check --config /etc/everpost/everpost.toml",
    "cluster init --config /etc/everpost/everpost.toml --name mx1",
    "run --config /etc/everpost/everpost.toml",
    "status --config /etc/everpost/everpost.toml",
    "status --groups",
    "domain add example.org",
    "domain dns example.org",
    "domain check example.org",
    "domain ds example.org",
    "domain record add example.org www A 192.0.2.80",
    "domain delegate example.org --zone mail.example.org",
    "domain nsupdate example.org --server ns1.example.net --key-file everpost.key",
    "domain set example.org --catch-all ann@example.org",
    "key generate /etc/everpost/data.key",
    "key decrypt /var/lib/everpost/manifest/1.tsv --key-file /etc/everpost/data.key --to manifest.tsv",
    "dkim list example.org",
    "dkim rotate example.org",
    "filter show --account ann@example.org",
    "filter set hold 12 --domain example.org",
    "filter set newsletter on --account news@example.org",
    "filter resume ann@example.org",
    "account add ann@example.org --password-file ann.txt --quota 5GB",
    "account import /etc/dovecot/users --domain example.org --dry-run",
    "account show ann@example.org",
    "account passwd ann@example.org",
    "account disable ann@example.org",
    "account enable ann@example.org",
    "account kick ann@example.org",
    "account restrict ann@example.org --read-only --no-send",
    "account restrict ann@example.org --none",
    "account send-as ann@example.org --grant boss@example.org",
    "account send-as shop@example.org --grant @example.org",
    "account quota ann@example.org 10GiB",
    "account forward ann@example.org --to ann@example.net --keep-copy",
    "account vacation ann@example.org --file away.txt --until 2031-05-17",
    "account vacation ann@example.org --off",
    "account remove ann@example.org --dry-run",
    "undelete ann@example.org --list",
    "undelete ann@example.org --mailbox Projects --since yesterday",
    "purge ann@example.org --mailbox Trash --dry-run",
    "purge --status",
    "legal-hold add ann@example.org --reason case-17",
    "cert enable --contact ann@example.org",
    "cert list",
    "storage set example.org --tier /mnt/cold --after 180d",
    "storage set example.org --compression off",
    "cert renew mail.example.org",
    "classifier show ann@example.org",
    "classifier train ann@example.org --shared",
    "classifier reset ann@example.org --dry-run",
    "report list --domain example.org --since 7d",
    "report show 3f9c2a71b0de",
    "share add info@example.org ann@example.org bob@example.org --access write",
    "share add ann@example.org anyone --mailbox Projects",
    "share remove info@example.org bob@example.org",
    "sender allow ann@example.net --account bob@example.org",
    "sender block spam.example 198.51.100.0/24",
    "sender set --account sales@example.org --greylist off",
    "sieve put lists lists.sieve --domain example.org --after",
    "sieve put main ann.sieve --account ann@example.org --activate",
    "sieve list --account ann@example.org",
    "scanner add clamd",
    "scanner add milter 127.0.0.1:8891 --name opendkim --direction outbound",
    "scanner test",
    "ban list",
    "ban clear 192.0.2.7",
    "ban clear --all",
    "alias set info@example.org ann@example.org bob@example.org",
    "alias remove info@example.org -y",
    "list add all@example.org --owner ann@example.org ann@example.org bob@example.org",
    "list members all@example.org --add eve@example.org",
    "node add mx2",
    "node join --config /etc/everpost/everpost.toml --token TOKEN",
    "node drain mx2",
    "node replace mx2 --with mx4",
    "node remove mx2 --dry-run",
    "group move --group 3 --from mx1 --to mx4",
    "setting set postmaster ann@example.org",
    "setting set login.default_domain example.org",
    "setting set relay.trusted_networks 192.168.1.0/24,10.0.0.7",
    "setting set replace_after 12h",
    "queue list --older-than 4h",
    "queue retry --destination example.net",
    "hold list --since today --reason spam",
    "hold release 3f9c2a71",
    "hold delete --sender example.net --before 7d",
    "daily-report show --today",
    "import imap ann@example.org --server old.example.org --password-file ann.txt --dry-run",
    "import imap --list accounts.csv --server old.example.org --master-user admin --password-file admin.txt",
    "import maildir ann@example.org /var/vmail/ann/Maildir",
    "import mbox ann@example.org archive.mbox --mailbox Archive",
    "export maildir --domain example.org --to /srv/export",
    "export mbox --account ann@example.org --to /srv/export --dialect mboxrd",
    "backup create --to /srv/backup/mail --key-file /etc/everpost/backup.key",
    "backup verify --from s3://backups/mail",
    "backup restore --from /srv/backup/mail",
    "backup restore --from /srv/backup/mail --account ann@example.org --mailbox Projects --at 2d",
    "backup prune --from /srv/backup/mail --keep 30d --dry-run",
    "trace --from ann@example.org --since 2h",
    "trace --to example.net --since yesterday",
    "trace --message-id 1234@mail.example.net",
    "route set example.net smtps://ann@smtp.example.net --password-file relay.txt",
    "route test bob@example.net",
    "site add berlin",
    "site token berlin mx4",
    "mirror set --site site-1 --at berlin --fail-over-after 10m",
    "uplink drain dsl --node mx1 --for 2h",
];

/// The first steps, for `everpost --help`.
const FIRST_STEPS: &[&str] = &[
    "quickstart --detach",
    "status",
    "domain add example.org",
    "account add ann@example.org",
    "setting set postmaster ann@example.org",
];

/// Adds the examples to the help of a command and of all below it. `path` is the command's words, each with a space.
pub(super) fn add(command: Command, path: &str) -> Command {
    let examples = if path.is_empty() { FIRST_STEPS } else { EXAMPLES };
    let own = examples
        .iter()
        .filter(|example| format!("{example} ").starts_with(path));
    let lines: String = own.map(|example| format!("\n  everpost {example}")).collect();
    let command = command.mut_subcommands(|verb| {
        let path = format!("{path}{} ", verb.get_name());
        add(verb, &path)
    });
    if lines.is_empty() {
        return command;
    }
    let rest = command.get_after_help().map(|text| format!("\n\n{text}"));
    command.after_help(format!("Examples:{lines}{}", rest.unwrap_or_default()))
}
