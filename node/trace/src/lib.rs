//! The message trace of a node.
