package holdfast.pagetest;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MINUTES;
import static java.util.stream.Collectors.joining;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.testsupport.TestDatabase;
import holdfast.testsupport.TestServer;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Follows docs/java.md as a new user would, in a Maven project outside the checkout. */
class PageTest {
  private static final Path CLIENT = Path.of("..").toAbsolutePath().normalize();
  private static final Path PAGE = CLIENT.resolve("../../docs/java.md");
  private static final String QUICK_START = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC";

  @TempDir Path directory;

  private final Map<String, String> environment = new HashMap<>();

  @Test
  @Timeout(value = 10, unit = MINUTES)
  void examplesBuildRunAndExit() throws Exception {
    try (TestDatabase database = TestDatabase.create()) {
      database.execute(
          "CREATE TABLE account (id int PRIMARY KEY, balance int);"
              + "INSERT INTO account VALUES (7, 100), (9, 100)");
      prepareEnvironment(database);
      copyCheckout();
      shell(directory, blocks("sh").collect(joining()));
      Path project = writeProject();
      shell(project, "mvn -B -q compile dependency:build-classpath -Dmdep.outputFile=classpath");

      String java =
          "\"$JAVA_HOME/bin/java\" " + QUICK_START + " -cp target/classes:$(cat classpath)";
      String spring = shell(project, "exec " + java + " example.SpringExamples");
      String plain = shell(project, "exec " + java + " example.PlainExamples");

      assertTrue(spring.contains("holding the registry's lock"), spring);
      for (String line : List.of("billing with", "exporting page 2", "primary is 10.0.0.7:8080")) {
        assertTrue(plain.contains(line), plain);
      }
      assertEquals(List.of("reminded"), database.execute("SELECT note FROM invoice WHERE paid"));
      assertEquals(
          List.of("70", "130"), database.execute("SELECT balance FROM account ORDER BY id"));
    }
  }

  private void prepareEnvironment(TestDatabase database) throws IOException {
    Path bin = Files.createDirectory(directory.resolve("bin"));
    Files.createSymbolicLink(bin.resolve("holdfast"), Path.of(TestServer.resource("BINARY")));
    environment.putAll(TestServer.shared().environment());
    environment.put("PATH", bin + File.pathSeparator + System.getenv("PATH"));
    environment.put("JAVA_HOME", System.getProperty("java.home"));
    environment.put("MAVEN_OPTS", QUICK_START + " -Dmaven.repo.local=" + privateRepository());
    environment.put("DATABASE_URL", database.dsn());
    environment.put("JDBC_URL", database.jdbcUrl());
    environment.put("SPRING_DATASOURCE_URL", database.jdbcUrl());
  }

  /** Returns a local repository that shares the user's downloads, but not Holdfast's artifacts. */
  private Path privateRepository() throws IOException {
    Path repository = Files.createDirectory(directory.resolve("repository"));
    try (Stream<Path> groups = Files.list(Path.of(System.getProperty("localRepository")))) {
      for (Path group : groups.filter(path -> !path.endsWith("holdfast")).toList()) {
        Files.createSymbolicLink(repository.resolve(group.getFileName()), group);
      }
    }
    return repository;
  }

  private void copyCheckout() throws Exception {
    Path copy = Files.createDirectories(directory.resolve("clients/java"));
    environment.put("COPY", copy.toString());
    shell(CLIENT, "tar -c --exclude=target --exclude=.reduced-pom.xml . | tar -x -C \"$COPY\"");
  }

  /** An example that starts with an annotation is a class. The others are statements. */
  private Path writeProject() throws IOException {
    Path project = directory.resolve("shop");
    Path sources = Files.createDirectories(project.resolve("src/main/java/example"));
    String dependencies = blocks("xml").collect(joining());
    String classes = blocks("java").filter(code -> code.startsWith("@")).collect(joining());
    String statements = blocks("java").filter(code -> !code.startsWith("@")).collect(joining());
    Files.writeString(
        project.resolve("pom.xml"),
        template("project.xml").replace("<!-- DEPENDENCIES -->", dependencies));
    Files.writeString(
        sources.resolve("Examples.java"),
        template("Examples.java.txt")
            .replace("// CLASSES", classes)
            .replace("// STATEMENTS", statements));
    return project;
  }

  private static Stream<String> blocks(String language) throws IOException {
    Pattern block = Pattern.compile("```" + language + "\n(.*?)```", Pattern.DOTALL);
    return block.matcher(Files.readString(PAGE)).results().map(match -> match.group(1));
  }

  private static String template(String name) throws IOException {
    try (InputStream resource = PageTest.class.getResourceAsStream("/" + name)) {
      return new String(resource.readAllBytes(), UTF_8);
    }
  }

  /** Runs a script, which must succeed and exit by itself, and returns its output. */
  private String shell(Path workingDirectory, String script) throws Exception {
    Path log = Files.createTempFile(directory, "shell", ".log");
    ProcessBuilder builder = new ProcessBuilder("sh", "-ec", script);
    builder.environment().keySet().removeIf(name -> name.matches("HOLDFAST.*|MAVEN_.*"));
    builder.environment().putAll(environment);
    builder.directory(workingDirectory.toFile()).redirectErrorStream(true);
    Process process = builder.redirectOutput(log.toFile()).start();
    try {
      boolean exited = process.waitFor(5, MINUTES);
      String output = Files.readString(log);
      assertTrue(exited && process.exitValue() == 0, script + "\n" + output);
      return output;
    } finally {
      process.descendants().forEach(ProcessHandle::destroyForcibly);
      process.destroyForcibly();
    }
  }
}
