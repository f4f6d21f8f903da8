"""Checks the logins of imported accounts."""

from testsite import DOMAIN


def logs_in(site, node, user, password):
    return site.can_log_in(node, f"{user}@{DOMAIN}", password)
