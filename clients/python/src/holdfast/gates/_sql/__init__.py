"""What `PostgresGate` and `MySQLGate` share.

The logic exists once, as coroutines. An adapter for a blocking library never
suspends, so `blocking.run` can execute the same coroutines without an event loop.
"""
