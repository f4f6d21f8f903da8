//! Makes HTML mail safe to show.
