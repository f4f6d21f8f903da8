//! The daily report to the administrator.
