//! The JMAP server over the mail store.
