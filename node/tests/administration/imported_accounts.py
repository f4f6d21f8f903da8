"""Checks the logins of imported accounts."""

from testsite import DOMAIN


def login(site, node, user, password):
    return site.login(node, f"{user}@{DOMAIN}", password)


def logs_in(site, node, user, password):
    return site.can_log_in(node, f"{user}@{DOMAIN}", password)
