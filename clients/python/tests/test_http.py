"""Responses are decoded alike, whether or not they take the short path."""

import asyncio

import pytest

from holdfast._addresses import Address
from holdfast._http import Connection

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"


class Sink:
    def write(self, data):
        pass

    def abort(self):
        pass


async def exchange(connection, pieces):
    call = asyncio.create_task(connection.post("/", "", b"{}"))
    await asyncio.sleep(0)
    for piece in pieces:
        assert not connection.reusable
        connection.data_received(piece)
    return await call


@pytest.mark.parametrize("whole", [True, False])
@pytest.mark.parametrize(
    "data, status, reusable",
    [
        (OK + b"Content-Length: 2\r\n\r\n{}", 200, True),
        (OK + b"Connection: close\r\nContent-Length: 2\r\n\r\n{}", 200, False),
        (OK + CHUNKED, 200, True),
        (OK + b"Content-Length: 12\r\n" + CHUNKED, 200, True),
        (b"HTTP/1.1 409 Conflict\r\nContent-Length: 2\r\n\r\n{}", 409, True),
        (b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}", 200, False),
    ],
)
def test_responses(data, status, reusable, whole):
    async def run():
        connection = Connection(Address("localhost", 7433))
        connection.connection_made(Sink())
        pieces = [data] if whole else [bytes([byte]) for byte in data]
        for _ in range(2 if reusable else 1):
            response = await exchange(connection, pieces)
            assert (response.status, response.body) == (status, b"{}")
            assert connection.reusable == reusable

    asyncio.run(run())


def test_surplus_bytes_end_the_connection():
    async def run():
        connection = Connection(Address("localhost", 7433))
        connection.connection_made(Sink())
        response = await exchange(connection, [OK + b"Content-Length: 2\r\n\r\n{}x"])
        assert response.body == b"{}" and not connection.reusable

    asyncio.run(run())
