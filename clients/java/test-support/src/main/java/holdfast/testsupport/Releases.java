package holdfast.testsupport;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** The last release, and what the earlier ones have stored. */
public final class Releases {
  private static final String SCRIPT = "test/compat/release";

  private Releases() {}

  /** Writes the last release's files to a directory, for a test that builds in them. */
  public static void unpackLast(Path directory) throws IOException, InterruptedException {
    ask("unpack", ask("last"), directory.toString());
  }

  /** Returns a file that was recorded from a release. */
  public static String fixture(String commit, String name) throws IOException {
    return Files.readString(fixturePath(commit, name));
  }

  /** Restores a dump that was recorded from a release. */
  public static void restore(String commit, String name, TestDatabase into) throws IOException {
    String dump = fixturePath(commit, name).toString();
    TestServer.Result result =
        TestServer.execute(
            new ProcessBuilder("pg_restore", "--exit-on-error", "--dbname", into.dsn(), dump));
    if (result.status() != 0) {
      throw new IOException("pg_restore " + dump + ": " + result);
    }
  }

  private static Path fixturePath(String commit, String name) throws IOException {
    return script().resolveSibling("testdata").resolve(commit).resolve(name);
  }

  private static String ask(String... arguments) throws IOException, InterruptedException {
    List<String> command = new ArrayList<>(List.of(arguments));
    command.add(0, script().toString());
    Process process =
        new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
    String output = new String(process.getInputStream().readAllBytes(), UTF_8);
    if (process.waitFor() != 0) {
      throw new IOException(command + " failed");
    }
    return output.strip();
  }

  /** Maven runs each module's tests in that module's directory. */
  private static Path script() throws IOException {
    for (Path dir = Path.of("").toAbsolutePath(); dir != null; dir = dir.getParent()) {
      if (Files.exists(dir.resolve(SCRIPT))) {
        return dir.resolve(SCRIPT);
      }
    }
    throw new IOException("no parent directory has " + SCRIPT);
  }
}
