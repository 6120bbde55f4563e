"""The gate for MySQL and MariaDB."""

from .gate import MySQLGate

__all__ = ["MySQLGate"]
