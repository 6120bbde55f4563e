"""A plain HTTP proxy, which does not pass on upgrades."""

import contextlib
import http.client
import http.server
import threading

HOP_BY_HOP = {"connection", "upgrade", "transfer-encoding", "content-length", "host"}


class Proxy(http.server.ThreadingHTTPServer):
    """`upgrades` is "strip", "close", "ignore" or the status of a refusal."""

    request_queue_size = 512

    def __init__(self, upstream, upgrades="strip"):
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream, self.upgrades = upstream, upgrades
        self.address = f"127.0.0.1:{self.server_port}"
        self.methods = []

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.02,)).start()
        return self

    def __exit__(self, *exc_info):
        self.shutdown()
        self.server_close()

    def handle_error(self, request, client_address):
        """Clients break connections on purpose."""


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        if self.server.upgrades == "strip":
            return self.do_POST()
        if self.server.upgrades == "ignore":
            self.rfile.read()
        elif self.server.upgrades != "close":
            self.send_error(self.server.upgrades)
        self.close_connection = True

    def do_POST(self):
        self.server.methods.append(self.path.rpartition("/")[2])
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = {k: v for k, v in self.headers.items() if k.lower() not in HOP_BY_HOP}
        connection = http.client.HTTPConnection(self.server.upstream)
        with contextlib.closing(connection):
            connection.request(self.command, self.path, body, headers)
            response = connection.getresponse()
            content = response.read()
        self.send_response(response.status)
        for name, value in response.getheaders():
            if name.lower() not in HOP_BY_HOP:
                self.send_header(name, value)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        self.wfile.write(b"%x\r\n%s\r\n0\r\n\r\n" % (len(content), content))

    def log_message(self, *args):
        pass
