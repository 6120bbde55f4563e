package holdfast.internal.rpc;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.ProtocolException;
import java.util.Arrays;

/** Reads lines and blocks of bytes from one stream. */
final class LineReader {
  /** The limit on a line and on a response's body. */
  static final int MAX_BYTES = 8 << 20;

  private final InputStream in;
  private byte[] buffer = new byte[8192];
  private int start;
  private int end;

  LineReader(InputStream in) {
    this.in = in;
  }

  /** Returns the next byte without consuming it. */
  int peek() throws IOException {
    if (start == end) {
      fill();
    }
    return buffer[start];
  }

  /** Returns the next line, without white space at its ends. */
  String line() throws IOException {
    int length = findLine();
    start += length;
    return new String(buffer, start - length, length, ISO_8859_1).strip();
  }

  /** Returns the JSON object on the next line. */
  Json frame() throws IOException {
    int length = findLine();
    Json frame = Json.parse(buffer, start, length);
    if (frame == null) {
      throw new IOException("the server sent a line that is not a frame");
    }
    start += length;
    return frame;
  }

  /** Copies a number of bytes. */
  void copy(int count, ByteArrayOutputStream out) throws IOException {
    if (count < 0 || count > MAX_BYTES - out.size()) {
      throw new ProtocolException("the response is too long");
    }
    for (int left = count; left > 0; ) {
      if (start == end) {
        fill();
      }
      int length = Math.min(left, end - start);
      out.write(buffer, start, length);
      start += length;
      left -= length;
    }
  }

  /** Copies all bytes up to the end of the stream. */
  void copyRest(ByteArrayOutputStream out) throws IOException {
    do {
      copy(end - start, out);
    } while (tryFill());
  }

  /** Returns the length of the next line with its newline, which is then in the buffer. */
  private int findLine() throws IOException {
    for (int length = 0; ; length++) {
      if (start + length == end) {
        fill();
      }
      if (buffer[start + length] == '\n') {
        return length + 1;
      }
    }
  }

  private void fill() throws IOException {
    if (!tryFill()) {
      throw new EOFException("the connection was closed");
    }
  }

  private boolean tryFill() throws IOException {
    System.arraycopy(buffer, start, buffer, 0, end - start);
    end -= start;
    start = 0;
    if (end == buffer.length) {
      if (end > MAX_BYTES) {
        throw new ProtocolException("the response has a line that is too long");
      }
      buffer = Arrays.copyOf(buffer, 2 * end);
    }
    int count = in.read(buffer, end, buffer.length - end);
    end += Math.max(count, 0);
    return count > 0;
  }
}
