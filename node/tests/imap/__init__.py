"""IMAP extensions, and real IMAP clients."""
