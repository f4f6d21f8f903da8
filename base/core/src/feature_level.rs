//! The feature level that each feature needs.
//!
//! A cluster reaches a level only when all of its nodes support it. The numbers are replicated state and never change.

/// Records, and every feature that keeps its state in them.
pub const RECORDS: u32 = 2;
/// Queue entries with a delivery plan.
pub const DELIVERY_PLANS: u32 = 2;
/// A stored outcome has only the variant of a refusal, without its text.
pub const REFUSAL_CODES: u32 = 2;

/// Every node enforces an account's access rules. An older node would let a disabled account log in.
pub const ACCESS_RULES: u32 = 3;
/// Every node has the RPC service for logins.
pub const LOGIN_SERVICE: u32 = 3;
/// Routes that pin a smart host's certificate.
pub const PINNED_CERTIFICATES: u32 = 3;
/// The op that drops a mailbox's unused keywords.
pub const DROP_KEYWORDS: u32 = 3;
/// Mailbox names that contain `%` or `*`.
pub const WILDCARDS_IN_NAMES: u32 = 3;
/// A removed node may rejoin at any time.
pub const REJOIN_ANY_TIME: u32 = 3;
/// An island records the initial flags of a message that the trunk may also add.
pub const ISLAND_INITIAL_FLAGS: u32 = 3;

/// The op behind IMAP's MULTIAPPEND and REPLACE.
pub const BATCH_APPEND: u32 = 4;

/// The op that loads mail for an import or a restore.
pub const BULK_LOAD: u32 = 5;
/// The retention op.
pub const RETENTION: u32 = 5;
/// Every node verifies imported password hashes.
pub const IMPORTED_HASHES: u32 = 5;
/// Every node can be restarted on request.
pub const REMOTE_RESTART: u32 = 5;
/// The cold tier. Older nodes cannot read stubs and do not answer claims.
pub const COLD_TIER: u32 = 5;

