"""Keeps locks in PostgreSQL, by calling the SQL functions of the Go engine.

A client's `transport` and `channel` repeat the steps that `calls` chooses for each
call of the API. All clients of a database in one process share a `pool`, which runs
those steps on its connections.
"""
