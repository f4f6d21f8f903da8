"""Backup, restore, undelete and legal holds."""
