"""The console's pages for nodes on three nodes, and for sites, uplinks and mirrors on two sites."""

import pytest
from administration.tenant_site import TenantSite
from harness.waiting import wait_for
from harness.webadmin import console
from testsite import alive, message

from console.jobs import carry_out, start, totals


def shows(web, path, text):
    wait_for(f"{text!r} on {path}", lambda: f"\n{text}\n" in web.get(path).text, 120, 1)


two_sites = pytest.mark.site(kind=TenantSite, nodes=1, sites=2, users=1)
pytestmark = pytest.mark.site(kind=TenantSite, nodes=3, sites=1, users=1)


@pytest.fixture(scope="module", autouse=True)
def web(site):
    return console(site, "anna", node=site.sites)


def test_statistics_and_jobs_span_the_cluster(site, web):
    for node in 1, 2, 3:
        site.deliver(node, [1], message(f"m{node}"))
    assert totals(site, 2) == [3, 0] * 2
    site.ask(2, "target", "set", "disk", "backup", site.dir / "backups")
    wait_for("the target", lambda: site.json("target", "list"), 30)
    assert "id=2-" in start(web, "/backups", text="messages: 3", job="backup").path
    web.get("/backups/contents?target=disk").expect(200, "Complete")
    assert [job["started_by"] for job in site.json("job", "list", node=3)["jobs"]] == ["anna"]


def test_all_restart_one_by_one(site, web):
    def starts():
        return [node["resources"] and node["resources"]["started"] for node in site.json("stats", "nodes")]

    before = starts()
    start(web, "/nodes/maintenance", text="restart in this order")
    assert starts() == before
    carry_out(web)
    wait_for("all nodes", lambda: all(starts()), 60, 0.5)
    first, second, third = starts()
    assert max(before) < second < third < first
    site.wait_equal()
    web.get("/nodes/maintenance")
    web.submit("/nodes/check").expect(200, "All replicas agree")
    web.get("/nodes/upgrade").expect(200, "nothing to upgrade")


def test_one_is_drained_and_removed(site, web):
    page = "/nodes/drain?node=3"
    start(web, page, "Failed", "drain it first")
    web.get(page)
    web.submit("/nodes/drain").expect(400)
    web.submit("/nodes/drain", force="on").expect()
    web.submit("/nodes/drain").expect(200, "In service")
    web.submit("/nodes/drain", force="on").expect()
    shows(web, page, "Drained")
    start(web, page, text="removed permanently")
    web.submit("/jobs/confirm", name="node-2").expect(400)
    assert len(site.status(1)["nodes"]) == 3
    carry_out(web, name=site.status(1)["nodes"][2]["name"])
    assert len(site.status(1)["nodes"]) == 2


def test_one_joins_with_the_token(site, web):
    web.get("/nodes")
    token = web.submit("/nodes/add", name="spare").expect().text.split("--join ")[1].split()[0]
    old = site.node(3)
    config = site.dir / "spare.toml"
    config.write_text(site.config(3).read_text().replace(f'"{old["dir"]}"', f'"{site.dir}/spare"'))
    wait_for("the end of the removed node", lambda: not alive(old["pid"]), 60)
    site.everpost("node", "join", "--config", config, "--token", token)
    shows(web, "/nodes", "spare")
    web.page.expect(200, "Unreachable")
    assert site.json("stats", "mail")["missing_nodes"] == ["spare"]
    web.get("/jobs").expect(200, "did not answer")


@two_sites
def test_one_is_added_and_removed(site, web):
    web.get("/sites")
    web.submit("/sites/add", name="branch", groups="2").expect(200, "Add its first node")
    start(web, "/sites", text="will be removed", scope="branch")
    assert len(site.json("site", "list", node=2)) == 3
    carry_out(web, name="branch")
    assert len(site.json("site", "list", node=2)) == 2


@two_sites
def test_the_last_uplink_is_drained_only_by_force(site, web):
    site.kill(2)
    address = f"127.0.0.1:{site.base + 2995}"
    with open(site.config(2), "a") as config:
        config.write(f'\n[[uplink]]\nname = "fibre"\nlisten = "{address}"\nadvertised = "{address}"\n')
    site.restart(2)
    shows(web, "/sites/uplinks", "Up")
    web.submit("/sites/uplinks").expect(400, "would be cut off")
    web.submit("/sites/uplinks", force="on").expect(200, "Drained")
    web.submit("/sites/uplinks", force="on", time="30").expect(400, "Add a unit")
    web.submit("/sites/uplinks", time="0s").expect()
    shows(web, "/sites/uplinks", "Up")


@two_sites
def test_a_mirror_takes_over_and_hands_back(site, web):
    def is_mirror(**wanted):
        return [{name: it[name] for name in wanted} for it in site.json("mirror", "list", node=2)] == [wanted]

    home, away = (node["site"] for node in site.status(2)["nodes"])
    site.deliver(1, [1], message("mirrored"))
    stale = web.get("/mirrors")
    web.submit("/mirrors/set", whose=site.user(1), at=away, after="600").expect(400, "Add a unit")
    web.submit("/mirrors/set", whose=site.user(1), at=away, after="").expect(200, "Saved")
    shows(web, "/mirrors", "Current")
    web.page = stale
    web.submit("/mirrors/set", whose=site.user(1), at=away, after="1h").expect(409, "Someone else")
    assert is_mirror(fail_over_seconds=None)
    start(web, "/mirrors", "Failed", "is not gone", scope=home)
    site.kill(1)
    shows(web, "/mirrors", "Cut off")
    start(web, "/mirrors", text="continue from their mirrors", scope=home)
    carry_out(web, name=home)
    assert is_mirror(site=away) and len(site.messages(2, 1)) == 1
    site.restart(1, 120)
    shows(web, "/mirrors", "Current")
    web.submit("/mirrors/fail-back").expect(200, "moving back")
    wait_for("the failback", lambda: is_mirror(site=home, state="current"), 120, 1)
    web.submit("/mirrors/plan", whose=site.user(1)).expect(200, "home site only")
    web.submit("/mirrors/remove").expect(200, "No mirrors")


@two_sites
def test_a_new_group_of_a_mirrored_site_gets_a_mirror(site):
    def warns():
        code, _, notes = site.ask(1, "group", "add", check=False)
        assert code == 0, notes
        return "have no mirror" in notes

    assert not warns()
    site.ask(1, "mirror", "set", "--account", site.user(1), "--at", site.status(2)["nodes"][1]["site"])
    assert len(site.json("mirror", "list")) == 1
    assert not warns()
    assert len(site.json("mirror", "list")) == 2
    # The removal is refused until the new group has reported that it lacks nothing.
    removal = "mirror", "remove", "--site", site.status(1)["nodes"][0]["site"], "--yes"
    wait_for("the removal", lambda: site.ask(1, *removal, check=False)[0] == 0, 120, 1)
    assert site.json("mirror", "list") == []


@two_sites
def test_a_move_that_ends_a_mirror_says_so(site):
    def notes_of_move(group):
        code, _, notes = site.ask(1, "account", "move", site.user(1), "--group", group, check=False)
        assert code == 0, notes
        return notes

    first = site.json("account", "show", site.user(1))["group"]
    site.ask(1, "group", "add")
    added = max(row["group"] for row in site.json("group", "list"))
    assert "no mirror" not in notes_of_move(added)
    site.ask(1, "mirror", "set", "--account", site.user(1), "--at", site.status(2)["nodes"][1]["site"])
    assert "will lose its own" in notes_of_move(first)
