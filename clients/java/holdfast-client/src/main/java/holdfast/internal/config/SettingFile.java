package holdfast.internal.config;

import static java.nio.charset.StandardCharsets.UTF_16BE;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.InvalidException;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import org.jspecify.annotations.Nullable;

/** A file that a setting names, and that may be replaced at any time. */
final class SettingFile {
  private static final int MAX_BYTES = 1 << 20;
  private static final int MAX_PATH_CHARS = 4096;

  private final String setting;
  private final Path path;
  private @Nullable String pipeContent;

  SettingFile(String setting, Path path) {
    if (path.toString().length() > MAX_PATH_CHARS) {
      throw new InvalidException(
          setting + " is longer than " + MAX_PATH_CHARS + " characters: want the path of a file");
    }
    this.setting = setting;
    this.path = path.toAbsolutePath();
  }

  /** Returns a file with a secret. It refuses, and does not show, what may be the secret itself. */
  static SettingFile ofSecret(String setting, Path path) {
    if (Input.mayBeSecret(path.toString())) {
      throw new InvalidException(
          setting + " (not shown) cannot be read: No such file: " + Input.SECRET_ADVICE);
    }
    return new SettingFile(setting, path);
  }

  /** Returns the content, decoded from UTF-8 or UTF-16, with plain newlines. */
  String read() {
    if (pipeContent != null) {
      return pipeContent;
    }
    byte[] data;
    try (InputStream file = new FileInputStream(path.toFile())) {
      data = file.readNBytes(MAX_BYTES + 1);
    } catch (IOException e) {
      throw new InvalidException(setting + " cannot be read: " + e.getMessage(), e);
    }
    if (data.length > MAX_BYTES) {
      throw new InvalidException(this + " is longer than " + MAX_BYTES + " bytes");
    }
    String text =
        new String(data, charsetOf(data))
            .replace("\r\n", "\n")
            .replace('\r', '\n')
            .replace("\uFEFF", "");
    if (Files.exists(path) && !Files.isRegularFile(path)) {
      pipeContent = text; // a second read would block, or find nothing
    }
    return text;
  }

  @Override
  public String toString() {
    return setting + " (" + path + ")";
  }

  private static Charset charsetOf(byte[] data) {
    if (data.length < 2) {
      return UTF_8;
    }
    if (data[0] == (byte) 0xff || data[1] == 0) {
      return UTF_16LE;
    }
    return data[0] == (byte) 0xfe || data[0] == 0 ? UTF_16BE : UTF_8;
  }
}
