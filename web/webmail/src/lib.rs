//! The webmail: its page and assets.
