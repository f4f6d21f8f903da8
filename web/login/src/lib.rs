//! The pages for logging in and for second factors, and the session check.
