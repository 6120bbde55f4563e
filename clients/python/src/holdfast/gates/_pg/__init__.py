"""The parts of `PostgresGate` that are specific to PostgreSQL."""
