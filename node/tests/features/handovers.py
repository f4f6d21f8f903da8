"""The office with all that can bring a right back. Nobody regains one, unless a step has granted it or has named it."""

import contextlib
import json
import tomllib

from harness.waiting import NotYet, wait_for
from hypothesis import strategies as st
from hypothesis.stateful import initialize, invariant, precondition, rule

from features.office import CHOICE, Group, pick
from features.teamwork import Teamwork

TEAM_FILE = "Plans/plan.txt"


class Handovers(Teamwork):
    """The group has full access to a shared account, whose files its members publish."""

    def __init__(self, server):
        super().__init__(server)
        self.team, self.exports = f"desk@{self.domain}", []
        # The authors of the links to the team's files, by token. A link that has ended has none.
        self.team_links = {}

    def add(self, address):
        super().add(address)
        if len(self.people) == 2:
            self.admin("account", "add", self.team, "--shared")
            self.share_team_with_group()
            member = self.people[-1].client
            member.http("MKCOL", f"/dav/files/{self.team}/Plans/").expect(201)
            member.http("PUT", f"/dav/files/{self.team}/{TEAM_FILE}", "plan").expect(201)

    def share_team_with_group(self):
        self.admin("share", "add", self.team, f"group:{self.group.name}", "--access", "full")

    def end_team_links(self, *authors):
        for token, author in self.team_links.items():
            if author in authors:
                self.team_links[token] = None

    def secure(self, person):
        super().secure(person)
        self.end_team_links(person)

    def leave_group(self, person):
        super().leave_group(person)
        self.end_team_links(person)

    def remove(self, person):
        super().remove(person)
        self.end_team_links(person)

    def keep_named_rights(self, person, plan):
        if self.group.name not in plan:
            self.group.members.discard(person)

    def keep_named_shares(self, person, plan):
        for owner in self.present():
            if owner is not person and f"what {owner.address} has shared" not in plan:
                for audience in owner.readers, owner.inbox_readers, owner.successors, *owner.grants.values():
                    audience.discard(person)
        if "shares and links" not in plan:
            person.grants.clear()

    def members(self):
        return [person for person in self.active() if person in self.group.members - self.revived]

    @precondition(lambda self: self.members())
    @rule(who=CHOICE)
    def link_team_folder(self, who):
        person = pick(self.members(), who)
        team_id = json.loads(self.admin("--json", "account", "show", self.team))["id"]
        self.team_links[person.api("links", {}, f"Plans&owner={team_id}")["token"]] = person

    @rule(is_restored=st.booleans())
    def remove_group(self, is_restored):
        """The group is restored afterwards, or another gets its name and members."""
        members, name = self.group.members, self.group.name
        self.admin("user-group", "remove", name, "--yes")
        self.group.members = set()
        self.end_team_links(*self.people)
        self.check_rights()

        if is_restored:
            self.admin("user-group", "restore", name, "--yes")
            self.group.members = members
        else:
            self.group = Group(name, members.intersection(self.present()))
            self.admin("user-group", "add", name, *(person.address for person in self.group.members))
            self.share_team_with_group()

    @rule()
    def export(self):
        self.exports.append(tomllib.loads(self.admin("config", "export")))

    @precondition(lambda self: self.exports)
    @rule(which=CHOICE)
    def apply_older_export(self, which):
        """Only the rights that it would add, so that it must change nothing."""
        old, now = pick(self.exports, which), tomllib.loads(self.admin("config", "export"))
        addresses = {person.address for person in self.present()}
        grantees = addresses | {f"group:{self.group.name}"}
        tables, forwarders = {}, []

        for key, shares in old["shares"].items():
            if key.split("/")[0] in addresses:
                ended = set(shares) - set(now["shares"].get(key, ()))
                tables["shares", key] = {grantee: shares[grantee] for grantee in ended & grantees}
        members = [it["user_groups"].get(self.group.name, {}).get("members", []) for it in (old, now)]
        tables["user_groups", self.group.name] = {"members": sorted(addresses & {*members[0], *members[1]})}
        for person in self.present():
            targets = addresses.intersection(old["accounts"].get(person.address, {}).get("forward_to", ()))
            if targets and "forward_to" not in now["accounts"][person.address]:
                tables["accounts", person.address] = {"forward_to": sorted(targets), "keep_copy": True}
                forwarders.append(person)

        lines = []
        for (section, key), table in tables.items():
            lines += [f'[{section}."{key}"]', *(f'"{name}" = {json.dumps(it)}' for name, it in table.items())]
        file = self.server.site.dir / "older.toml"
        file.write_text("\n".join(lines))
        self.admin("config", "apply", file, "--yes")
        for person in forwarders:
            self.deliver(person)
            self.wait_for_queue()

    @precondition(lambda self: len(self.active()) > 2)
    @rule(who=CHOICE, whom=CHOICE, blocks_links=st.booleans())
    def transfer_account(self, who, whom, blocks_links):
        person, heir = self.pair(who, whom)
        if blocks_links:
            self.admin("account", "restrict", person.address, "--no-send")
            for audience in person.grants.values():
                audience.difference_update(self.tokens)
        self.transfer(person, heir)
        if blocks_links:
            self.admin("account", "restrict", person.address, "--none")
        self.follow_transfer(person, heir)

    def transfer(self, person, heir, node=1):
        self.remember_audiences(person)
        self.admin("account", "hand-over", person.address, heir.address, "--keep-copy", "--transfer", node=node)

    def follow_transfer(self, person, heir):
        self.follow_hand_over(person, heir)
        root = f"/dav/files/{heir.address}/"
        with contextlib.closing(heir.client.connect()) as connection:
            arrived = {path.removeprefix(root) for path in heir.walk(connection, root)} - heir.paths
        top = min(arrived, key=len, default="")

        for folder, audience in person.grants.items():
            heir.grants[top + folder] = audience - {heir}
        moved = {marker for marker in person.owned if not marker.startswith("markerm")}
        heir.owned |= moved
        heir.needed |= person.needed & moved
        person.needed -= moved
        person.grants, person.paths = {}, set()

    def revocable(self):
        """Each owner with a top folder and somebody or a link that reaches it."""
        found = []
        for person in self.active():
            for folder in person.folders():
                audience = person.grants.get(folder, ())
                found += [(person, folder, it) for it in (*self.tokens, *self.active()) if it in audience]
        return [it for it in found if not {it[0], it[2]} & self.revived]

    @precondition(lambda self: self.server.site.count >= 3 and self.revocable())
    @rule(which=CHOICE, whom=CHOICE)
    def partition(self, which, whom):
        """A survivor revokes, while the others transfer the account if there is an heir. Then both sides merge."""
        site = self.server.site
        person, folder, grantee = pick(self.revocable(), which)
        heir = pick([it for it in self.active() if it is not person], whom) if len(self.active()) > 2 else None
        person.browser = person.browser or person.client.browser()

        try:
            site.run_only(1)
            self.wait_for_write(person, 1)
            if grantee in self.tokens:
                person.api("revoke", {"token": grantee}, "")
            else:
                person.api("shares", {"grantee": grantee.address, "rights": None}, folder)
            person.grants[folder].discard(grantee)

            site.run_only(2, 3)
            self.wait_for_write(person, 2)
            if heir:
                self.transfer(person, heir, node=2)
        finally:
            site.run_only(1, 2, 3)

        wait_for("the merge", lambda: not any("alone" in group for group in site.status(1)["groups"]), 120)
        site.wait_equal(120)
        self.connection = None
        if heir:
            self.follow_transfer(person, heir)
        wait_for("the revocation at the heir", self.are_rights_settled, 20)

    def wait_for_write(self, person, node):
        url = f"/dav/calendars/{person.address}/default/"
        body = '<propertyupdate xmlns="DAV:"><set><prop><displayname>x</displayname></prop></set></propertyupdate>'
        client = person.client.on(node)
        wait_for(f"a write through node {node}", lambda: client.http("PROPPATCH", url, body).status == 207, 120)

    def are_rights_settled(self):
        try:
            self.nobody_reads_more_and_nothing_is_lost()
        except AssertionError as error:
            raise NotYet(error) from error
        return True

    def check_rights(self):
        self.nobody_reads_more_and_nothing_is_lost()
        self.only_members_reach_the_team()

    @invariant()
    def only_members_reach_the_team(self):
        for person in set(self.active()) - self.group.members:
            response = person.client.http("GET", f"/dav/files/{self.team}/{TEAM_FILE}")
            assert response.status == 404, f"{person} reads the team's files, and is no member"
        for token, author in self.team_links.items() if self.active() else ():
            page = self.active()[0].client.http("GET", f"/s/{token}", headers={"Authorization": None})
            assert author or page.status == 404, "a link to the team's files works, although it has ended"


class Revocations(Handovers):
    """Everybody starts with rights of every kind, and only the steps that end or move rights are drawn."""

    add_account = rename_account = delegate = receive_mail = schedule_mail_and_revoke = delete_mail = None
    write_file = move_file = rename_folder = delete_file_or_folder = open_document = save_document = None

    @initialize()
    def open(self):
        super().open()
        for index, person in enumerate(self.active()):
            if person not in self.group.members:
                self.join_or_leave_group(who=index)
        for index in range(len(self.active())):
            self.link_team_folder(who=index)
            self.link_folder(who=index, which=0)
            self.share_or_unshare_folder(who=index, whom=0, which=0)
        self.forward(who=0, whom=0, keeps_copy=True)
        self.export()
