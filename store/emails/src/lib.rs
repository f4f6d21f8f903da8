//! An account's messages across its mailboxes: threads, queries, states and changes.
