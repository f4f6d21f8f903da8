"""The steps of .ci/full by part, one row each: name, timeout in minutes, options and prerequisites.

DEFAULT is the suite, which one commit has to pass. SOAK has the repetitions, the large sizes and the exact time limits.

Sizes: SIM_SEEDS (60 fresh seeds of a family), SIM_MINUTES (2; no fresh seed of a family starts later), CAMPAIGN_SEEDS
(3000). E2E_BUILD=debug runs the end-to-end tests on the gate's binary, except those that need the shipped one.
"""

from dataclasses import replace

from rows import (
    CAMPAIGN_SEEDS,
    FIRST_RELEASE,
    LAST_RELEASE,
    LONG_HUNTS,
    MUTANTS,
    QUIET,
    RELEASES,
    SCENARIOS,
    alone,
    campaign,
    e2e,
    exactly,
    fresh,
    in_firefox,
    measure,
    mutant,
    network_test,
    on_sled,
    simulation,
    split,
    upgrade,
    with_assertions,
)
from schedule import Load, Step

# For each release but the newest, the folders whose lists of services hold on its data.
SERVICE_FIXTURES = {
    "0.11": "node/fixtures/0.11",
    "0.12": "node/fixtures/0.11,node/fixtures/0.12",
    "0.13": "node/fixtures/0.11,node/fixtures/0.12,node/fixtures/0.13",
}

# The simulation's tests that the gate or another step covers.
COVERED = ["costs::", "determinism::", "mutants::", "scenarios::every_scenario_passes"]
# For the families in which a seed takes a minute or more.
SLOW_SEEDS = CAMPAIGN_SEEDS // 30 + 1
# The suite runs a third of them, on the CPU time that its other steps leave.
KEPT_SEEDS = [simulation(f"seeds-{n}", 20, f"$SIM --fixed <(split -n r/{n}/6 simtests/seeds.txt)") for n in "123456"]

DEBIAN_PYTHON = "E2E_PYTHON=/usr/bin/python3"
NEXTCLOUD = ("namespace", "nextcloudcmd", "current_nextcloudcmd")
FEWER_FILES = "--param=files=1000 --param=mib=256"
LIGHT_LOAD = "--param=pause=0.5"
SCHEMATHESIS = '--param=schemathesis="$PWD/target/schemathesis/bin/st"'
OPENAPI_NEEDS = ["namespace", "schemathesis"]
SIEVE = "python3 store/sieve/tests/differential.py --binary $OUT/debug/interpret"
FUZZ = "FUZZER=$OUT/fuzzer/fuzzer .ci/fuzz"
RUSTDOC = "RUSTDOCFLAGS='-Dwarnings --cfg tokio_unstable' cargo doc --no-deps --workspace --locked --keep-going -q"
DENY = "PATH=$PATH:$PWD/target/deny/bin cargo-deny --locked --log-level error check bans licenses sources"
PACKAGES = "end_to_end $DEBUG packages"
COMPARE = "python3 bench/compare.py --binary $OUT/release/everpost --scale 0.01 --rounds 1"

# Each keeps the disks of its nodes in memory.
SICK_NODES = [
    replace(step, gigabytes=3)
    for step in split(
        e2e("sick_nodes", 15, needs=["namespace"]),
        busy="one_busy or all_slow",
        slow="one_sick and (slow or hung)",
        full="one_sick and (full or no_space)",
        sick="one_sick",
        two_full="one_healthy and (full or space)",
        two_slow="one_healthy and slow",
        two="one_healthy",
        purge="purge_on",
        purges="purge",
    )
]
BUSY_NODES, *OTHER_SICK_NODES = SICK_NODES

# The modules of the webmail that also run in Firefox.
WEBMAIL = [
    e2e(f"webmail{suffix}", 30, needs=["browser", "namespace"])
    for suffix in (
        *("", "_list", "_search", "_reading", "_reader", "_formats", "_compose", "_editor", "_files", "_documents"),
        *("_later", "_settings", "_self_help", "_device", "_reminders", "_hostile", "_safety", "_notices", "_phone"),
        *("_people", "_printing"),
        *("_calendar", "_delivery", "_meetings", "_unsaved", "_invitations", "_team"),
    )
]
FIREFOX_SMOKE_TEST = "e2e-webmail_formats"

