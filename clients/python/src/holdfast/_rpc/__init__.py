"""Calls, their results, and the interface of a transport."""