/// Strict durability in a storage policy. Older nodes would accept mail with fewer copies.
pub const STRICT_DURABILITY: u32 = 6;
/// Mailbox groups can be added to a site, and a node need not hold all of them.
pub const LARGE_SITES: u32 = 6;
/// Border nodes relay for their sites.
pub const BORDER_NODES: u32 = 6;
/// Every node pushes the changes of its login state to the others.
pub const LOGIN_PUSH: u32 = 6;
/// Every node understands node heartbeats, so idle groups can become quiescent.
pub const NODE_HEARTBEATS: u32 = 6;
/// The op that merges an island in steps.
pub const MERGE_STEPS: u32 = 6;
/// Every node answers the survivor mode requests `Waiting` and `BarrierAge`.
pub const SURVIVOR_TAKEOVER: u32 = 6;
/// Alerts and quota warnings. An older node would not report its health, and would show the secret URLs.
pub const ALERTS: u32 = 7;
/// Nodes exchange health reports, so a sick node can be relieved.
pub const NODE_HEALTH: u32 = 7;
/// Every node tests a target of backups on request.
pub const BACKUP_TARGET_TEST: u32 = 7;
/// The file with the results of backups that the directory has not taken yet.
pub const BACKUP_RESULTS_FILE: u32 = 7;
/// The op that gives restored deleted mail its time of deletion.
pub const DELETION_TIMES: u32 = 7;
/// The op that merges an account's password and restrictions, and their changes without a quorum.
pub const LOGIN_CHANGES: u32 = 7;
/// The op that renames an account.
pub const RENAME_ACCOUNT: u32 = 7;
/// Lists with more members than an alias may have, and the compressed entries of mail to them in an outbox.
pub const LARGE_LISTS: u32 = 7;
/// Shares that hold while their owner is disabled. Older nodes would hide them from the successor.
pub const HANDOVER: u32 = 7;
/// After a recovery, a group keeps flags and subscriptions as of the fork, and what it has merged since.
pub const FORK_FLAGS: u32 = 7;
/// Ops on several messages store flags by range, schedule their pruning in lists, and name UIDs in the manifest.
pub const RANGES: u32 = 7;
/// Delivery attempts hold a short lease, and renew it.
pub const QUEUE_LEASES: u32 = 7;
/// The spool marks mail that no other node has. Older nodes would offer it to a group and keep the mark.
pub const SOLE_SPOOL: u32 = 7;
/// A replica serves until that of the group's new incarnation is complete.
pub const STAGED_INCARNATIONS: u32 = 7;
/// Every node has the RPC service that recovers a site from disk images.
pub const ROLLBACK_RECOVERY: u32 = 7;
/// Sieve scripts with extensions that older nodes cannot compile, and the setting for redirects.
pub const SIEVE_EXTENSIONS: u32 = 7;
/// The op that releases or drops a queue entry only if it is still held.
pub const CONTROL_HELD: u32 = 7;
/// RSA certificates by ACME. Older nodes would not serve them, and would withdraw their TLSA records.
pub const ACME_RSA: u32 = 7;
/// Messages whose `Delivered-To` field is not in their blob, and the op that delivers them.
pub const DELIVERED_TO: u32 = 7;
/// The `versions` option in the S3 target of a cold tier.
pub const S3_VERSIONS: u32 = 7;
/// Routes by sender, which older nodes would ignore, and with DKIM or OAuth options, which they cannot read.
pub const ROUTE_OPTIONS: u32 = 7;
/// Split delivery, domain aliases and footers, which older nodes would ignore.
pub const DOMAIN_ROUTING: u32 = 7;
/// Replaced keys of the authority, nodes, web sessions and links. Older nodes would go on using the first ones.
pub const CLUSTER_KEYS: u32 = 7;
/// Journal reports, and the copies that a legal hold preserves. Older nodes would deliver those to INBOX.
pub const ARCHIVING: u32 = 7;
/// Subscribed calendars, which older nodes would let users change.
pub const SUBSCRIBED_CALENDARS: u32 = 7;
/// The share of all calendars with a delegate, which older nodes would ignore.
pub const CALENDAR_DELEGATION: u32 = 7;
/// Records that count towards no quota. Older nodes would count them.
pub const QUOTA_EXEMPT_RECORDS: u32 = 7;
/// The replicas of a group divide the reading of messages for the full-text index, and send each other the documents.
pub const SHARED_INDEXING: u32 = 7;
/// Imported DKIM keys. Older nodes would sign with the wrong selector.
pub const DKIM_IMPORT: u32 = 7;
/// Checkpoints of the audit log, for which every node must announce what it prunes.
pub const AUDIT_CHECKPOINTS: u32 = 7;
/// The sending policy, which older nodes would ignore, and delivery plans that mark the administrator's actions.
pub const SENDING_POLICY: u32 = 7;
/// The replacement of DNSSEC, SRS and ACME keys, and the job for backup keys. Older nodes know only one key of each.
pub const SERVICE_KEYS: u32 = 7;
/// Every node verifies imported MD5, PBKDF2, SCRAM and yescrypt hashes.
pub const MORE_HASH_SCHEMES: u32 = 7;
/// Every node serves users' invitation links, and enforces expired passwords.
pub const INVITATIONS: u32 = 7;
/// Every node enforces login policies and the protocols of app passwords.
pub const LOGIN_POLICY: u32 = 7;
/// LDAP sources with pinned certificates, and the login names and renames of their users.
pub const LDAP_LOGINS: u32 = 7;
/// Small blobs that travel with their commands, and stand in the log until they have files.
pub const PIGGYBACKED_BLOBS: u32 = 7;
/// The op that checks the name of the mailbox that it appends to.
pub const APPEND_BY_NAME: u32 = 7;
/// The op that counts a message's recipients and queues it.
pub const SUBMIT: u32 = 7;
/// A new message joins the thread of a stored relative. Older nodes would show it in a thread of its own.
pub const STORED_THREADS: u32 = 7;
/// The UIDs that a load has reserved stay reserved when their mailbox is renamed.
pub const RENAMED_LOADS: u32 = 7;
/// Short forms of JMAP states, which older nodes cannot expand.
pub const SHORT_STATES: u32 = 7;
/// The op that changes the special use of a mailbox.
pub const SET_SPECIAL_USE: u32 = 7;
/// One node tells the others which messages were announced to an IMAP session, for `\Recent`.
pub const SHARED_RECENT: u32 = 7;
/// The special uses of the mailboxes for snoozed and scheduled mail.
pub const TIMED_MAILBOXES: u32 = 7;
/// Meetings that a user organizes in someone else's calendar. Older nodes would send their messages as its owner.
pub const HOSTED_MEETINGS: u32 = 7;
/// Rooms and equipment. Older nodes would leave their invitations unanswered.
pub const RESOURCES: u32 = 7;
/// Counter-proposals, which older nodes would send as answers.
pub const COUNTER_PROPOSALS: u32 = 7;
/// Cancellations that wait for the second half of a move, which older nodes would not withdraw.
pub const DEFERRED_CANCELLATIONS: u32 = 7;
/// The birthday calendar, which older nodes would not find.
pub const BIRTHDAY_CALENDAR: u32 = 7;
/// The author of a calendar object, which older nodes would drop when they rewrite it.
pub const OBJECT_AUTHORS: u32 = 7;
/// File storage. Older nodes would count deleted files towards the quota, and could not back files up.
pub const FILES: u32 = 7;
/// A cold tier by last access. Older nodes would neither record reads nor heed them.
pub const TIER_BY_ACCESS: u32 = 7;
/// The op that changes several settings at once.
pub const SET_SETTINGS: u32 = 7;
/// A node with closed replicas asks its peers which purged blobs are unused.
pub const PURGE_THROUGH_PEERS: u32 = 7;
/// Edges, which older nodes would neither dial nor publish in DNS.
pub const EDGES: u32 = 8;
/// Updates through a DNS provider's API or dyndns2, which older nodes would not send.
pub const DNS_PROVIDERS: u32 = 8;
/// Slow heartbeats over metered uplinks, which older nodes would take for a failure.
pub const METERED_IDLE: u32 = 8;
/// The fallback relay, which older nodes would ignore.
pub const FALLBACK_RELAY: u32 = 8;
/// ACME's external account binding and profiles. Older nodes would order without them, and would show the MAC key.
pub const ACME_OPTIONS: u32 = 8;
/// The `addressing` option in the S3 target of a cold tier or of backups, which older nodes cannot parse.
pub const S3_ADDRESSING: u32 = 8;
/// Webhooks with a login, a header or a format. Older nodes would post without them, and would show the header.
pub const WEBHOOK_OPTIONS: u32 = 8;
/// Every node verifies imported bcrypt-sha256 hashes.
pub const BCRYPT_SHA256: u32 = 8;
/// Ops that depend on an account's state, on an empty mailbox, or on a record's value.
pub const CONDITIONAL_WRITES: u32 = 8;
/// Folders whose members are stored under an id. Older nodes would look for them under the folder's path.
pub const FOLDER_IDS: u32 = 8;
/// Folder ETags, checksums and chunked uploads. Older nodes would change files and leave the ETags as they are.
pub const FILE_SYNC: u32 = 8;
/// The document editor, rollbacks and the check of names. Older nodes would drop an editor's lock and a file's history.
pub const FILE_DESKTOPS: u32 = 8;
/// A failed message waits for the delivery of its bounce. Older nodes would leave it in the queue.
pub const BOUNCE_KEEPER: u32 = 8;
/// A survivor's changes to an account that has moved meanwhile are merged in its new group.
pub const FORWARDED_MERGES: u32 = 8;
/// A user's private metadata in another's account counts towards no quota.
pub const GUEST_METADATA: u32 = 8;
/// Added groups get the mirror of a mirrored domain.
pub const DOMAIN_MIRRORS: u32 = 8;
/// Placement heeds the sizes of disks. Older planners would move the replicas back.
pub const DISK_SIZES: u32 = 8;
/// Message structures are stored in the order of their arrival.
pub const ORDERED_STRUCTURES: u32 = 8;
/// The op that queues outbound mail leases it to the leader, and its blob gets no file if it leaves soon.
pub const FIRST_LEASE: u32 = 8;
/// The files of log segments are reused. Older nodes could not read such a log.
pub const RECYCLED_SEGMENTS: u32 = 8;
/// A backup's key and credentials are settings. Older nodes would show them, and would back up without them.
pub const BACKUP_SECRETS: u32 = 8;
/// The results of the go-live check are stored.
pub const GO_LIVE: u32 = 8;
/// Collectors. Older nodes would not collect for the accounts whose group they lead.
pub const COLLECTORS: u32 = 8;
/// A migration has `more_dav` and `graph`. An older node would leave them out, and call the account complete.
pub const GROUPWARE_SERVERS: u32 = 8;
/// The spam campaigns that users report are records.
pub const CAMPAIGNS: u32 = 8;
/// A route has the options `preset`, `rewrite` and `sender`, which older nodes cannot parse.
pub const PROVIDER_OPTIONS: u32 = 8;
/// Listed sessions and password recovery. Older nodes would drop the list, and would take a recovery link's challenge
/// for a login's.
pub const SELF_HELP: u32 = 8;
/// Mail over the five-minute limit is paced. Older nodes would release it from the outbox at once.
pub const PACING: u32 = 8;
/// An account has its own IMAP prefix and separator, which older nodes would not show.
pub const IMAP_NAMESPACES: u32 = 8;
/// User groups, and the limits on who books a room or uses an application. Older nodes would ignore them.
pub const USER_GROUPS: u32 = 8;
/// Files and collections pass to another account. Older nodes would not follow their links and feeds there.
pub const OWNERSHIP_TRANSFER: u32 = 8;
/// Every node enforces the policies of tenants, domains and accounts, and knows the app password scopes `calendars` and
/// `files`.
pub const POLICIES: u32 = 8;
/// Bookings that follow their meetings, a room's time zone, and a leaver's meetings. Older nodes would drop that work.
pub const MEETING_CHECKS: u32 = 8;
/// The server finishes an interrupted move between accounts, or split of a series. Older nodes would not.
pub const PENDING_WRITES: u32 = 8;
/// A state records the terms of its history, so that a replica which has diverged is found and merged.
pub const FORK_BY_LOG_ID: u32 = 9;
/// UIDs jump when the trunk goes on without a voter that may have had an island.
pub const UID_JUMPS: u32 = 9;
/// An island's journal records its runs, so that a journal which a restored disk has continued is merged as well.
pub const JOURNAL_RUNS: u32 = 9;
/// A mailbox remembers where its MODSEQs were lifted, so that a client from before a fork gets the exact changes.
pub const EXACT_RESYNC: u32 = 9;
/// The log keeps a summary, and every node serves single entries to a peer whose own are corrupt.
pub const LOG_REPAIR: u32 = 9;
/// Every node verifies its content on request and reports lost messages, which can be given up.
pub const LOST_MESSAGES: u32 = 9;
/// Recalls. Older nodes would let users undelete or release a recalled message.
pub const RECALLS: u32 = 9;
/// A node that stops in order records whether it was the last, and then starts alone without the long wait.
pub const LAST_TO_STOP: u32 = 9;
/// Files and folders keep their ids through a transfer of ownership. Older nodes would show other ids.
pub const INHERITED_IDS: u32 = 9;
/// A single file can be shared with colleagues. Older nodes would serve such a share, but could not revoke it.
pub const FILE_SHARES: u32 = 9;
/// The setting `dns.dmarc_policy`, and a query in a dyndns2 endpoint. Older nodes would send other updates.
pub const DNS_PLAN: u32 = 9;
/// Nodes report their health checks and the outcomes of outbound mail to each other, and a rollback leaves a record.
pub const GOALS: u32 = 9;
/// The setting `encryption.required`. Older nodes would admit a node without a key, and would upload clear messages.
pub const REQUIRED_ENCRYPTION: u32 = 9;
/// A cold message's header is kept beside its stub. Older nodes would leave it behind when the message is purged.
pub const COLD_HEADERS: u32 = 9;
/// The setting `backup.follow`. Older nodes would not follow, and could not read its reports.
pub const BACKUP_FOLLOWING: u32 = 9;
/// A collector logs in with an OAuth refresh token. Older nodes would ignore it.
pub const COLLECTOR_TOKENS: u32 = 9;
/// Blobs over 51 MiB. Older nodes can neither store nor read them.
pub const LARGE_MESSAGES: u32 = 9;
/// A domain can be suspended. Older nodes would let its users log in.
pub const SUSPENDED_DOMAINS: u32 = 9;
/// Submitted mail is copied to Sent. Older nodes would store no copy, and would not remove one that a client repeats.
pub const SENT_COPIES: u32 = 9;
/// The status of sent mail is a record without a quota. Older nodes would count it, and record no results.
pub const SENT_STATUS: u32 = 9;
/// The value `recommended` of the settings for DNS lists. Older nodes would ask no list.
pub const RECOMMENDED_LISTS: u32 = 9;
/// A tenant's history with senders' domains is records. Older nodes would judge the same mail without it.
pub const DOMAIN_HISTORY: u32 = 9;
/// A survivor's records are merged into those that are retained of a removed account, and one of those can be deleted.
pub const RETAINED_RECORD_CHANGES: u32 = 9;
/// A node asks another's search index for the files in `winmail.dat` and signed S/MIME. Older nodes cannot decode that.
pub const WRAPPED_FILES: u32 = 9;
/// After a merge, a booking is not compared with its meeting for a while. Older nodes would drop the waiting checks.
pub const HELD_CHECKS: u32 = 9;
