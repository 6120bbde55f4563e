package holdfast.testsupport;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.Proxy;
import java.net.URI;
import java.net.URLConnection;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** A real server on a free loopback port, from the binary that HOLDFAST_TEST_BINARY names. */
public final class TestServer implements AutoCloseable {
  /** How long tests wait for something that must happen. */
  public static final Duration PATIENCE = Duration.ofSeconds(90);

  private static final Pattern LISTENING = Pattern.compile(" on (127\\.0\\.0\\.1:\\d+),");

  private final Path directory;
  private final List<String> arguments;
  private final Thread exitHook = new Thread(this::destroy);
  private final Map<String, String> clientEnvironment = new HashMap<>();
  private volatile Process process;
  private volatile String address;

  private TestServer(List<String> arguments) {
    this.arguments = arguments;
    try {
      directory = Files.createTempDirectory("holdfast-test");
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    process = launch();
    Runtime.getRuntime().addShutdownHook(exitHook);
    address = awaitAddress();
  }

  private Process launch() {
    ProcessBuilder builder = command(arguments).directory(directory.toFile());
    if (!arguments.contains("--listen")) {
      builder.command().addAll(List.of("--listen", "127.0.0.1:0"));
    }
    try {
      return builder.redirectErrorStream(true).redirectOutput(log().toFile()).start();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  private String awaitAddress() {
    until(
        "the server to listen", () -> !process.isAlive() || LISTENING.matcher(read(log())).find());
    Matcher listening = LISTENING.matcher(read(log()));
    if (!listening.find()) {
      throw new AssertionError("the server did not start: " + read(log()));
    }
    clientEnvironment.put("HOLDFAST_SERVER", listening.group(1));
    return listening.group(1);
  }

  private Path log() {
    return directory.resolve("server.log");
  }

  /** Returns the server that the tests of this JVM share. Do not close or pause it. */
  public static TestServer shared() {
    return Shared.SERVER;
  }

  /** Starts {@code holdfast serve} with these flags, and waits until it is ready. */
  public static TestServer start(String... flags) {
    return start(Map.of(), flags);
  }

  /** Starts a server whose clients need these variables, such as HOLDFAST_CA. */
  public static TestServer start(Map<String, String> clientEnvironment, String... flags) {
    List<String> arguments = new ArrayList<>(List.of("serve"));
    arguments.addAll(List.of(flags));
    TestServer server = new TestServer(arguments);
    server.clientEnvironment.putAll(clientEnvironment);
    until("the server to be ready", () -> server.run("lock", "list").status() == 0);
    return server;
  }

  /** Starts another command that listens, such as {@code gate http}. */
  public static TestServer startCommand(String... arguments) {
    return new TestServer(List.of(arguments));
  }

  /** Returns a lock name that no other test uses. */
  public static String uniqueName() {
    return "test/" + UUID.randomUUID();
  }

  /** Returns the variable HOLDFAST_TEST_NAME, and fails if it is not set. */
  public static String resource(String name) {
    String value = System.getenv("HOLDFAST_TEST_" + name);
    if (value == null || value.isEmpty()) {
      throw new AssertionError("HOLDFAST_TEST_" + name + " is not set");
    }
    return value;
  }

  /** Polls until the condition holds, and fails after {@link #PATIENCE}. */
  public static void until(String what, BooleanSupplier condition) {
    long start = System.nanoTime();
    while (!condition.getAsBoolean()) {
      if (System.nanoTime() - start > PATIENCE.toNanos()) {
        throw new AssertionError("timed out waiting for " + what);
      }
      try {
        Thread.sleep(20);
      } catch (InterruptedException e) {
        throw interrupted(e);
      }
    }
  }

  /** Returns the server's {@code host:port}. */
  public String address() {
    return address;
  }

  /** Returns the variables that point a client at this server. */
  public Map<String, String> environment() {
    return Map.copyOf(clientEnvironment);
  }

  /** Runs the CLI against this server, and returns its output. It must succeed. */
  public String cli(String... arguments) {
    Result result = run(arguments);
    if (result.status() != 0) {
      throw new AssertionError("holdfast " + String.join(" ", arguments) + ": " + result);
    }
    return result.output();
  }

  /** Runs the CLI against this server. */
  public Result run(String... arguments) {
    ProcessBuilder builder = command(List.of(arguments));
    builder.environment().putAll(clientEnvironment);
    return execute(builder);
  }

  /** Returns whether a client with this label has a session. The server must not need TLS. */
  public boolean hasSession(String label) {
    URI url = URI.create("http://" + address + "/holdfast.v1.LockService/ListSessions");
    try {
      URLConnection call = url.toURL().openConnection(Proxy.NO_PROXY);
      call.setRequestProperty("Content-Type", "application/json");
      call.setDoOutput(true);
      call.getOutputStream().write("{}".getBytes(UTF_8));
      try (InputStream sessions = call.getInputStream()) {
        return new String(sessions.readAllBytes(), UTF_8).contains('"' + label + '"');
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  /** Kills the server, and keeps its data. */
  public void stop() {
    process.destroyForcibly().onExit().join();
  }

  /** Starts a stopped server on a new port, because another test may have taken the old one. */
  public void startAgain() {
    process = launch();
    address = awaitAddress();
  }

  /** Freezes the server. It can still answer a call until its last thread has stopped. */
  public void pause() {
    signal(process.pid(), "STOP");
    until("the server to stop", this::isStopped);
  }

  private boolean isStopped() {
    try (Stream<Path> threads = Files.list(Path.of("/proc/" + process.pid() + "/task"))) {
      for (Path thread : threads.toList()) {
        if (!Files.readString(thread.resolve("stat")).contains(") T ")) {
          return false;
        }
      }
      return true;
    } catch (IOException e) {
      return false; // a thread has just ended
    }
  }

  /** Lets a frozen server continue. */
  public void resume() {
    signal(process.pid(), "CONT");
  }

  /** Sends a signal, such as STOP or CONT, to a process that the test has started. */
  public static void signal(long pid, String name) {
    Result result = execute(new ProcessBuilder("sh", "-c", "kill -" + name + " " + pid));
    if (result.status() != 0) {
      throw new AssertionError("signal " + name + ": " + result);
    }
  }

  /** Kills the server, and removes its data. */
  @Override
  public void close() {
    if (Runtime.getRuntime().removeShutdownHook(exitHook)) {
      destroy();
    }
  }

  private void destroy() {
    stop();
    try (Stream<Path> files = Files.walk(directory)) {
      for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
        Files.delete(file);
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  static ProcessBuilder command(List<String> arguments) {
    ProcessBuilder builder = new ProcessBuilder(resource("BINARY"));
    builder.command().addAll(arguments);
    builder.environment().keySet().removeIf(name -> name.startsWith("HOLDFAST"));
    return builder;
  }

  static Result execute(ProcessBuilder builder) {
    try {
      Path output = Files.createTempFile("holdfast-test", ".out");
      try {
        Process child = builder.redirectErrorStream(true).redirectOutput(output.toFile()).start();
        if (!child.waitFor(PATIENCE.toSeconds(), TimeUnit.SECONDS)) {
          child.destroyForcibly();
          throw new AssertionError(builder.command() + " did not end: " + read(output));
        }
        return new Result(child.exitValue(), read(output));
      } finally {
        Files.delete(output);
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    } catch (InterruptedException e) {
      throw interrupted(e);
    }
  }

  private static String read(Path file) {
    try {
      return Files.readString(file);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  private static AssertionError interrupted(InterruptedException e) {
    Thread.currentThread().interrupt();
    return new AssertionError("the test was interrupted", e);
  }

  /**
   * The end of a command.
   *
   * @param status its exit status
   * @param output its standard output and standard error
   */
  public record Result(int status, String output) {}

  private static final class Shared {
    static final TestServer SERVER = start();
  }
}
