"""JMAP on several nodes and with client libraries."""
