//! The DNS records that domains need, and the authoritative server.
