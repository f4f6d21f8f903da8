//! Import from IMAP, Maildir and mbox, and export.
