"""Reads and validates a client's settings."""
