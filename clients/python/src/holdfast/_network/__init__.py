"""The transport that reaches a real service."""
