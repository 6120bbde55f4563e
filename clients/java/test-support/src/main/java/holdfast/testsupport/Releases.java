package holdfast.testsupport;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** Earlier releases, from the script that provides them to every language. */
public final class Releases {
  private static final String SCRIPT = "internal/compat/release";

  private Releases() {}

  /** Returns the commits of a release and all later ones. */
  public static List<String> since(String first) throws IOException, InterruptedException {
    return ask("list", first).lines().toList();
  }

  /** Returns a release's files. All tests share them, so none may change them. */
  public static Path tree(String commit) throws IOException, InterruptedException {
    return Path.of(ask("tree", commit));
  }

  /** Writes a release's files to a directory, for a test that builds in them. */
  public static void unpack(String commit, Path directory)
      throws IOException, InterruptedException {
    ask("unpack", commit, directory.toString());
  }

  /** Returns a release's holdfast command. */
  public static Path binary(String commit) throws IOException, InterruptedException {
    return Path.of(ask("binary", commit));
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
