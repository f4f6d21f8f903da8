"""Incoming mail: authentication, lists, forwarding, Sieve and traces."""
