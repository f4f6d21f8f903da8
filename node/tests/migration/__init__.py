"""Import and export of mail, calendars and contacts."""
