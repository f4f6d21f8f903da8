//! Messages as JMAP Email objects, and the reverse.
