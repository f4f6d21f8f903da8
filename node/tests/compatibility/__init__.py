"""Released formats and interfaces, and rolling upgrades."""
