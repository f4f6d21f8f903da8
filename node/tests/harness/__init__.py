"""Real Everpost nodes and their peers on hosts made of Linux namespaces. Needs root."""
