"""Setup, packages, updates and the commands of the manual."""
