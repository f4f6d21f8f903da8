//! The replicated log of administrative acts.
