"""The cold tier and encryption at rest."""