DEFAULT = {
    # These run alone, and together take at most 20 minutes.
    "quiet": [
        e2e("real_programs", 8, load=QUIET),
        e2e("survivor", 8, load=QUIET),
        e2e("kill_nine", 15, "--rounds 4 --seed 2", load=QUIET),
        e2e("cut", 15, needs=["namespace"], load=QUIET),
        e2e("floating", 15, needs=["namespace"], load=QUIET),
        e2e("webmail_outages", 20, needs=["browser", "namespace", "nftables"], load=QUIET),
        e2e("sites", 15, load=QUIET),
        e2e("lockout", 15, needs=["namespace"], load=QUIET),
        e2e("office_logins", 15, "--param=users=120", needs=["namespace"], load=QUIET),
        e2e("timed_mail", 20, load=QUIET),
        replace(BUSY_NODES, load=QUIET),
    ],
    "e2e": [
        e2e("referrals", 10, needs=["alpine"]),
        e2e("postfix", 15),
        e2e("smart_hosts", 60),
        e2e("real_servers", 30, needs=["exim", "mail_dkim"]),
        e2e("providers", 15),
        e2e("split_delivery", 15),
        e2e("sendmail", 15),
        e2e("sink", 15),
        e2e("kill_all", 15, "--rounds 1 --seed 1"),
        on_sled(e2e("kill_all", 15, "--rounds 1 --seed 1")),
        e2e("lost", 15),
        e2e("returned", 15),
        e2e("last_copy", 15),
        e2e("checkpoints", 5),
        e2e("power_cuts", 20, needs=["namespace"]),
        e2e("exits", 15, needs=["namespace"]),
        e2e("daily_work", 30),
        e2e("command_line", 20),
        e2e("trace", 15),
        e2e("smuggling", 15),
        e2e("certificates", 15),
        e2e("authentication", 15),
        e2e("list_mail", 15),
        e2e("forwarding", 15),
        e2e("large_lists", 15),
        e2e("sending_rules", 15, "-m 'not cluster'"),
        e2e("sending_rules", 15, "-m cluster", variant="cluster"),
        e2e("spf_agreement", 15, needs=["namespace"]),
        e2e("outbound_tls", 15),
        e2e("trust_store", 15),
        e2e("web", 15),
        e2e("reverse_proxy", 15, needs=["namespace", "proxies"]),
        e2e("pebble", 15),
        e2e("acme_options", 10),
        e2e("acme_renewal", 15),
        e2e("legacy_tls", 15),
        e2e("dns_check", 15, needs=["namespace", "internet"]),
        e2e("dns_failover", 15, needs=["namespace"]),
        e2e("dns_update", 15, needs=["namespace"]),
        e2e("sender_checks", 15),
        e2e("dns_lists", 15, needs=["namespace"]),
        e2e("held_mail", 15),
        *split(e2e("scanners", 15, needs=["namespace", "scanners"]), amavis="amavis", spamd="spamd"),
        e2e("spam", 15),
        e2e("spam_training", 15),
        e2e("attachments", 15),
        e2e("spellings", 30, needs=["gmime"]),
        e2e("dovecot_imap", 15),
        e2e("cut_over", 15),
        e2e("resync", 15),
        e2e("append_extensions", 15),
        e2e("imap_notify", 15),
        e2e("shared_mailboxes", 15),
        e2e("full_text", 15),
        e2e("desktop_habits", 15),
        e2e("sieve_delivery", 15),
        e2e("delivered_to", 15),
        e2e("managesieve", 15, needs=["roundcube"]),
        e2e("scram", 15),
        e2e("roundcube", 15, needs=["browser", "roundcube"]),
        e2e("imap_clients", 15, prefix="with_clients", needs=["clients"]),
        e2e("kill_points", 15, "--rounds 4 --seed 1"),
        e2e("kill_alone", 15, "--spool 1 --islands 1 --seed 1"),
        e2e("damage_matrix", 15, "--cases 9 --seed 1"),
        e2e("damage", 15),
        e2e("damage_alone", 15, "--only 'bit flipped'"),
        e2e("truthful_status", 15),
        on_sled(e2e("truthful_status", 20, "-k outgrown")),
        *split(e2e("waits", 15), power="power_cut or countdown"),
        e2e("retries", 15),
        *OTHER_SICK_NODES,
        e2e("three_sites", 15),
        e2e("uplinks", 15, needs=["namespace"]),
        e2e("isolated_site", 15, needs=["browser"]),
        e2e("mirrors", 15, needs=["namespace"]),
        e2e("flapping_link", 15, needs=["namespace"]),
        e2e("snapshots", 15, needs=["namespace"]),
        e2e("snapshots", 15, "--param=nodes=7", variant="large-site", needs=["namespace"]),
        e2e("limits", 15),
        e2e("floods", 15),
        e2e("many_domains", 15, "--messages 1000 --domains 100"),
        e2e("grow", 15, "--nodes 5 --moves 2 --pause 1 --seed 1"),
        e2e("large_folder", 15, "--param=messages=20000"),
        e2e("bench_smoke", 15),
    ],
    "data": [
        e2e("account_import", 15),
        e2e("config_as_code", 15),
        e2e("one_validation", 15),
        e2e("user_groups", 20),
        e2e("transfer_api", 15),
        e2e("backup", 15),
        *split(e2e("backup_outages", 20), survivor="survivor or two or mirror"),
        e2e("backup_restore", 15, needs=["s3"]),
        e2e("drill", 15, needs=["namespace", "s3"]),
        e2e("recovery", 10),
        *split(e2e("undelete", 15), sites="moves_in or another_site"),
        e2e("archiving", 15, "-m 'not cluster'"),
        e2e("archiving", 15, "-m cluster", variant="cluster"),
        e2e("cold_tier", 15, needs=["s3"]),
        e2e("large_store", 5),
        e2e("reputation", 15, needs=["namespace"]),
        e2e("spam_sharing", 15, needs=["namespace"]),
        e2e("s3_buckets", 15, needs=["s3"]),
        *split(e2e("following", 20, needs=["s3"]), outage="alert or prune"),
        e2e("s3_addressing", 10, needs=["s3", "namespace"]),
        e2e("cluster_keys", 20, needs=["browser"]),
        *split(e2e("service_keys", 20, needs=["s3", "namespace"]), acme="acme or cold_tier"),
        e2e("encryption_at_rest", 15),
        e2e("setup_three", 15),
        e2e("first_login", 15, needs=["namespace"]),
        e2e("unattended", 15),
        e2e("shared_host", 15, needs=["namespace"]),
        e2e("webhooks", 10, needs=["ntfy"]),
        e2e("alerts", 20, "--numprocesses=8"),
        e2e("goals", 20, "--numprocesses=8", needs=["internet"]),
        e2e("ordinary_traffic", 10),
        e2e("monitoring_rules", 10, needs=["promtool"]),
        e2e("rolling_restart", 15),
        e2e("migration", 30, "--param=messages=2000"),
        e2e("migration_sync", 30),
        e2e("mbox", 10),
        e2e("old_prefix", 15),
        e2e("migration_cloud", 15),
        e2e("cloud_groupware", 10),
        e2e("collectors", 20),
        e2e("collector_providers", 10),
    ],
    "web": [
        e2e("remote_admin", 20),
        e2e("tenants", 20),
        e2e("domain_changes", 50),
        e2e("audit", 30),
        e2e("support_bundle", 70),
        e2e("stolen_account", 90),
        e2e("recall", 10),
        e2e("web_login", 20, needs=["browser"]),
        e2e("app_passwords", 20),
        e2e("login_policy", 60, needs=["browser"]),
        e2e("link_policy", 20),
        e2e("account_policy", 20),
        e2e("single_sign_on", 20, needs=["clients"]),
        e2e("saml_login", 20, prefix=DEBIAN_PYTHON, needs=["browser"]),
        e2e("ldap_sync", 20, "--param=users=1000"),
        e2e("ldap_groups", 15),
        e2e("active_directory", 20, needs=["namespace", "samba"]),
        e2e("self_service", 20),
        e2e("self_help", 20),
        e2e("devices", 20),
        e2e("password_recovery", 20),
        e2e("self_help_upgrade", 10),
        e2e("request_memory", 15, "--param=users=2 -k test_rules", variant="rules"),
        e2e("console_addresses", 20),
        e2e("console_forms", 20, needs=["namespace"]),
        e2e("console_people", 20, needs=["browser"]),
        e2e("console_input", 20),
        e2e("console_mail", 20),
        e2e("console_trace", 20, needs=["browser", "namespace"]),
        e2e("console_operations", 20),
        e2e("console_cluster", 20),
        e2e("console_browser", 20, needs=["browser"]),
        e2e("go_live", 45, needs=["internet", "browser"]),
        e2e("go_live_edge", 15, needs=["internet", "browser"]),
        e2e("accessibility", 20, "-k 'not each_page or de-light'", needs=["browser"]),
    ],
    "jmap": [
        e2e("jmap_libraries", 10, prefix="with_clients", needs=["browser"]),
        e2e("jmap", 15),
        e2e("jmap_nodes", 20),
        e2e("jmap_cluster", 20),
        e2e("jmap_sending", 20),
        e2e("jmap_smime", 20),
        e2e("jmap_push", 20),
        e2e("reminders", 15),
        *WEBMAIL,
        *(in_firefox(step) for step in WEBMAIL if step.name == FIREFOX_SMOKE_TEST),
        e2e("webmail_records", 10),
        e2e("webmail_interrupted", 15),
        e2e("webmail_failover", 20, needs=["browser"]),
        e2e("webmail_lost_answers", 20, needs=["browser"]),
    ],
    "groupware": [
        e2e("dav", 10, "--param=front=yes", variant="front"),
        e2e("dav_bad_input", 20),
        e2e("dav_discovery", 20),
        e2e("global_address_book", 20),
        e2e("groupware_operations", 20),
        e2e("groupware_survivor", 20),
        e2e("groupware_import", 20),
        e2e("groupware_feeds", 10, needs=["browser", "namespace"]),
        e2e("invitations", 20),
        e2e("invitation_failover", 20),
        e2e("rooms", 20),
        e2e("bookings", 20),
        e2e("thunderbird", 20, needs=["namespace", "thunderbird"]),
        e2e("thunderbird_failover", 20, needs=["namespace", "thunderbird"]),
        e2e("webmail_contacts", 20, needs=["browser"]),
        e2e("webmail_suite", 20, needs=["browser"]),
        e2e("applications", 20, prefix="with_clients", needs=["browser"]),
        e2e("dav_clients", 20, prefix="E2E_PYTHON=target/caldav/bin/python", needs=["caldav"]),
    ],
    "office": [
        e2e("files_webdav", 15, needs=["litmus"]),
        e2e("files_survivor", 20),
        e2e("files_editor", 15),
        e2e("files_rollback", 15),
        e2e("files_desktops", 10, needs=["gvfs"]),
        e2e("ownership", 20, "--param=files=3000"),
        e2e("account_rights", 10),
        e2e("files_sync", 15, prefix="with_clients", needs=["browser"]),
        e2e("files_nextcloudcmd", 40, FEWER_FILES, needs=NEXTCLOUD),
        e2e("files_unsent_work", 20, needs=NEXTCLOUD),
        e2e("properties", 20, "-k exposed --param=nodes=3 --param=seconds=150 --param=shrink=no", variant="partitions"),
        e2e("races", 20, "--param=races=40"),
        e2e("restores", 10),
        e2e("transit", 10),
        e2e("machine_changes", 15),
        e2e("files_rclone", 30, FEWER_FILES, needs=["rclone"], build="release", prefix="with_rclone"),
        e2e("libreoffice", 15, needs=["libreoffice"], prefix=DEBIAN_PYTHON),
        e2e("files_operations", 20, needs=["namespace", "scanners"]),
        e2e("chat", 15, needs=["namespace", "synapse"]),
        e2e("delta_chat", 20, needs=["namespace", "deltachat"]),
        e2e("activesync", 15, needs=["namespace", "horde"]),
        e2e("vpn", 10, needs=["namespace", "wireguard"]),
        e2e("console_update", 20, needs=["namespace"]),
        e2e("playbook", 30, needs=["namespace", "ansible"]),
        e2e("backup_disk", 10, needs=["namespace", "debian_system"]),
        e2e("manual", 30, needs=["namespace", "debian_system", "s3"], build="release"),
    ],
    "scale": [
        e2e("small_sites", 20),
        e2e("lost_data", 15),
        *split(e2e("takeover", 20, needs=["namespace"]), stopped="stopped_peers"),
        e2e("front_nodes", 20),
        e2e("large_site", 20),
        e2e("large_site_admin", 20),
        e2e("unknown_groups", 20),
        e2e("idle_sites", 20, needs=["namespace"]),
        e2e("tcp_fallback", 20, needs=["namespace"]),
    ],
    "lines": [
        network_test("internet"),
        network_test("setup"),
        network_test("edge"),
        network_test("transfers"),
        *split(network_test("dns"), dyndns="dyndns2 or restarted", lines="dead_line or hotspot"),
        *split(network_test("failover"), second="second_line", relay="smart_host", edge="with_edge"),
        *split(network_test("sites"), cost="cost", survivor="killed or survivor", second="second_line"),
        *split(network_test("lines"), cost="cost"),
        *split(network_test("half_dead"), lies="line_lies", steady="steady"),
        network_test("office"),
    ],
    "scenarios": [
        *(simulation(f"scenario-{name}", 20, f"$SIM --scenario {name}") for name in SCENARIOS),
        simulation("simulation-checker", 20, f"simulation_tests --test-threads 1 --skip {' --skip '.join(COVERED)}"),
    ],
    "mutants": [mutant(name) for name in MUTANTS if name not in LONG_HUNTS],
    "seeds": KEPT_SEEDS[:2],
    "sieve": [Step("sieve-differential", 10, SIEVE, "debug", ("sieve",))],
    "deny": [Step("cargo-deny", 20, DENY, needs=("deny",))],
    "upgrade": [
        *(e2e("released_data", 5, f"--param=fixtures=node/fixtures/v{n}", variant=f"v{n}") for n in (1, 6)),
        *(
            e2e(f"released_{name}", 8, f"--param=fixtures=node/fixtures/{release}", variant=release)
            for name in ("data", "records")
            for release in ("0.11", "0.12")
        ),
        *(
            e2e("released_services", 8, f"--param=fixtures={folders}", variant=release)
            for release, folders in SERVICE_FIXTURES.items()
        ),
        # 0.1 has no redb.
        on_sled(upgrade("upgrade", 20, FIRST_RELEASE, LIGHT_LOAD)),
        *(upgrade("upgrade", 20, commit, LIGHT_LOAD) for commit in RELEASES[1:]),
        upgrade("upgrade", 30, LAST_RELEASE, LIGHT_LOAD, sites=True),
        # Only 0.1 creates clusters without the spam filter.
        on_sled(upgrade("spam_upgrade", 5, FIRST_RELEASE)),
    ],
    "release": [
        e2e("release_files", 20, needs=["namespace", "containers"]),
        e2e("containers", 30, needs=["namespace", "containers"]),
        e2e("helm_chart", 10, needs=["namespace", "kubernetes"]),
    ],
    "shipped": [
        Step("release-size", 1, "release_size", "release", show_log=True),
        e2e("spam_cost", 30, "--param=rounds=2 --param=messages=150", build="release"),
    ],
}

