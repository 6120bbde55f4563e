"""The rules of sessions, requests and holds, for any transport."""
