"""Outgoing mail: sending rules, smart hosts and TLS policies."""
