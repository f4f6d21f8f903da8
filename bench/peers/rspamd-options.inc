# Debian's filters without fuzzy_check, which asks rspamd.com.
filters = "chartable,dkim,regexp";
disable_monitoring = true;
dns {
    nameserver = ["@dns@"];
}
# Clients on loopback are checked like any other.
check_local = true;