SUITE = [step for steps in DEFAULT.values() for step in steps]

CRASHES = [
    e2e("kill_all", 15, "--seed $SEED", variant="large"),
    e2e("kill_nine", 30, "--rounds 20 --seed $SEED", variant="large"),
    e2e("kill_points", 90, "--rounds 100 --seed $SEED", variant="large"),
    e2e("kill_alone", 30, "--spool 13 --islands 13 --seed $SEED", variant="large"),
    e2e("damage_matrix", 90, "--cases 100 --seed $SEED", variant="large"),
]

SOAK = {
    "fresh": [
        fresh("faults", "--seconds 30"),
        fresh("survivors", "--survivors --seconds 45"),
        fresh("availability", "--availability --seconds 20"),
        fresh("recoveries", "--recoveries --seconds 60"),
        fresh("outbound", "--outbound --seconds 30"),
        fresh("followers", "--followers --seconds 30"),
        fresh("two-nodes", "--nodes=2 --seconds 30"),
        fresh("mirrors", "--mirrors", seeds=4),
        fresh("wide", "--wide=4", seeds=4),
        fresh("lines", "--lines --seconds 15"),
        fresh("large-site", "--nodes=7 --seconds 30"),
        fresh("sites", "--sites --seconds 30", seeds=12, minutes=1),
    ],
    "seeds": KEPT_SEEDS[2:],
    "hunts": [mutant(name) for name in LONG_HUNTS],
    # This compiles every crate once more.
    "docs": [Step("rustdoc", 20, RUSTDOC, needs=("compiler",), load=Load.BACKGROUND)],
    "fuzz": [Step("fuzz-targets", 45, FUZZ, "fuzzer", load=Load.BACKGROUND, isolated=True)],
    "firefox": [in_firefox(step) for step in WEBMAIL if step.name != FIREFOX_SMOKE_TEST],
    # Each runs alone, with exact time limits.
    "sled": alone(
        *(on_sled(step) for step in CRASHES),
        *(on_sled(step) for step in SUITE if step.name in ("e2e-damage", "e2e-damage_alone")),
        *(on_sled(upgrade("upgrade", 20, commit)) for commit in RELEASES[1:]),
        *(on_sled(upgrade("upgrade", 30, commit, sites=True)) for commit in RELEASES),
    ),
    "assertions": [
        with_assertions(step) for part in ("e2e", "data", "scale") for step in DEFAULT[part] if step.build == "release"
    ],
    "older": [
        *(e2e("released_data", 5, f"--param=fixtures=node/fixtures/v{n}", variant=f"v{n}") for n in range(2, 6)),
        *(upgrade("upgrade", 30, commit, sites=True) for commit in RELEASES[1:-1]),
        upgrade("console_update", 20, RELEASES[1], needs=["namespace"]),
    ],
    "large": [
        *CRASHES,
        e2e("damage_matrix", 15, "--all --only index --seed $SEED", variant="index"),
        e2e("survivor", 15, "--seconds 60", variant="large", load=QUIET),
        *(replace(upgrade("upgrade", 20, commit), name=f"e2e-upgrade-{commit}-large") for commit in RELEASES[1:]),
        on_sled(replace(upgrade("upgrade", 20, FIRST_RELEASE), name=f"e2e-upgrade-{FIRST_RELEASE}-large")),
        replace(
            upgrade("upgrade", 30, LAST_RELEASE, sites=True), name=f"e2e-upgrade-sites-{LAST_RELEASE}-large", load=QUIET
        ),
        e2e("grow", 15, variant="large"),
        e2e("many_domains", 90, "--messages 50000 --domains 5000", variant="large", load=QUIET),
        e2e("office_logins", 15, variant="large", needs=["namespace"], load=QUIET),
        e2e("migration", 30, "--param=messages=20000", variant="large", load=QUIET),
        e2e("ldap_sync", 20, variant="large"),
        e2e("accessibility", 20, variant="large", needs=["browser"]),
        e2e("openapi_fuzz", 20, f"{SCHEMATHESIS} --param=seed=$SEED", variant="large", needs=OPENAPI_NEEDS),
        e2e("properties", 30, "--param=seconds=600 --param=seed=$SEED", variant="large"),
        e2e("races", 20, variant="large"),
        e2e("ordinary_traffic", 70, "--param=minutes=60", variant="large"),
        e2e("following", 75, "--param=outage_minutes=60 -k alert", needs=["s3"], variant="large"),
        e2e("ownership", 20, variant="large"),
        e2e("files_nextcloudcmd", 40, variant="large", needs=NEXTCLOUD),
        e2e("files_rclone", 30, variant="large", needs=["rclone"], load=QUIET, build="release", prefix="with_rclone"),
        e2e("jmap", 15, "--param=front=yes", variant="front"),
    ],
    "cuts": [e2e("uplinks", 90, "--every-order", variant="every-order", needs=["namespace"], load=QUIET)],
    # The modules whose time limits are wider in the suite.
    "exact": exactly(
        SUITE,
        *("e2e-upgrade", "e2e-uplinks", "e2e-sink", "e2e-floods", "e2e-isolated_site", "e2e-authentication"),
        *("e2e-backup", "e2e-dns_failover", "e2e-dns_update", "e2e-power_cuts", "e2e-alerts", "e2e-go_live"),
        *("e2e-scanners", "e2e-containers", "e2e-release_files", "e2e-account_policy", "e2e-imap_notify"),
        *("e2e-shared_mailboxes", "e2e-webmail_list", "e2e-large_folder", "e2e-waits", "e2e-sick_nodes"),
        *("e2e-snapshots", "e2e-flapping_link", "e2e-backup_outages", "e2e-takeover", "e2e-attachments"),
        "e2e-damage_matrix",
        *("lines-edge", "lines-transfers", "lines-dns", "lines-failover", "lines-sites", "lines-lines"),
    ),
}

