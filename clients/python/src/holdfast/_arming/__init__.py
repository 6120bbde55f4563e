"""What gates report about a failed attempt, and the rules for the next one."""
