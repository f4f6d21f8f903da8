"""The webmail, mostly in a browser."""
