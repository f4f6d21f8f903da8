"""The admin console and the self-service pages."""
