//! The HTTP and HTTPS listeners, and client autoconfiguration.
