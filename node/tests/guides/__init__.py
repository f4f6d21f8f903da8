"""The commands of the guides to other programs, as they are written."""
