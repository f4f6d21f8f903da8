//! The web console for administrators.
