"""Accounts, tenants, keys, the audit log, status and alerts."""