ONLY_IF_NAMED = {
    "campaign": [
        campaign("faults", ""),
        campaign("outbound", "--outbound"),
        campaign("survivors", "--survivors"),
        campaign("availability", "--availability"),
        campaign("recoveries", "--recoveries --seconds 60", 500),
        campaign("lines", "--lines"),
        campaign("followers", "--followers"),
        campaign("sites", "--sites"),
        campaign("two-nodes", "--nodes=2"),
        campaign("mirrors", "--mirrors", SLOW_SEEDS),
        campaign("wide", "--wide=4", SLOW_SEEDS),
        campaign("large-site", "--nodes=12", SLOW_SEEDS),
    ],
    "arm64": [e2e("arm64", 30, needs=["namespace", "arm64"], load=QUIET, build="arm64")],
    "advisories": [Step("cargo-deny-advisories", 20, "check_advisories", needs=("deny",))],
    # These download packages, so they keep the machine's network.
    "packages": [
        Step("debian-package", 30, f"{PACKAGES} -k 'not cargo'", "debug", ("pytest", "debootstrap"), QUIET),
        Step("cargo-install", 60, f"{PACKAGES} -k cargo", needs=("compiler", "build debug", "pytest"), load=QUIET),
    ],
    "measure": [
        Step("bench-compare", 15, COMPARE, "release", ("generator", "peers"), QUIET, isolated=True),
        Step("bench-overview", 15, f"{COMPARE} --overview", "release", ("generator", "peers"), QUIET, isolated=True),
        measure("rates", 30),
        measure("spam_cost", 30, variant="full-size"),
        measure("authentication_cost", 30),
        measure("console_cost", 30),
        measure("idle_cost", 30, needs=["namespace"]),
        measure("request_memory", 30),
        measure("large_messages", 30),
        measure("small_memory", 30, needs=["namespace"]),
        measure("many_accounts", 30, needs=["namespace"]),
        measure("scale_cost", 30, needs=["namespace"]),
        measure("user_cost", 30, needs=["namespace"]),
        measure("webmail_cost", 60, needs=["browser", "roundcube"]),
        measure("large_island", 60),
        measure("large_folder", 60, variant="full-size"),
    ],
}

STEPS = [
    replace(step, parts=(part, "all", *whole, *step.parts))
    for table, whole in ((DEFAULT, ["default"]), (SOAK, ["soak"]), (ONLY_IF_NAMED, []))
    for part, steps in table.items()
    for step in steps
]
