"""Spam, viruses, sender checks and held mail."""
