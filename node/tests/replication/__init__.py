"""The nodes of one site: failures, growth, snapshots and restarts."""
