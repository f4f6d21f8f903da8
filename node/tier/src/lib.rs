//! The cold tier: moves idle messages to a folder or S3.
