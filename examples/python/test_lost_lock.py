"""Test, without a server, that a job stops when it loses its lock."""

import unittest
from collections.abc import Callable

import holdfast
import holdfast.testing


def export(client: holdfast.Client, send: Callable[[int], None]) -> None:
    """The code under test. It must send nothing more after a loss."""
    with client.lock("export") as grant:
        for page in range(5):
            grant.check()
            send(page)


class ExportTest(unittest.TestCase):
    def test_a_lost_lock_stops_the_export(self) -> None:
        service = holdfast.testing.Service()
        sent = []

        def send(page: int) -> None:
            sent.append(page)
            if page == 1:
                service.lose("export")

        with service.client() as client, self.assertRaises(holdfast.LockLost):
            export(client, send)
        self.assertEqual(sent, [0, 1])


if __name__ == "__main__":
    unittest.main()
