"""The built-in name server, and DNS updates."""
