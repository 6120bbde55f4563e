"""Threads, clocks, logging and the identity of callers."""
