"""The Prometheus rules and the Grafana dashboard, checked by promtool and against the metrics of a running node."""

import json
import re
import tempfile
import urllib.request
from pathlib import Path

import pytest
import timing
from harness.cluster import Cluster
from testsite import message, need, run_program

ROOT = Path(__file__).resolve().parents[3]
RULES = ROOT / "packaging/monitoring/prometheus-rules.yml"
DASHBOARD = ROOT / "packaging/monitoring/grafana-dashboard.json"
# For each rule: a series, and its first value and change per minute when all is well and when the rule must fire.
SERIES = {
    "NodeDown": ('up{job="everpost"}', "1+0", "0+0"),
    "NotScraped": ('up{job="everpost"}', "1+0", "_"),
    "HealthError": ("everpost_health", "1+0", "2+0"),
    "HealthWarning": ("everpost_health", "0+0", "1+0"),
    "SurvivorMode": ('everpost_group_alone_since_timestamp_seconds{group="1"}', "0+0", "1900000000+0"),
    "DiskLow": ("everpost_disk_free_bytes", "3e9+0", "1e9+0"),
    "DiskFilling": ("everpost_disk_free_bytes", "1e11-1e6", "1e11-1e8"),
    "UnderReplicated": ("everpost_blobs_under_replicated", "0+0", "5+0"),
    "QueueDelayed": ("everpost_queue_oldest_seconds", "0+60", "14400+60"),
    "MirrorLag": ('everpost_mirror_lag_seconds{group="1"}', "2+0", "0+60"),
    "PasswordGuessing": ('everpost_logins_total{outcome="bad_credentials"}', "0+5", "0+100"),
    "ManyBounces": ('everpost_recipients_total{result="bounced"}', "0+1", "0+5"),
    "ConnectionsRefused": ("everpost_connections_refused_total", "7+0", "0+1"),
    "WorkerFailing": ('everpost_worker_failing{worker="acme"}', "0+0", "1+0"),
}


def run_tests(tests):
    """Runs (series, query, expected count of results) through `promtool test rules`."""
    cases = [
        {
            "interval": "1m",
            "input_series": [{"series": name, "values": f"{values}x90"} for name, values in series],
            "promql_expr_test": [
                {"expr": f"count({query}) or vector(0)", "eval_time": "80m", "exp_samples": [{"value": count}]}
            ],
        }
        for series, query, count in tests
    ]
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump({"rule_files": [str(RULES)], "tests": cases}, file)
        file.flush()
        run_program(need("promtool"), "test", "rules", file.name, timeout=400)


def panel_queries():
    targets = [target for panel in json.loads(DASHBOARD.read_text())["panels"] for target in panel["targets"]]
    return [target["expr"].replace("$instance", ".*").replace("$__rate_interval", "5m") for target in targets]


pytestmark = pytest.mark.site(kind=Cluster)


def test_each_rule_fires_only_on_its_problem():
    run_program(need("promtool"), "check", "rules", "--lint-fatal", RULES)
    assert re.findall(r"alert: Everpost(\w+)", RULES.read_text()) == list(SERIES)
    run_tests(
        ([(series, values)], f'ALERTS{{alertname="Everpost{name}", alertstate="firing"}}', count)
        for name, (series, *both) in SERIES.items()
        for count, values in enumerate(both)
    )


def test_queries_use_documented_metrics_and_labels():
    reference = (ROOT / "docs/reference/metrics.md").read_text()
    metrics = {name: rest for name, *rest in re.findall(r"`(everpost_\w+)\{?([\w,]*)\}?` \| (\w+)", reference)}
    for query in panel_queries() + re.findall(r"expr: (.*everpost_.*)", RULES.read_text()):
        (name,) = re.findall(r"everpost_\w+", query)
        labels, kind = metrics[name.removesuffix("_bucket")]
        used = re.findall(r'(\w+)=~?"', query) + re.findall(r"(?:by|without) \((.*?)\)", query)
        assert set(re.findall(r"\w+", " ".join(used))) <= {*labels.split(","), "instance", "le"}, query
        assert bool(re.search(r"(rate|increase)\(", query)) == (kind != "gauge"), query


def test_each_panel_has_data_on_a_real_node(site):
    site.start_outside()
    site.add_node()
    site.add_domain([1])
    site.deliver(1, [1], message("counted"))
    site.imap(1, 1).logout()
    with site.smtp(1) as client:
        client.mail("sender@outside.test")
        assert client.rcpt(site.user(2))[0] == 550
    text = urllib.request.urlopen(f"http://{site.node(1)['metrics']}/metrics", timeout=timing.limit(30)).read().decode()
    # Only a cluster with several sites has a mirror.
    names = [*re.findall(r"(?m)^(everpost_.*) \S+$", text), SERIES["MirrorLag"][0]]
    run_tests(
        ([(name, "0+1") for name in names if name.split("{")[0] in query], f"count({query})", 1)
        for query in panel_queries()
    )
