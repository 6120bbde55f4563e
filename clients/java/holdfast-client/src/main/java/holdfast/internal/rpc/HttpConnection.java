package holdfast.internal.rpc;

import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.internal.config.Credentials;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.ProtocolException;
import java.net.Socket;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** An HTTP/1.1 connection, for one request at a time or for an upgrade. */
final class HttpConnection implements AutoCloseable {
  private static final Pattern STATUS_LINE = Pattern.compile("HTTP/1\\.([01]) (\\d{3})( .*)?");
  private static final int MAX_HEADERS = 200;

  /** The route that uses the connection, or that used it last. */
  volatile Route route;

  /** When the connection was found to lead to the client's service, or 0. */
  volatile long checkedAt;

  final Endpoint endpoint;
  final Credentials credentials;
  final LineReader in;
  private final OutputStream out;
  private final WatchedSocket socket;
  private boolean reusable = true;

  /** A response, whose header names are in lower case. */
  @SuppressWarnings("ArrayRecordComponent") // responses are never compared
  record Response(int status, Map<String, String> headers, byte[] body) {
    String header(String name) {
      return headers.getOrDefault(name, "");
    }
  }

  /** Wraps a connected socket. The data passes through {@code top}, which may add TLS. */
  HttpConnection(
      Route route, Endpoint endpoint, Credentials credentials, WatchedSocket socket, Socket top)
      throws IOException {
    this.route = route;
    this.endpoint = endpoint;
    this.credentials = credentials;
    this.socket = socket;
    in = new LineReader(top.getInputStream());
    out = top.getOutputStream();
  }

  /** Sends a JSON request. Each of the further headers ends with CR LF. */
  Response post(String path, String headers, String body, Watch watch) throws IOException {
    int length = body.getBytes(UTF_8).length;
    String content = "Content-Type: application/json\r\nContent-Length: " + length + "\r\n";
    return exchange(head("POST", path, headers + content) + body, watch);
  }

  /** Sends a request without a body. */
  Response get(String path, String headers, Watch watch) throws IOException {
    return exchange(head("GET", path, headers), watch);
  }

  void watch(Watch watch) {
    socket.watch(watch);
  }

  void write(String text) throws IOException {
    out.write(text.getBytes(UTF_8));
  }

  /** Returns whether the last exchange has left the connection ready for another. */
  boolean isReusable() {
    return reusable && !socket.isClosed();
  }

  /** Closes the socket without TLS's closing message, whose write could block. */
  @Override
  public void close() {
    socket.close();
  }

  private String head(String method, String path, String headers) {
    StringBuilder head = new StringBuilder(256);
    head.append(method).append(' ').append(path).append(" HTTP/1.1\r\n");
    head.append("Host: ").append(route.address).append("\r\nUser-Agent: holdfast-java\r\n");
    if (!credentials.token().isEmpty()) {
      head.append("Authorization: Bearer ").append(credentials.token()).append("\r\n");
    }
    return head.append(headers).append("\r\n").toString();
  }

  private Response exchange(String request, Watch watch) throws IOException {
    reusable = false;
    watch(watch);
    write(request);
    while (true) {
      Matcher line = STATUS_LINE.matcher(in.peek() == 'H' ? in.line() : "");
      if (!line.matches()) {
        throw new ProtocolException("the response is not HTTP/1.1");
      }
      socket.answered();
      int status = Integer.parseInt(line.group(2));
      Map<String, String> headers = readHeaders();
      if (status == 101 || status == 204 || status == 304) {
        return new Response(status, headers, new byte[0]);
      }
      if (status >= 200) {
        ByteArrayOutputStream body = new ByteArrayOutputStream();
        reusable =
            readBody(headers, body)
                && line.group(1).equals("1")
                && !"close".equalsIgnoreCase(headers.get("connection"));
        return new Response(status, headers, body.toByteArray());
      }
    }
  }

  private Map<String, String> readHeaders() throws IOException {
    Map<String, String> headers = new HashMap<>();
    for (int count = 0; count < MAX_HEADERS; count++) {
      String line = in.line();
      if (line.isEmpty()) {
        return headers;
      }
      int colon = line.indexOf(':');
      if (colon > 0) {
        String name = line.substring(0, colon).toLowerCase(Locale.ROOT);
        headers.put(name, line.substring(colon + 1).strip());
      }
    }
    throw new ProtocolException("the response has too many headers");
  }

  /** Reads the body, and returns false if only the end of the connection delimited it. */
  private boolean readBody(Map<String, String> headers, ByteArrayOutputStream body)
      throws IOException {
    String length = headers.get("content-length");
    if ("chunked".equalsIgnoreCase(headers.get("transfer-encoding"))) {
      for (int size = chunkSize(); size != 0; size = chunkSize()) {
        in.copy(size, body);
        in.line();
      }
      readHeaders();
    } else if (length != null) {
      in.copy(parseLength(length, 10), body);
    } else {
      in.copyRest(body);
      return false;
    }
    return true;
  }

  private int chunkSize() throws IOException {
    return parseLength(in.line().split(";", 2)[0].strip(), 16);
  }

  private static int parseLength(String text, int radix) throws IOException {
    try {
      return Integer.parseInt(text, radix);
    } catch (NumberFormatException e) {
      throw new IOException("the response has an invalid length", e);
    }
  }
}
