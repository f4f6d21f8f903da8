"""CalDAV and CardDAV on one node: the protocol, rights, tenants and bad input."""
