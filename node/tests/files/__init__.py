"""Files over WebDAV."""
