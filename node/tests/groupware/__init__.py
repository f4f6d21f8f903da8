"""Calendars, contacts and invitations."""
