"""Passwords, second factors, bans, directories and single sign-on."""
