"""Certificates, ACME and the HTTPS listener."""
